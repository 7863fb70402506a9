/**
 * A test needs something that only a broker inside its JVM has.
 *
 * <p>It is an Error, because the waiting loops of Kafka's tests swallow exceptions. Some tests swallow it all the same, so it is also
 * noted where the worker finds it.
 */
public final class NotApplicable extends Error {
    static final String ONE_ROLE = "a process in which one role stops alone";

    /** The run in which a thread was made. */
    private static final InheritableThreadLocal<Object> RUN_OF_THREAD = new InheritableThreadLocal<>();

    private static volatile Object run;
    private static volatile String first;

    NotApplicable(String need) {
        super(need);
        // If one node cannot start, the test ends, but its kit goes on starting the others.
        boolean isLate = Thread.currentThread().getName().startsWith("kafka-cluster-test-kit") && RUN_OF_THREAD.get() != run;
        if (first == null && !isLate) {
            first = need;
        }
    }

    /** A run begins on this thread. */
    static void begin() {
        run = new Object();
        RUN_OF_THREAD.set(run);
        first = null;
    }

    /** The first need since the last call, or null. */
    static String take() {
        String need = first;
        first = null;
        return need;
    }
}
