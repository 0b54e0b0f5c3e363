import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteResourceNotFoundException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;

/** Lets Apache Kafka use a folder with the three objects of docs/kafka/tiered-storage.md, so that it can share a tier with Andiron. */
public class FolderTier implements RemoteStorageManager {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Map<IndexType, String> NAMES = Map.of(
        IndexType.OFFSET, "offset", IndexType.TIMESTAMP, "timestamp", IndexType.PRODUCER_SNAPSHOT, "producerSnapshot",
        IndexType.LEADER_EPOCH, "leaderEpoch", IndexType.TRANSACTION, "transaction");

    private Path root;

    @Override
    public void configure(Map<String, ?> settings) {
        root = Path.of(settings.get("storage.root").toString());
    }

    private Path path(RemoteLogSegmentMetadata segment, String suffix) {
        var partition = segment.topicIdPartition();
        return root.resolve(String.format("%s-%s/%d/%020d-%s.%s", partition.topic(), partition.topicId(), partition.partition(),
            segment.startOffset(), segment.remoteLogSegmentId().id(), suffix));
    }

    @Override
    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data)
            throws RemoteStorageException {
        try {
            Files.createDirectories(path(segment, "log").getParent());
            Files.copy(data.logSegment(), path(segment, "log"));

            ObjectNode manifest = JSON.createObjectNode().put("version", "1").put("compression", false);
            ObjectNode places = manifest.putObject("segmentIndexes");
            var indexes = new ByteArrayOutputStream();
            byte[] epochs = new byte[data.leaderEpochIndex().remaining()];
            data.leaderEpochIndex().duplicate().get(epochs);
            add(places, indexes, IndexType.OFFSET, Files.readAllBytes(data.offsetIndex()));
            add(places, indexes, IndexType.TIMESTAMP, Files.readAllBytes(data.timeIndex()));
            add(places, indexes, IndexType.PRODUCER_SNAPSHOT, Files.readAllBytes(data.producerSnapshotIndex()));
            add(places, indexes, IndexType.LEADER_EPOCH, epochs);
            if (data.transactionIndex().isPresent()) {
                add(places, indexes, IndexType.TRANSACTION, Files.readAllBytes(data.transactionIndex().get()));
            }
            Files.write(path(segment, "indexes"), indexes.toByteArray());
            Files.write(path(segment, "rsm-manifest"), JSON.writeValueAsBytes(manifest));
            return Optional.empty();
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    private static void add(ObjectNode places, ByteArrayOutputStream indexes, IndexType type, byte[] bytes) {
        places.putObject(NAMES.get(type)).put("position", indexes.size()).put("size", bytes.length);
        indexes.writeBytes(bytes);
    }

    private byte[] read(RemoteLogSegmentMetadata segment, String suffix) throws RemoteStorageException {
        try {
            return Files.readAllBytes(path(segment, suffix));
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    @Override
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) throws RemoteStorageException {
        return fetchLogSegment(segment, start, segment.segmentSizeInBytes() - 1);
    }

    @Override
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int last) throws RemoteStorageException {
        return new ByteArrayInputStream(read(segment, "log"), start, last + 1 - start);
    }

    @Override
    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
        try {
            JsonNode place = JSON.readTree(read(segment, "rsm-manifest")).path("segmentIndexes").path(NAMES.get(type));
            if (!place.isObject()) {
                throw new RemoteResourceNotFoundException("no index " + type);
            }
            return new ByteArrayInputStream(read(segment, "indexes"), place.get("position").asInt(), place.get("size").asInt());
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    @Override
    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) throws RemoteStorageException {
        try {
            for (String suffix : List.of("log", "indexes", "rsm-manifest")) {
                Files.deleteIfExists(path(segment, suffix));
            }
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    @Override
    public void close() {
    }
}
