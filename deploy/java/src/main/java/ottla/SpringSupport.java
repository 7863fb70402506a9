package ottla;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.stream.Collectors;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/**
 * Gives an application context its broker. Spring keeps contexts for later test classes, so the broker has to live as
 * long as its context. Only projects with Spring load this class.
 */
final class SpringSupport implements ContextCustomizerFactory {
    private static final String NAME = "ottlaBroker";

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        var wanted = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedOttla.class);
        return wanted == null ? null : new Customizer(wanted);
    }

    static OttlaBroker broker(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(NAME, OttlaBroker.class);
    }

    static boolean resolves(ParameterContext parameter, ExtensionContext context) {
        return new SpringExtension().supportsParameter(parameter, context);
    }

    /** Classes share a context only if their annotations are equal. */
    private record Customizer(EmbeddedOttla wanted) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            var environment = context.getEnvironment();
            var broker = OttlaBroker.start(wanted, environment::resolveRequiredPlaceholders);
            var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton(NAME, broker);
            beans.registerDisposableBean(NAME, broker::close);
            var topics = Arrays.stream(wanted.topics()).map(environment::resolveRequiredPlaceholders).collect(Collectors.toSet());
            new EmbeddedKafkaBean(broker, topics, wanted.partitions()).create(context.getClassLoader())
                .ifPresent(bean -> beans.registerSingleton("embeddedKafka", bean));
            System.setProperty("spring.embedded.kafka.brokers", broker.bootstrapServers());

            var properties = new HashMap<String, Object>();
            properties.put("spring.kafka.bootstrap-servers", broker.bootstrapServers());
            properties.put("spring.embedded.kafka.brokers", broker.bootstrapServers());
            if (!wanted.bootstrapServersProperty().isEmpty()) {
                properties.put(wanted.bootstrapServersProperty(), broker.bootstrapServers());
            }
            if (wanted.schemaRegistry()) {
                properties.put("spring.kafka.properties.schema.registry.url", broker.schemaRegistry());
            }
            environment.getPropertySources().addFirst(new MapPropertySource(NAME, properties));
        }
    }
}
