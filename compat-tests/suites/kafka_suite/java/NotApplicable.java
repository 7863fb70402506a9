/**
 * A test needs something that only a broker inside its JVM has.
 *
 * <p>It is an Error, because the waiting loops of Kafka's tests swallow exceptions. Some tests swallow it all the same, so it is also
 * noted where the worker finds it.
 */
public final class NotApplicable extends Error {
    static final String ONE_ROLE = "a process in which one role stops alone";

    private static volatile String first;

    NotApplicable(String need) {
        super(need);
        if (first == null) {
            first = need;
        }
    }

    /** The first need since the last call, or null. */
    static String take() {
        String need = first;
        first = null;
        return need;
    }
}
