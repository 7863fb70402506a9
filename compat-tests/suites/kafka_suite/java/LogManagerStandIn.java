import java.io.File;
import java.util.List;
import java.util.Optional;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Stands in for Kafka's LogManager. It finds the logs by their folders. */
final class LogManagerStandIn {
    private final Node node;

    LogManagerStandIn(Node node) {
        this.node = node;
    }

    public List<File> liveLogDirs() {
        return node.config().logDirs().stream().map(directory -> new File(directory).getAbsoluteFile()).toList();
    }

    public Optional<UnifiedLog> getLog(TopicPartition partition) {
        return getLog(partition, false);
    }

    public Optional<UnifiedLog> getLog(TopicPartition partition, boolean isFuture) {
        return liveLogDirs().stream().flatMap(directory -> LogFiles.list(directory, "").stream())
            .filter(folder -> isFuture ? folder.getName().startsWith(partition + ".") && folder.getName().endsWith("-future")
                : folder.getName().equals(partition.toString()))
            .findFirst().map(folder -> StandIn.of(UnifiedLog.class, new LogStandIn(node, partition, folder)));
    }
}
