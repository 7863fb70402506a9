import java.io.File;
import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;

/** Stands in for Kafka's UnifiedLog, as far as files and requests can tell. Tests cannot write through it. */
final class LogStandIn {
    private final Node node;
    private final TopicPartition partition;
    private final File folder;

    LogStandIn(Node node, TopicPartition partition, File folder) {
        this.node = node;
        this.partition = partition;
        this.folder = folder;
    }

    public File dir() {
        return folder;
    }

    public String parentDir() {
        return folder.getParent();
    }

    public long logStartOffset() throws IOException {
        return listOffset(ListOffsetsRequest.DEBUGGING_REPLICA_ID, ListOffsetsRequest.EARLIEST_TIMESTAMP);
    }

    public long highWatermark() throws IOException {
        return listOffset(ListOffsetsRequest.CONSUMER_REPLICA_ID, ListOffsetsRequest.LATEST_TIMESTAMP);
    }

    public long logEndOffset() throws IOException {
        List<File> segments = LogFiles.list(folder, ".log");
        if (segments.isEmpty()) {
            return 0;
        }
        File active = segments.get(segments.size() - 1);
        return LogFiles.batches(active).stream().mapToLong(RecordBatch::nextOffset).max().orElse(LogFiles.offsetInName(active));
    }

    private long listOffset(int replica, long timestamp) throws IOException {
        var wanted = new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(timestamp);
        var request = ListOffsetsRequest.Builder.forReplica(ApiKeys.LIST_OFFSETS.latestVersion(false), replica)
            .setTargetTimes(List.of(new ListOffsetsTopic().setName(partition.topic()).setPartitions(List.of(wanted))));
        ListOffsetsResponse response = node.ask(node.config().interBrokerListenerName(), request.build());
        var found = response.topics().get(0).partitions().get(0);
        if (found.errorCode() != Errors.NONE.code() && replica == ListOffsetsRequest.CONSUMER_REPLICA_ID) {
            throw new NotApplicable("the high watermark of a follower");
        }
        Errors.forCode(found.errorCode()).maybeThrow();
        return found.offset();
    }
}
