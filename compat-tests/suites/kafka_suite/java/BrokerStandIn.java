import java.io.IOException;
import java.lang.reflect.Field;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import kafka.server.BrokerServer;
import kafka.server.KafkaApis;
import kafka.server.ReplicaManager;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.ScramCredentialData;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.BrokerLifecycleManager;
import org.apache.kafka.storage.internals.log.LogManager;

/** Stands in for Kafka's BrokerServer, and for its KafkaApis. */
final class BrokerStandIn extends ServerStandIn {
    BrokerStandIn(BrokerServer broker) {
        super(broker.sharedServer());
    }

    public void shutdown(Duration timeout) throws InterruptedException {
        node.stop(timeout);
    }

    public boolean isShutdown() {
        return !node.isRunning();
    }

    /** Kafka's brokers stay in the state SHUTTING_DOWN after they have stopped. */
    public BrokerState brokerState() {
        if (node.isRunning()) {
            return BrokerState.RUNNING;
        }
        return node.hasStarted() ? BrokerState.SHUTTING_DOWN : BrokerState.NOT_RUNNING;
    }

    public KafkaApis dataPlaneRequestProcessor() {
        return StandIn.of(KafkaApis.class, this);
    }

    public int brokerId() {
        return node.id();
    }

    public boolean isConsumerGroupProtocolEnabled() throws IOException, InterruptedException {
        return node.image().features().finalizedVersions().containsKey("group.version")
            && node.config().getList("group.coordinator.rebalance.protocols").contains("consumer");
    }

    public LogManager logManager() {
        return StandIn.of(LogManager.class, new LogManagerStandIn(node));
    }

    public ReplicaManager replicaManager() {
        return StandIn.of(ReplicaManager.class, new ReplicaManagerStandIn(this));
    }

    public BrokerLifecycleManager lifecycleManager() {
        return StandIn.of(BrokerLifecycleManager.class, new Object() {
            public long brokerEpoch() throws IOException, InterruptedException {
                return node.image().cluster().broker(node.id()).epoch();
            }
        });
    }

    /** Tests create the topic of the offsets themselves, with the configs that they get from here. */
    public GroupCoordinator groupCoordinator() {
        return StandIn.of(GroupCoordinator.class, new Object() {
            public Map<String, String> groupMetadataTopicConfigs() {
                return Map.of("cleanup.policy", "compact", "compression.type", "producer",
                    "segment.bytes", node.config().getInt("offsets.topic.segment.bytes").toString());
            }
        });
    }

    /** Tests keep the cache of a mechanism while they wait for a user, so each lookup gets the latest image. */
    public CredentialProvider credentialProvider() throws ReflectiveOperationException {
        CredentialProvider provider = new CredentialProvider(List.of(), null);
        Field cache = CredentialProvider.class.getField("credentialCache");
        cache.setAccessible(true);
        cache.set(provider, StandIn.of(CredentialCache.class, new Object() {
            public CredentialCache.Cache<?> cache(String mechanism, Class<?> type) {
                return credentials(ScramMechanism.fromMechanismName(mechanism));
            }
        }));
        return provider;
    }

    private CredentialCache.Cache<?> credentials(ScramMechanism mechanism) {
        return StandIn.of(CredentialCache.Cache.class, new Object() {
            public ScramCredential get(String user) throws IOException, InterruptedException {
                ScramCredentialData found = node.image().scram().mechanisms().getOrDefault(mechanism, Map.of()).get(user);
                return found == null ? null : found.toCredential();
            }
        });
    }
}
