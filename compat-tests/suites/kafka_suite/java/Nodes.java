import java.nio.file.Path;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import kafka.server.SharedServer;

/** The nodes of the test that runs. A node that starts again may get new objects of Kafka's, so it is known by its metadata directory. */
final class Nodes {
    private static final Map<String, Node> BY_DIRECTORY = new ConcurrentHashMap<>();
    private static volatile Path folder;

    private Nodes() {
    }

    static Node of(SharedServer server) {
        return BY_DIRECTORY.computeIfAbsent(server.brokerConfig().metadataLogDir(), directory -> new Node(server, folder));
    }

    static Collection<Node> all() {
        return BY_DIRECTORY.values();
    }

    /** Nodes that are made from now on write their settings and their output to this folder. */
    static void writeTo(Path next) {
        folder = next;
    }

    /** Kills and forgets the nodes that write to this folder. Returns the first of their faults. */
    static Optional<String> end(Path ended) {
        List<Node> nodes = all().stream().filter(node -> node.folder.equals(ended)).toList();
        nodes.forEach(Node::kill);
        all().removeAll(nodes);
        return nodes.stream().flatMap(node -> node.fault().stream()).findFirst();
    }
}
