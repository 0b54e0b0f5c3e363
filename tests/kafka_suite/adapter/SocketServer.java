package kafka.network;

import java.util.Map;
import org.apache.kafka.common.network.ListenerName;

/** Takes the place of Kafka's class, of which tests need only the ports. */
public record SocketServer(Map<String, Integer> ports) {
    public int boundPort(ListenerName listener) {
        return ports.get(listener.value());
    }
}
