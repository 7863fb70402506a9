import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import org.apache.kafka.common.utils.Utils;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestDescriptor;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs one test class after the other with JUnit. It reads a {@link Job} from each line of its input, and prints a line for each
 * {@link Run}, both as JSON. After the last run it prints `done`.
 */
public final class Worker implements TestExecutionListener {
    /**
     * @param only the methods to run, or none for all of them
     * @param folder gets a folder for each run, with the settings and the output of its nodes
     */
    record Job(String name, List<String> only, List<String> leftOut, String folder) {
    }

    /** A method has a run for each of its parameters and for each layout of its cluster. The outcomes are those of `runs.py`. */
    record Run(String method, String outcome, String message, long milliseconds) {
    }

    private static final ObjectMapper JSON = new ObjectMapper();
    private static final PrintStream REPORTS = System.out;

    private final Job job;
    private final Path classFolder;
    private Path runFolder;
    private int runs;
    private long startedAt;

    private Worker(Job job) {
        this.job = job;
        classFolder = Path.of(job.folder());
        runFolder = classFolder;
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader jobs = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        // The tests read and print too.
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);
        for (String line = jobs.readLine(); line != null; line = jobs.readLine()) {
            new Worker(JSON.readValue(line, Job.class)).runClass();
            REPORTS.println("done");
        }
        // Tests leave threads behind.
        Runtime.getRuntime().halt(0);
    }

    private void runClass() {
        Nodes.writeTo(classFolder);
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(job.name()))
            .filters((PostDiscoveryFilter) test -> FilterResult.includedIf(isWanted(test)))
            // These two are as in Kafka's own build.
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
            .configurationParameter("junit.jupiter.execution.timeout.default", "240s")
            .build(), this);
        Nodes.end(classFolder).ifPresent(fault -> report("", "failed", fault));
    }

    private boolean isWanted(TestDescriptor test) {
        String method = methodOf(TestIdentifier.from(test));
        if (!job.only().isEmpty() && !job.only().contains(method)) {
            return false;
        }
        if (job.leftOut().contains(method)) {
            report(method, "left out", "");
            return false;
        }
        return true;
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        startedAt = System.currentTimeMillis();
        if (test.isTest()) {
            runFolder = classFolder.resolve(methodOf(test) + "-" + ++runs);
            Nodes.writeTo(runFolder);
            KeyPairs.rewind();
            NotApplicable.begin();
        }
    }

    /** A class or a method can also fail as a whole, before or after its runs. */
    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        // JUnit interrupts a test whose time is up.
        Thread.interrupted();
        String method = methodOf(test);
        boolean hadNodes = Nodes.all().stream().anyMatch(Node::hasStarted) || System.getProperty("ottla.binary") == null;
        Optional<String> fault = test.isTest() ? Nodes.end(runFolder) : Optional.empty();
        String need = NotApplicable.take();
        result.getThrowable().ifPresent(this::saveTrace);
        if (need != null) {
            // Whether it stops the node with the controller can depend on chance, so no list could name such a run.
            report(method, need.equals(NotApplicable.ONE_ROLE) ? "skipped" : "does not apply", "it needs " + need);
        } else if (result.getStatus() == TestExecutionResult.Status.FAILED || fault.isPresent()) {
            report(method, "failed", result.getThrowable().map(Throwable::toString).or(() -> fault).orElseThrow());
        } else if (result.getStatus() == TestExecutionResult.Status.ABORTED) {
            report(method, "skipped", result.getThrowable().orElseThrow().toString());
        } else if (test.isTest()) {
            report(method, hadNodes ? "passed" : "starts no broker", "");
        }
        runFolder = classFolder;
        Nodes.writeTo(classFolder);
    }

    private static String methodOf(TestIdentifier test) {
        return test.getSource().orElse(null) instanceof MethodSource source ? source.getMethodName() : "";
    }

    private void saveTrace(Throwable failure) {
        try {
            Files.writeString(Files.createDirectories(runFolder).resolve("failure.txt"), Utils.stackTrace(failure));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void report(String method, String outcome, String message) {
        long milliseconds = startedAt == 0 ? 0 : System.currentTimeMillis() - startedAt;
        REPORTS.println(JSON.valueToTree(new Run(method, outcome, message, milliseconds)).toString());
    }
}
