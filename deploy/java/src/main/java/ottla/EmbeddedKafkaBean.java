package ottla;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/**
 * Stands in for Spring's {@code EmbeddedKafkaBroker}, which tests inject for {@code KafkaTestUtils}. It uses reflection,
 * so that this jar depends on neither Spring's support for Kafka nor Kafka itself.
 */
record EmbeddedKafkaBean(OttlaBroker broker, Set<String> topics, int partitions) implements InvocationHandler {
    private static final Duration POLL = Duration.ofMillis(50);
    private static final int MAX_POLLS = 1200;

    /** The bean, if the project has version 3.1 or later of spring-kafka-test. */
    Optional<Object> create(ClassLoader loader) {
        try {
            var type = loader.loadClass("org.springframework.kafka.test.EmbeddedKafkaBroker");
            return type.isInterface() ? Optional.of(Proxy.newProxyInstance(loader, new Class<?>[] {type}, this)) : Optional.empty();
        } catch (ClassNotFoundException absent) {
            return Optional.empty();
        }
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws ReflectiveOperationException {
        return switch (method.getName()) {
            case "getBrokersAsString", "toString" -> broker.bootstrapServers();
            case "getTopics" -> topics;
            case "getPartitionsPerTopic" -> partitions;
            case "hashCode" -> System.identityHashCode(proxy);
            case "equals" -> proxy == arguments[0];
            case "consumeFromAllEmbeddedTopics", "consumeFromAnEmbeddedTopic", "consumeFromEmbeddedTopics" -> {
                subscribe(method.getParameterTypes()[0], arguments);
                yield null;
            }
            default -> throw new OttlaException("@EmbeddedOttla has no " + method.getName() + ". Use an Admin client, or OttlaBroker");
        };
    }

    /** The arguments are a consumer, perhaps whether it is to start at the end, and perhaps its topics. */
    private void subscribe(Class<?> type, Object[] arguments) throws ReflectiveOperationException {
        var consumer = arguments[0];
        var last = arguments[arguments.length - 1];
        Collection<String> wanted = last instanceof String one ? List.of(one) : last instanceof String[] many ? List.of(many) : topics;
        type.getMethod("subscribe", Collection.class).invoke(consumer, wanted);
        Set<?> assigned = Set.of();
        for (int polls = 0; assigned.isEmpty(); polls++) {
            if (polls == MAX_POLLS) {
                throw new OttlaException("the consumer has got no partitions of " + wanted);
            }
            type.getMethod("poll", Duration.class).invoke(consumer, POLL);
            assigned = (Set<?>) type.getMethod("assignment").invoke(consumer);
        }
        type.getMethod(List.of(arguments).contains(true) ? "seekToEnd" : "seekToBeginning", Collection.class).invoke(consumer, assigned);
        // A seek takes effect only when the position is needed.
        for (var partition : assigned) {
            type.getMethod("position", partition.getClass()).invoke(consumer, partition);
        }
    }
}
