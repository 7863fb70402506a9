import java.io.File;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.errors.CorruptRecordException;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;

/** Reads the segments and snapshots in the folder of a partition, while a node writes to them. */
final class LogFiles {
    private LogFiles() {
    }

    /** The files with this suffix, by offset. */
    static List<File> list(File folder, String suffix) {
        File[] files = folder.listFiles(file -> file.getName().endsWith(suffix));
        return files == null ? List.of() : Stream.of(files).sorted().toList();
    }

    static long offsetInName(File file) {
        return Long.parseLong(file.getName().substring(0, 20));
    }

    /** The batches up to the first one that is not completely written. */
    static List<RecordBatch> batches(File file) throws IOException {
        List<RecordBatch> batches = new ArrayList<>();
        try {
            for (RecordBatch batch : MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(file.toPath()))).batches()) {
                batch.ensureValid();
                batches.add(batch);
            }
        } catch (CorruptRecordException unfinished) {
            // The next reader will find it complete.
        }
        return batches;
    }
}
