import java.io.IOException;
import java.util.Collection;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.SharedServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.TokenInformation;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.DelegationTokenData;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.KRaftVersion;
import scala.Option;

/** Stands in for Kafka's SharedServer, and for what its BrokerServer and its ControllerServer both have. */
class ServerStandIn {
    final SharedServer server;
    final Node node;

    ServerStandIn(SharedServer server) {
        this.server = server;
        node = Nodes.of(server);
    }

    public void startup() throws Exception {
        node.start(server);
    }

    public void shutdown() throws InterruptedException {
        node.stop(Node.PATIENCE);
    }

    // The process has ended when `shutdown` returns, so these three have nothing to do.

    public void awaitShutdown() {
    }

    public void stopForBroker() {
    }

    public void stopForController() {
    }

    public int boundPort(ListenerName listener) {
        return node.listener(listener).port();
    }

    public SocketServer socketServer() {
        return StandIn.of(SocketServer.class, this);
    }

    /** Tests keep the cache while they wait for a change, so each call gets the latest image. */
    public KRaftMetadataCache metadataCache() {
        KRaftMetadataCache cache = new KRaftMetadataCache(node.id(), () -> KRaftVersion.KRAFT_VERSION_0);
        return StandIn.answering(KRaftMetadataCache.class, call -> {
            cache.setImage(node.image());
            return StandIn.invoke(cache, call.getMethod(), call.getRawArguments());
        });
    }

    public MetadataLoader loader() {
        if (!node.isRunning()) {
            return null;
        }
        return StandIn.of(MetadataLoader.class, new Object() {
            public long lastAppliedOffset() throws IOException, InterruptedException {
                return node.image().offset();
            }
        });
    }

    public KafkaRaftManager<?> raftManager() {
        return StandIn.of(KafkaRaftManager.class, new Object() {
            public RaftLog raftLog() {
                return StandIn.of(RaftLog.class, this);
            }

            public LogOffsetMetadata endOffset() throws IOException, InterruptedException {
                return new LogOffsetMetadata(node.image().offset() + 1);
            }
        });
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        if (node.config().getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        return Option.apply(Plugin.wrapInstance(StandIn.of(Authorizer.class, new AuthorizerStandIn(node)), null, "authorizer.class.name"));
    }

    public DelegationTokenCache tokenCache() {
        return StandIn.of(DelegationTokenCache.class, new Object() {
            public Collection<TokenInformation> tokens() throws IOException, InterruptedException {
                return node.image().delegationTokens().tokens().values().stream().map(DelegationTokenData::tokenInformation).toList();
            }
        });
    }
}
