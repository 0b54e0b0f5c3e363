package andiron;

import static org.apache.kafka.server.IntegrationTestUtils.connectAndReceive;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.log.LogManager;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeProducersRequestData;
import org.apache.kafka.common.message.DescribeProducersRequestData.TopicRequest;
import org.apache.kafka.common.requests.DescribeProducersRequest;
import org.apache.kafka.common.requests.DescribeProducersResponse;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** The replicas of a broker, as its metrics, its directories and DescribeProducers show them. */
public record NodeLogs(AndironNode node, NodeMetadata metadata) {
    public LogManager logManager() {
        return StandIn.of(LogManager.class, Map.of(
            "getLog", arguments -> log((TopicPartition) arguments[0]),
            "liveLogDirs", arguments -> CollectionConverters.asScala(directories())));
    }

    public ReplicaManager replicaManager() {
        return StandIn.of(ReplicaManager.class, Map.of(
            "logManager", arguments -> logManager(),
            "metadataCache", arguments -> metadata.cache(),
            "getLog", arguments -> log((TopicPartition) arguments[0]),
            "localLog", arguments -> log((TopicPartition) arguments[0]),
            "localLogOrException", arguments -> log((TopicPartition) arguments[0]).get(),
            "onlinePartition", arguments -> partition((TopicPartition) arguments[0])));
    }

    private List<File> directories() {
        return node.settings.config.logDirs().stream().map(path -> new File(path).getAbsoluteFile()).toList();
    }

    private Optional<Long> metric(String name, TopicPartition partition) {
        return node.metric(name + "{topic=\"" + partition.topic() + "\",partition=\"" + partition.partition() + "\"}");
    }

    private Option<UnifiedLog> log(TopicPartition partition) {
        Optional<File> directory = directories().stream().map(parent -> new File(parent, partition.toString())).filter(File::exists).findFirst();
        if (directory.isEmpty() || metric("kafka_log_log_size", partition).isEmpty()) return Option.empty();
        return Option.apply(StandIn.of(UnifiedLog.class, Map.of(
            "dir", arguments -> directory.get(),
            "size", arguments -> metric("kafka_log_log_size", partition).orElseThrow(),
            "logStartOffset", arguments -> metric("kafka_log_log_logstartoffset", partition).orElseThrow(),
            "logEndOffset", arguments -> metric("kafka_log_log_logendoffset", partition).orElseThrow(),
            "highWatermark", arguments -> highWatermark(partition).orElseThrow(() -> StandIn.looksIntoTheJvm("a follower's high watermark")),
            "numberOfSegments", arguments -> directory.get().list((parent, name) -> name.endsWith(".log")).length,
            "producerStateManager", arguments -> StandIn.of(ProducerStateManager.class, Map.of("activeProducers", none -> producers(partition))))));
    }

    /** Only the leader reports it. */
    private Optional<Long> highWatermark(TopicPartition partition) {
        return metric("kafka_topic_partition_current_offset", partition);
    }

    private Option<Partition> partition(TopicPartition partition) {
        Option<UnifiedLog> log = log(partition);
        Optional<LeaderAndIsr> leader = metadata.cache().getLeaderAndIsr(partition.topic(), partition.partition());
        return log.isEmpty() ? Option.empty() : Option.apply(StandIn.of(Partition.class, Map.of(
            "log", arguments -> log,
            "localLogOrException", arguments -> log.get(),
            "isLeader", arguments -> highWatermark(partition).isPresent(),
            "leaderLogIfLocal", arguments -> highWatermark(partition).isPresent() ? log : Option.empty(),
            "leaderReplicaIdOpt", arguments -> OptionConverters.toScala(leader.map(LeaderAndIsr::leader)),
            "getLeaderEpoch", arguments -> leader.orElseThrow().leaderEpoch())));
    }

    private Map<Long, ProducerStateEntry> producers(TopicPartition partition) throws IOException {
        var topic = new TopicRequest().setName(partition.topic()).setPartitionIndexes(List.of(partition.partition()));
        var request = new DescribeProducersRequest.Builder(new DescribeProducersRequestData().setTopics(List.of(topic))).build();
        DescribeProducersResponse response = connectAndReceive(request, node.settings.firstPort());
        return response.data().topics().get(0).partitions().get(0).activeProducers().stream().collect(Collectors.toMap(
            producer -> producer.producerId(),
            producer -> new ProducerStateEntry(producer.producerId(), (short) producer.producerEpoch(), producer.coordinatorEpoch(),
                producer.lastTimestamp(), OptionalLong.of(producer.currentTxnStartOffset()).stream().filter(offset -> offset >= 0).findFirst())));
    }
}
