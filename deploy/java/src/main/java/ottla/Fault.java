package ottla;

import java.time.Duration;
import java.util.Map;

/** A rule that is in force until it is closed. */
public final class Fault implements AutoCloseable {
    private final OttlaBroker broker;
    private final String path;
    private Map<?, ?> removed;

    Fault(OttlaBroker broker, Object id) {
        this.broker = broker;
        path = "rules/" + id;
    }

    /** Waits until it has fired, and fails after 30 seconds. */
    public void await() {
        await(Duration.ofSeconds(30));
    }

    /** Waits until it has fired, and fails after the timeout. */
    public void await(Duration timeout) {
        checkFired(state("GET", "?wait=" + timeout.toMillis() + "ms"));
    }

    /** How often it has fired. */
    public long fired() {
        return Long.parseLong((String) state("GET", "").get("fired"));
    }

    /** Removes it, and releases the responses that it holds. Fails if it has not fired. */
    @Override
    public void close() {
        removed = state("DELETE", "");
        checkFired(removed);
    }

    static void checkFired(Map<?, ?> rule) {
        if (rule.get("fired").equals("0")) {
            throw new OttlaException("this fault has not fired: " + rule.get("summary"));
        }
    }

    private Map<?, ?> state(String method, String query) {
        return removed != null ? removed : (Map<?, ?>) broker.call(method, path + query, null);
    }
}
