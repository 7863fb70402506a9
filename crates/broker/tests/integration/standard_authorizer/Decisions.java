import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;

/**
 * Asks Apache Kafka's StandardAuthorizer. Each line of standard input is a command with tabs between its words: `new`
 * begins without ACLs, `acl` adds one, `ask` and `type` are questions. The audit log answers `ask`.
 */
public class Decisions {
    record Client(KafkaPrincipal principal, InetAddress clientAddress) implements AuthorizableRequestContext {
        public String listenerName() {
            return "PLAINTEXT";
        }

        public SecurityProtocol securityProtocol() {
            return SecurityProtocol.PLAINTEXT;
        }

        public int requestType() {
            return 1;
        }

        public int requestVersion() {
            return 12;
        }

        public String clientId() {
            return "client";
        }

        public int correlationId() {
            return 1;
        }
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        StandardAuthorizer authorizer = null;
        String line;
        while ((line = lines.readLine()) != null) {
            String[] words = line.split("\t");
            switch (words[0]) {
                case "new":
                    authorizer = new StandardAuthorizer();
                    authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
                    authorizer.configure(Map.of("super.users", words[1], "allow.everyone.if.no.acl.found", words[2]));
                    authorizer.completeInitialLoad();
                    break;
                case "acl":
                    authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(
                        ResourceType.fromCode(code(words[1])), words[2], PatternType.fromCode(code(words[3])), words[4],
                        words[5], AclOperation.fromCode(code(words[6])), AclPermissionType.fromCode(code(words[7]))));
                    break;
                default:
                    Client client = new Client(
                        new KafkaPrincipal(KafkaPrincipal.USER_TYPE, words[1]), InetAddress.getByName(words[2]));
                    AclOperation operation = AclOperation.fromCode(code(words[3]));
                    ResourceType type = ResourceType.fromCode(code(words[4]));
                    if (words[0].equals("ask")) {
                        ResourcePattern resource = new ResourcePattern(type, words[5], PatternType.LITERAL);
                        authorizer.authorize(client, List.of(new Action(operation, resource, 1, true, true)));
                    } else {
                        System.out.println("by type: " + authorizer.authorizeByResourceType(client, operation, type));
                    }
            }
        }
    }

    static byte code(String word) {
        return Byte.parseByte(word);
    }
}
