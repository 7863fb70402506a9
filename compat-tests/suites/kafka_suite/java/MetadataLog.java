import java.io.File;
import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.metadata.AbortTransactionRecord;
import org.apache.kafka.common.metadata.BeginTransactionRecord;
import org.apache.kafka.common.metadata.EndTransactionRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** A node's copy of the metadata log, which Kafka's own code replays into an image. */
final class MetadataLog {
    /** Returns when the node has applied the record at an offset. */
    interface Barrier {
        void await(long offset) throws IOException, InterruptedException;
    }

    final File folder;
    private MetadataImage image = MetadataImage.EMPTY;

    MetadataLog(String directory) {
        folder = new File(directory, "__cluster_metadata-0");
    }

    synchronized MetadataImage image(Barrier barrier) throws IOException, InterruptedException {
        long next = image.offset() + 1;
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        List<File> snapshots = LogFiles.list(folder, ".checkpoint");
        File snapshot = snapshots.isEmpty() ? null : snapshots.get(snapshots.size() - 1);
        if (snapshot != null && LogFiles.offsetInName(snapshot) > next) {
            delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
            replay(snapshot, 0, delta);
            next = LogFiles.offsetInName(snapshot);
        }
        for (File segment : LogFiles.list(folder, ".log")) {
            next = replay(segment, next, delta);
        }
        if (next - 1 > image.offset()) {
            barrier.await(next - 1);
            image = delta.apply(new MetadataProvenance(next - 1, 0, 0, true));
        }
        return image;
    }

    /** Returns the offset after the last record that it has replayed. */
    private static long replay(File file, long from, MetadataDelta delta) throws IOException {
        long next = from;
        for (RecordBatch batch : LogFiles.batches(file)) {
            if (batch.lastOffset() < from) {
                continue;
            }
            for (Record record : batch) {
                if (!batch.isControlBatch() && record.offset() >= from) {
                    replay(MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(record.value()), record.valueSize()).message(), delta);
                }
            }
            next = batch.nextOffset();
        }
        return next;
    }

    private static void replay(ApiMessage record, MetadataDelta delta) {
        boolean isMarker =
            record instanceof BeginTransactionRecord || record instanceof EndTransactionRecord || record instanceof AbortTransactionRecord;
        if (!isMarker) {
            delta.replay(record);
        }
    }
}
