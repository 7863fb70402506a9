package ottla;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotation;
import static org.junit.platform.commons.support.AnnotationSupport.findRepeatableAnnotations;

import java.util.Arrays;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** What {@link EmbeddedOttla} does in JUnit. In a Spring test, {@link SpringSupport} owns the broker instead. */
final class OttlaExtension implements BeforeAllCallback, BeforeTestExecutionCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(OttlaExtension.class);
    private static final String END_OF_TEST = "end of test";

    /** A broker, and the system property that has its address. */
    private record Running(OttlaBroker broker, String property, String earlierValue) {
        static Running start(EmbeddedOttla wanted) {
            var broker = OttlaBroker.start(wanted, UnaryOperator.identity());
            var property = wanted.bootstrapServersProperty();
            return new Running(broker, property, property.isEmpty() ? null : System.setProperty(property, broker.bootstrapServers()));
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        if (!usesSpring(context)) {
            broker(context);
        }
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) {
        if (findAnnotation(owner(context).getTestClass(), EmbeddedOttla.class).orElseThrow().faults()) {
            // After the test, Spring may have replaced the context and its broker.
            context.getStore(NAMESPACE).put(END_OF_TEST, (Runnable) broker(context)::endTest);
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        context.getStore(NAMESPACE).getOrDefault(END_OF_TEST, Runnable.class, () -> {}).run();
    }

    @Override
    public void afterAll(ExtensionContext context) {
        var running = context.getStore(NAMESPACE).remove(context.getUniqueId(), Running.class);
        if (running != null) {
            System.getProperties().compute(running.property(), (key, value) -> running.earlierValue());
            running.broker().close();
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == OttlaBroker.class
            && !(usesSpring(context) && SpringSupport.resolves(parameter, context));
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return broker(context);
    }

    private static OttlaBroker broker(ExtensionContext context) {
        if (usesSpring(context)) {
            return SpringSupport.broker(context);
        }
        var owner = owner(context);
        var wanted = findAnnotation(owner.getTestClass(), EmbeddedOttla.class).orElseThrow();
        return owner.getStore(NAMESPACE).getOrComputeIfAbsent(owner.getUniqueId(), id -> Running.start(wanted), Running.class).broker();
    }

    /** The context of the innermost class with the annotation. */
    private static ExtensionContext owner(ExtensionContext context) {
        return outwards(context).filter(it -> findAnnotation(it.getElement(), EmbeddedOttla.class).isPresent()).findFirst().orElseThrow();
    }

    private static boolean usesSpring(ExtensionContext context) {
        return outwards(context)
            .flatMap(it -> findRepeatableAnnotations(it.getElement(), ExtendWith.class).stream())
            .flatMap(it -> Arrays.stream(it.value()))
            .anyMatch(it -> it.getName().equals("org.springframework.test.context.junit.jupiter.SpringExtension"));
    }

    private static Stream<ExtensionContext> outwards(ExtensionContext context) {
        return Stream.iterate(context, it -> it != null, it -> it.getParent().orElse(null));
    }
}
