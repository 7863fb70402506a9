import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.MemoryRecordsBuilder;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.utils.internals.BufferSupplier;
import org.apache.kafka.coordinator.group.generated.GroupMetadataKey;
import org.apache.kafka.coordinator.group.generated.GroupMetadataValue;
import org.apache.kafka.coordinator.group.generated.LegacyOffsetCommitValue;
import org.apache.kafka.coordinator.group.generated.OffsetCommitKey;
import org.apache.kafka.coordinator.group.generated.OffsetCommitValue;
import org.apache.kafka.tools.DumpLogSegments;

/**
 * Writes segments with Apache Kafka's classes, into subdirectories of the first argument: `mixed` has every format with every codec
 * and type of timestamps, `compacted` what Kafka's filter leaves of it, and `offsets` the offsets of the group `old` for the topic in
 * the second argument. Prints the first two with DumpLogSegments.
 */
public final class OldMessages {
    private static final String SEGMENT = "00000000000000000000.log";
    private static final long EPOCH_MS = 1_500_000_000_000L;

    public static void main(String[] arguments) throws Exception {
        Path folder = Path.of(arguments[0]);
        MemoryRecords mixed = mixed();
        Path first = write(folder.resolve("mixed"), mixed.buffer());
        Path second = write(folder.resolve("compacted"), compacted(mixed));
        write(folder.resolve("offsets"), offsets(arguments[1]));
        DumpLogSegments.main(new String[] {"--print-data-log", "--files", first + "," + second});
    }

    private static MemoryRecords mixed() {
        ByteBuffer buffer = ByteBuffer.allocate(1 << 20);
        Random random = new Random(1);
        long offset = 0;
        // A topic may have gone back to an old format.
        for (byte magic : new byte[] {0, 1, 2, 1, 0}) {
            for (String codec : List.of("none", "gzip", "snappy", "lz4")) {
                for (TimestampType type : List.of(TimestampType.CREATE_TIME, TimestampType.LOG_APPEND_TIME)) {
                    long now = EPOCH_MS + 10 * offset;
                    MemoryRecordsBuilder builder = MemoryRecords.builder(buffer, magic, Compression.of(codec).build(), type, offset, now);
                    for (int count = 1 + random.nextInt(8); count > 0; count--) {
                        byte[] value = random.nextInt(8) == 0 ? null : bytes("v" + offset + "x".repeat(random.nextInt(150)));
                        builder.appendWithOffset(offset, now + random.nextInt(100), bytes("k" + random.nextInt(70)), value);
                        // Gaps, as compaction leaves them.
                        offset += count > 1 && random.nextInt(4) == 0 ? 3 : 1;
                    }
                    builder.close();
                }
            }
        }
        return MemoryRecords.readableRecords(buffer.flip());
    }

    private static ByteBuffer compacted(MemoryRecords records) {
        Map<ByteBuffer, Long> latest = new HashMap<>();
        records.records().forEach(record -> latest.put(record.key(), record.offset()));
        MemoryRecords.RecordFilter filter = new MemoryRecords.RecordFilter(EPOCH_MS, 0) {
            @Override
            protected BatchRetentionResult checkBatchRetention(RecordBatch batch) {
                return new BatchRetentionResult(BatchRetention.DELETE_EMPTY, false);
            }

            @Override
            protected boolean shouldRetainRecord(RecordBatch batch, Record record) {
                return latest.get(record.key()) == record.offset();
            }
        };
        return records.filterTo(filter, ByteBuffer.allocate(1 << 20), BufferSupplier.NO_CACHING, Integer.MAX_VALUE).outputBuffer().flip();
    }

    /** Partition N has the offset 10 + N, each in other versions of key and value. That of partition 3 is deleted. */
    private static ByteBuffer offsets(String topic) {
        ByteBuffer buffer = ByteBuffer.allocate(1 << 16);
        long now = System.currentTimeMillis();
        MemoryRecordsBuilder plain = MemoryRecords.builder(buffer, (byte) 0, Compression.NONE, TimestampType.CREATE_TIME, 0);
        plain.append(now, key(0, topic, 0), versioned(0, new LegacyOffsetCommitValue().setOffset(10).setCommitTimestamp(now)));
        plain.append(now, key(1, topic, 1), versioned(0, new OffsetCommitValue().setOffset(11).setCommitTimestamp(now)));
        plain.close();
        MemoryRecordsBuilder packed = MemoryRecords.builder(buffer, (byte) 1, Compression.snappy().build(), TimestampType.CREATE_TIME, 2);
        for (int partition : new int[] {2, 3}) {
            OffsetCommitValue value = new OffsetCommitValue().setOffset(10 + partition).setCommitTimestamp(now);
            packed.append(now, key(1, topic, partition), versioned(1, value.setExpireTimestamp(now + 86_400_000)));
        }
        packed.append(now, key(1, topic, 3), null);
        byte[] group = MessageUtil.toCoordinatorTypePrefixedBytes(new GroupMetadataKey().setGroup("old"));
        packed.append(now, group, versioned(0, new GroupMetadataValue().setProtocolType("consumer").setGeneration(3).setProtocol(null).setLeader(null)));
        packed.close();
        return buffer.flip();
    }

    /** Keys of the types 0 and 1 have the same fields. */
    private static byte[] key(int type, String topic, int partition) {
        byte[] key = MessageUtil.toCoordinatorTypePrefixedBytes(new OffsetCommitKey().setGroup("old").setTopic(topic).setPartition(partition));
        key[1] = (byte) type;
        return key;
    }

    private static byte[] versioned(int version, Message message) {
        return MessageUtil.toVersionPrefixedBytes((short) version, message);
    }

    private static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static Path write(Path folder, ByteBuffer content) throws IOException {
        byte[] bytes = new byte[content.remaining()];
        content.get(bytes);
        return Files.write(Files.createDirectories(folder).resolve(SEGMENT), bytes);
    }
}
