import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata.CustomMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteResourceNotFoundException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;

/**
 * A plugin for Apache Kafka that keeps small segments in a directory, in the layout of Aiven's plugin, which Maven does
 * not have. Like that, it refuses a manifest with a field that it does not know.
 */
public final class DirectoryTier implements RemoteStorageManager {
    private static final int CHUNK_SIZE = 4 << 20;
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Map<IndexType, String> INDEXES = Map.of(
        IndexType.OFFSET, "offset", IndexType.TIMESTAMP, "timestamp", IndexType.PRODUCER_SNAPSHOT, "producerSnapshot",
        IndexType.LEADER_EPOCH, "leaderEpoch", IndexType.TRANSACTION, "transaction");

    private Path root;

    @Override
    public void configure(Map<String, ?> configs) {
        root = Path.of((String) configs.get("storage.root"));
    }

    @Override
    public Optional<CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data)
            throws RemoteStorageException {
        try {
            int size = segment.segmentSizeInBytes();
            ObjectNode manifest = JSON.createObjectNode().put("version", "1");
            manifest.putObject("chunkIndex").put("type", "fixed").put("originalChunkSize", CHUNK_SIZE)
                .put("originalFileSize", size).put("transformedChunkSize", CHUNK_SIZE)
                .put("finalTransformedChunkSize", (size - 1) % CHUNK_SIZE + 1);
            ObjectNode places = manifest.putObject("segmentIndexes");
            manifest.put("compression", false);

            ByteArrayOutputStream indexes = new ByteArrayOutputStream();
            ByteBuffer epochs = data.leaderEpochIndex().duplicate();
            byte[] epochBytes = new byte[epochs.remaining()];
            epochs.get(epochBytes);
            append(indexes, places, IndexType.OFFSET, Files.readAllBytes(data.offsetIndex()));
            append(indexes, places, IndexType.TIMESTAMP, Files.readAllBytes(data.timeIndex()));
            append(indexes, places, IndexType.PRODUCER_SNAPSHOT, Files.readAllBytes(data.producerSnapshotIndex()));
            append(indexes, places, IndexType.LEADER_EPOCH, epochBytes);
            if (data.transactionIndex().isPresent()) {
                append(indexes, places, IndexType.TRANSACTION, Files.readAllBytes(data.transactionIndex().get()));
            } else {
                places.putNull(INDEXES.get(IndexType.TRANSACTION));
            }

            Files.createDirectories(object(segment, ".log").getParent());
            Files.copy(data.logSegment(), object(segment, ".log"));
            Files.write(object(segment, ".indexes"), indexes.toByteArray());
            Files.write(object(segment, ".rsm-manifest"), JSON.writeValueAsBytes(manifest));
            return Optional.empty();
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
        int size = manifest(segment).get("chunkIndex").get("originalFileSize").intValue();
        return new ByteArrayInputStream(read(segment, ".log"), start, Math.min(last, size - 1) + 1 - start);
    }

    @Override
    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
        JsonNode place = manifest(segment).get("segmentIndexes").get(INDEXES.get(type));
        if (place.isNull()) {
            throw new RemoteResourceNotFoundException("no index " + type);
        }
        return new ByteArrayInputStream(read(segment, ".indexes"), place.get("position").intValue(), place.get("size").intValue());
    }

    @Override
    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) throws RemoteStorageException {
        try {
            for (String suffix : List.of(".log", ".indexes", ".rsm-manifest")) {
                Files.deleteIfExists(object(segment, suffix));
            }
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    @Override
    public void close() {
    }

    private static void append(ByteArrayOutputStream indexes, ObjectNode places, IndexType type, byte[] index) {
        places.putObject(INDEXES.get(type)).put("position", indexes.size()).put("size", index.length);
        indexes.writeBytes(index);
    }

    private JsonNode manifest(RemoteLogSegmentMetadata segment) throws RemoteStorageException {
        try {
            ObjectNode manifest = (ObjectNode) JSON.readTree(read(segment, ".rsm-manifest"));
            manifest.remove("remoteLogSegmentMetadata");
            requireFields(manifest, Set.of("version", "chunkIndex", "segmentIndexes", "compression"));
            requireFields(manifest.get("segmentIndexes"), Set.copyOf(INDEXES.values()));
            requireFields(manifest.get("chunkIndex"),
                Set.of("type", "originalChunkSize", "originalFileSize", "transformedChunkSize", "finalTransformedChunkSize"));
            return manifest;
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    private static void requireFields(JsonNode object, Set<String> expected) throws IOException {
        Set<String> found = new HashSet<>();
        object.fieldNames().forEachRemaining(found::add);
        if (!found.equals(expected)) {
            throw new IOException("a manifest has " + found + " instead of " + expected);
        }
    }

    private byte[] read(RemoteLogSegmentMetadata segment, String suffix) throws RemoteStorageException {
        try {
            return Files.readAllBytes(object(segment, suffix));
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
    }

    private Path object(RemoteLogSegmentMetadata segment, String suffix) {
        TopicIdPartition partition = segment.topicIdPartition();
        return root.resolve(String.format("%s-%s/%d/%020d-%s%s", partition.topic(), partition.topicId(), partition.partition(),
            segment.startOffset(), segment.remoteLogSegmentId().id(), suffix));
    }
}
