package ottla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;

/** A running broker on free ports of this machine. It removes its data when it is closed, and it stops with the JVM. */
public final class OttlaBroker implements AutoCloseable {
    private static final int LAST_LINES = 10;

    private final Process process;
    private final Map<?, ?> ready;
    /** The faults that were left when it was closed. */
    private List<?> left = List.of();

    private OttlaBroker(Process process, Map<?, ?> ready) {
        this.process = process;
        this.ready = ready;
    }

    /** Starts a broker without {@link EmbeddedOttla}. The options are those of {@code ottla serve}, such as {@code --faults}. */
    public static OttlaBroker start(String... options) {
        try {
            var builder = new ProcessBuilder(Binary.path().toString(), "serve", "--ephemeral", "--stop-with-stdin");
            builder.command().addAll(List.of(options));
            // The variables of the application under test are not meant for the broker.
            builder.environment().keySet().removeIf(name -> name.startsWith("KAFKA_") || name.equals("CLUSTER_ID"));
            var process = builder.start();
            var log = copyLog(process);
            var line = process.inputReader(UTF_8).readLine();
            if (line == null) {
                throw new OttlaException("ottla has exited with " + process.onExit().join().exitValue() + ":\n" + log.join());
            }
            return new OttlaBroker(process, (Map<?, ?>) Json.parse(line));
        } catch (IOException failure) {
            throw new OttlaException("cannot start ottla", failure);
        }
    }

    /** Copies the broker's log to standard error, and yields its last lines at the end. */
    private static CompletableFuture<String> copyLog(Process process) {
        return CompletableFuture.supplyAsync(() -> {
            var last = new ArrayDeque<String>();
            process.errorReader(UTF_8).lines().forEach(line -> {
                System.err.println(line);
                last.add(line);
                if (last.size() > LAST_LINES) {
                    last.remove();
                }
            });
            return String.join("\n", last);
        }, work -> {
            var thread = new Thread(work, "ottla-log");
            thread.setDaemon(true);
            thread.start();
        });
    }

    static OttlaBroker start(EmbeddedOttla wanted, UnaryOperator<String> resolvePlaceholders) {
        var shape = ":" + wanted.partitions() + ":" + Math.min(wanted.count(), 3);
        var topics = Arrays.stream(wanted.topics()).map(resolvePlaceholders).distinct().map(name -> name + shape).toList();
        var options = new ArrayList<String>();
        options.add("--override=num.partitions=" + wanted.partitions());
        options.add("--override=ottla.create.topics=" + String.join(",", topics));
        for (var property : wanted.brokerProperties()) {
            options.add("--override=" + resolvePlaceholders.apply(property).strip().replaceFirst("\\s*[=:]\\s*", "="));
        }
        var ports = wanted.ports();
        if (ports.length > 0 && ports[0] != 0) {
            if (IntStream.range(0, ports.length).anyMatch(index -> ports[index] != ports[0] + index)) {
                throw new OttlaException("the ports have to follow each other, such as 9092, 9093, 9094");
            }
            options.add("--port=" + ports[0]);
        }
        if (wanted.count() != 1) {
            options.add("--nodes=" + wanted.count());
        }
        if (wanted.schemaRegistry()) {
            options.add("--schema-registry");
        }
        if (wanted.faults()) {
            options.add("--faults");
        }
        return start(options.toArray(String[]::new));
    }

    /** The addresses of all nodes, separated by commas. */
    public String bootstrapServers() {
        return field("bootstrap_servers", "a listener");
    }

    /** The URL of the status page. */
    public String statusPage() {
        return field("http", "ottla.http.listener");
    }

    /** The URL of the schema registry. In a cluster, those of all nodes, separated by commas. */
    public String schemaRegistry() {
        return field("schema_registry", "schemaRegistry = true");
    }

    /** Puts a rule in force. */
    public Fault add(Rule rule) {
        return new Fault(this, ((Map<?, ?>) call("POST", "rules", rule.json())).get("id"));
    }

    /** Removes all faults, and fails if one of them has not fired. */
    public void removeFaults() {
        checkFired((List<?>) call("DELETE", "rules", null));
    }

    /** Ends a node at once, as a crash does. Nodes are numbered from 1. */
    public void killNode(int number) {
        change(number, "kill");
    }

    /** Stops a node with a controlled shutdown. */
    public void stopNode(int number) {
        change(number, "stop");
    }

    /** Starts a node again, with its ports and its data. */
    public void startNode(int number) {
        change(number, "start");
    }

    /** Freezes a node. Its connections stay open, but get no answer. */
    public void pauseNode(int number) {
        change(number, "pause");
    }

    /** Lets a paused node go on. */
    public void resumeNode(int number) {
        change(number, "resume");
    }

    /** Stops the broker, and waits for its end. Fails if a fault is left that has not fired. */
    @Override
    public void close() {
        try {
            if (ready.containsKey("faults") && process.isAlive()) {
                left = (List<?>) call("DELETE", "rules", null);
                checkFired(left);
            }
        } finally {
            // Process.destroy would also close standard input, which the broker takes as a second signal.
            process.toHandle().destroy();
            process.onExit().join();
        }
    }

    /** Has all nodes run again, and removes the faults. Spring may have closed the broker already, and ignored its failure. */
    void endTest() {
        checkFired(left);
        if (process.isAlive()) {
            IntStream.rangeClosed(1, ((List<?>) ready.get("nodes")).size()).forEach(this::startNode);
            removeFaults();
        }
    }

    private static void checkFired(List<?> rules) {
        rules.forEach(rule -> Fault.checkFired((Map<?, ?>) rule));
    }

    Object call(String method, String path, String body) {
        try {
            var url = URI.create(field("faults", "faults = true") + "/" + path).toURL();
            var connection = (HttpURLConnection) url.openConnection(Proxy.NO_PROXY);
            connection.setRequestMethod(method);
            if (body != null) {
                connection.setDoOutput(true);
                connection.getOutputStream().write(body.getBytes(UTF_8));
            }
            var isRefused = connection.getResponseCode() != HttpURLConnection.HTTP_OK;
            try (var response = isRefused ? connection.getErrorStream() : connection.getInputStream()) {
                var answer = Json.parse(new String(response.readAllBytes(), UTF_8));
                if (isRefused) {
                    throw new OttlaException((String) ((Map<?, ?>) answer).get("message"));
                }
                return answer;
            }
        } catch (IOException failure) {
            throw new OttlaException("the broker does not answer", failure);
        }
    }

    private void change(int number, String action) {
        call("POST", "nodes/" + number + "/" + action, "");
    }

    private String field(String name, String needed) {
        if (ready.get(name) instanceof String value) {
            return value;
        }
        throw new OttlaException("start the broker with " + needed);
    }
}
