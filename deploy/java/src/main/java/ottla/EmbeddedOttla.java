package ottla;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Runs a broker for the tests of a class, which can take it as a parameter of the type {@link OttlaBroker}.
 *
 * <p>In a Spring test it replaces {@code @EmbeddedKafka}. The broker is then a bean, and lives as long as the application
 * context. Its address is in {@code spring.kafka.bootstrap-servers} and {@code spring.embedded.kafka.brokers}.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(OttlaExtension.class)
public @interface EmbeddedOttla {
    /** The number of nodes: 1, or 3 to 9. */
    int count() default 1;

    /** The ports of the nodes, which have to follow each other. By default they take free ones. */
    int[] ports() default {0};

    /** Topics that exist from the start. */
    String[] topics() default {};

    /** The number of partitions of these topics, and of those that are created automatically. */
    int partitions() default 2;

    /** Keys of {@code server.properties}, as {@code key=value}. */
    String[] brokerProperties() default {};

    /** A further property that gets the broker's address. Without Spring, it is a system property. */
    String bootstrapServersProperty() default "";

    /** Whether it has a schema registry. Spring gets its URL as {@code spring.kafka.properties.schema.registry.url}. */
    boolean schemaRegistry() default false;

    /** Allows faults, and the control of nodes. After each test, its faults are removed and all nodes run again. */
    boolean faults() default false;

    /** Accepted for tests that were written for {@code @EmbeddedKafka}. It has no effect. */
    boolean controlledShutdown() default false;

    /** The same. */
    boolean kraft() default true;

    /** The same. */
    int adminTimeout() default 10;
}
