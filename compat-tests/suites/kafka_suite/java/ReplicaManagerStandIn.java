import java.io.IOException;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.metadata.Replicas;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.collection.immutable.Set;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** Stands in for Kafka's ReplicaManager and its partitions, with what the node's metadata say. */
final class ReplicaManagerStandIn {
    private final BrokerStandIn broker;
    private final Node node;

    ReplicaManagerStandIn(BrokerStandIn broker) {
        this.broker = broker;
        node = broker.node;
    }

    public MetadataCache metadataCache() {
        return broker.metadataCache();
    }

    public LogManager logManager() {
        return broker.logManager();
    }

    public Option<UnifiedLog> localLog(TopicPartition partition) {
        return OptionConverters.toScala(new LogManagerStandIn(node).getLog(partition));
    }

    public Option<UnifiedLog> getLog(TopicPartition partition) {
        return localLog(partition);
    }

    public UnifiedLog localLogOrException(TopicPartition partition) {
        return localLog(partition).get();
    }

    public Option<Partition> onlinePartition(TopicPartition partition) throws IOException, InterruptedException {
        TopicImage topic = node.image().topics().getTopic(partition.topic());
        PartitionRegistration state = topic == null ? null : topic.partitions().get(partition.partition());
        if (state == null || !Replicas.contains(state.replicas, node.id()) || !node.isRunning() || localLog(partition).isEmpty()) {
            return Option.empty();
        }
        return Option.apply(StandIn.of(Partition.class, new Object() {
            public int getLeaderEpoch() {
                return state.leaderEpoch;
            }

            public Option<Integer> leaderReplicaIdOpt() {
                return Option.apply(state.leader);
            }

            public Option<UnifiedLog> leaderLogIfLocal() {
                return state.leader == node.id() ? localLog(partition) : Option.empty();
            }

            public Set<Integer> inSyncReplicaIds() {
                return CollectionConverters.asScala(Replicas.toList(state.isr)).toSet();
            }
        }));
    }
}
