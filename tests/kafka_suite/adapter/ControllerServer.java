package kafka.server;

import static java.util.concurrent.CompletableFuture.completedFuture;

import andiron.StandIn;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.test.TestUtils;
import scala.Option;

/** Takes the place of Kafka's class. */
public final class ControllerServer {
    private final SharedServer shared;

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        shared.bootstrap = bootstrap;
    }

    public Controller controller() {
        return StandIn.of(Controller.class, Map.of(
            "isActive", arguments -> shared.node.metric("kafka_controller_kafkacontroller_activecontrollercount").orElse(0L) == 1,
            "findAllTopicIds", arguments -> completedFuture(topicIds()),
            "findTopicIds", arguments -> {
                Map<String, ResultOrError<Uuid>> found = new HashMap<>();
                topicIds().forEach((name, id) -> found.put(name, ResultOrError.of(id)));
                found.keySet().retainAll((Collection<?>) arguments[1]);
                return completedFuture(found);
            },
            "waitForReadyBrokers", arguments -> {
                TestUtils.waitForCondition(() -> unfencedBrokers() >= (int) arguments[0], "the brokers are not ready");
                return completedFuture(null);
            }));
    }

    private Map<String, Uuid> topicIds() throws Exception {
        return shared.metadata.image().topics().topicNameToIdView();
    }

    private long unfencedBrokers() throws Exception {
        return shared.metadata.image().cluster().brokers().values().stream().filter(broker -> !broker.fenced()).count();
    }

    public void startup() throws Exception { shared.start(); }
    public void shutdown() throws InterruptedException { shared.node.stop(); }
    public SharedServer sharedServer() { return shared; }
    public KafkaConfig config() { return shared.config; }
    public String clusterId() { return shared.clusterId(); }
    public SocketServer socketServer() { return shared.socketServer(); }
    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() { return completedFuture(shared.node.settings.firstPort()); }
    public KafkaRaftManager<?> raftManager() { return shared.raftManager(); }
    public Option<Plugin<Authorizer>> authorizerPlugin() { return shared.metadata.authorizer(); }
    public QuotaFactory.QuotaManagers quotaManagers() { return shared.metadata.quotas(); }
}
