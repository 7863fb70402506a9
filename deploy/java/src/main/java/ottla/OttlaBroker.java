package ottla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/** A running broker on free ports of this machine. It removes its data when it is closed, and it stops with the JVM. */
public final class OttlaBroker implements AutoCloseable {
    private static final int LAST_LINES = 10;

    private final Process process;
    private final Map<?, ?> ready;
    private final boolean allowsFaults;
    /** The faults that were left when it was closed. */
    private List<?> left = List.of();

    private OttlaBroker(Process process, Map<?, ?> ready, boolean allowsFaults) {
        this.process = process;
        this.ready = ready;
        this.allowsFaults = allowsFaults;
    }

    /** Starts a broker without {@link EmbeddedOttla}. The options are those of {@code ottla serve}, such as {@code --faults}. */
    public static OttlaBroker start(String... options) {
        return start(List.of(options), List.of(options).contains("--faults"));
    }

    /** Its nodes can always be controlled, because tests for {@code @EmbeddedKafka} stop them without asking for faults. */
    static OttlaBroker start(Settings settings) {
        var options = new ArrayList<>(settings.options());
        options.add("--faults");
        return start(options, settings.wanted().faults());
    }

    private static OttlaBroker start(List<String> options, boolean allowsFaults) {
        try {
            var builder = new ProcessBuilder(Binary.path().toString(), "serve", "--ephemeral", "--stop-with-stdin");
            builder.command().addAll(options);
            // The variables of the application under test are not meant for the broker.
            builder.environment().keySet().removeIf(name -> name.startsWith("KAFKA_") || name.equals("CLUSTER_ID"));
            var process = builder.start();
            var log = copyLog(process);
            var line = process.inputReader(UTF_8).readLine();
            if (line == null) {
                throw new OttlaException("ottla has exited with " + process.onExit().join().exitValue() + ":\n" + log.join());
            }
            return new OttlaBroker(process, (Map<?, ?>) Json.parse(line), allowsFaults);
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

    /** The addresses of all nodes, separated by commas. */
    public String bootstrapServers() {
        return field("bootstrap_servers", "a listener");
    }

    /** The URL of the status page, with its token. */
    public String statusPage() {
        return field("status_page", "ottla.http.listener");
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
            if (allowsFaults && process.isAlive()) {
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

    boolean isAlive() {
        return process.isAlive();
    }

    /** Acts on a node, whether the test has asked for faults or not. */
    void control(int number, String action) {
        send("POST", "nodes/" + number + "/" + action, "");
    }

    Object call(String method, String path, String body) {
        checkAllowsFaults();
        return send(method, path, body);
    }

    private void checkAllowsFaults() {
        if (!allowsFaults) {
            throw new OttlaException("start the broker with faults = true");
        }
    }

    private Object send(String method, String path, String body) {
        try {
            var url = URI.create(ready.get("faults") + "/" + path).toURL();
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
        checkAllowsFaults();
        control(number, action);
    }

    private String field(String name, String needed) {
        if (ready.get(name) instanceof String value) {
            return value;
        }
        throw new OttlaException("start the broker with " + needed);
    }
}
