package kafka.server;

import andiron.AndironNode;
import andiron.NodeMetadata;
import andiron.NodeSettings;
import andiron.StandIn;
import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.bootstrap.BootstrapDirectory;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.ServerSocketFactory;

/** Takes the place of Kafka's class, of which each node has one. */
public final class SharedServer {
    final KafkaConfig config;
    final AndironNode node;
    final NodeMetadata metadata;
    /** What a controller begins the cluster with, until it is stored. The test kit formats without the feature levels of a test. */
    BootstrapMetadata bootstrap;
    private final MetaPropertiesEnsemble directories;

    public SharedServer(KafkaConfig given, MetaPropertiesEnsemble directories, Time time, Metrics metrics,
            CompletableFuture<Map<Integer, InetSocketAddress>> voters, Collection<InetSocketAddress> bootstrapServers,
            FaultHandlerFactory faultHandlers, ServerSocketFactory sockets) throws Exception {
        if (time != Time.SYSTEM) throw StandIn.looksIntoTheJvm("a clock that the test moves");
        // Tests choose the versions of their requests by this setting, and Andiron offers no unstable ones.
        Map<String, Object> settings = new HashMap<>(given.originals());
        settings.put("unstable.api.versions.enable", "false");
        config = new KafkaConfig(settings, false);
        this.directories = directories;
        node = new AndironNode(new NodeSettings(config, voters, sockets));
        metadata = new NodeMetadata(node);
    }

    /** The broker and the controller of a combined node both call this. */
    void start() throws Exception {
        synchronized (this) {
            if (bootstrap != null) new BootstrapDirectory(config.metadataLogDir()).writeBinaryFile(bootstrap);
            bootstrap = null;
        }
        node.start();
    }

    public MetaPropertiesEnsemble metaPropsEnsemble() {
        return directories;
    }

    public String clusterId() {
        return directories.clusterId().orElseThrow();
    }

    public MetadataLoader loader() {
        return StandIn.of(MetadataLoader.class, Map.of("lastAppliedOffset", arguments -> metadata.appliedOffset()));
    }

    public KafkaRaftManager<?> raftManager() {
        RaftLog log = StandIn.of(RaftLog.class, Map.of("endOffset", arguments ->
            new LogOffsetMetadata(node.metric("kafka_server_raftmetrics_log_end_offset").orElse(0L))));
        return StandIn.of(KafkaRaftManager.class, Map.of("raftLog", arguments -> log));
    }

    SocketServer socketServer() {
        return StandIn.of(SocketServer.class, Map.of("boundPort", arguments -> node.settings.port(((ListenerName) arguments[0]).value())));
    }

    public void stopForBroker() {}

    public void stopForController() {}
}
