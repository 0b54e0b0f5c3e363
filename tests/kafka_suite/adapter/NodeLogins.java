package andiron;

import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.MetricName;
import java.util.List;
import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Shows a broker's counts of logins in the registries in which Kafka has them. */
public final class NodeLogins {
    private static final String EXPIRED = "expired-connections-killed-count";
    private static final List<String> NAMES = List.of(
        "successful-authentication-total", "failed-authentication-total", "successful-reauthentication-total", "failed-reauthentication-total", EXPIRED);

    private final AndironNode node;

    public NodeLogins(AndironNode node) {
        this.node = node;
        // The registry of the JVM keeps the gauge of a test's first broker, as it does with Kafka's brokers.
        KafkaYammerMetrics.defaultRegistry().newGauge(new MetricName("kafka.network", "SocketServer", "ExpiredConnectionsKilledCount"), new Gauge<Double>() {
            @Override
            public Double value() {
                return count(EXPIRED);
            }
        });
    }

    private double count(String name) {
        return node.metric("kafka_server_socket_server_metrics_" + name.replace('-', '_')).orElseThrow();
    }

    /** Only for the sum of one of these, since a test could take the absence of another metric for a success. */
    public Metrics metrics() {
        if (StackWalker.getInstance().walk(frames -> frames.noneMatch(frame -> frame.getMethodName().equals("totalMetricValue")))) {
            throw StandIn.looksIntoTheJvm("metrics");
        }
        Metrics metrics = new Metrics();
        for (String name : NAMES) metrics.addMetric(metrics.metricName(name, "socket-server-metrics"), (Measurable) (config, now) -> count(name));
        return metrics;
    }
}
