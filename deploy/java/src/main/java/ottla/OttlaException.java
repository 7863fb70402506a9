package ottla;

/** A broker does not start, a rule is wrong, or a fault has not fired. */
public final class OttlaException extends RuntimeException {
    OttlaException(String message) {
        super(message);
    }

    OttlaException(String message, Exception cause) {
        super(message, cause);
    }
}
