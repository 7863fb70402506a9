import java.io.BufferedReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Java's kafka-clients, old and new: a record written and read back with each login. The one argument is a folder of
 * files `CASE.properties`, such as Apache Kafka's tools take with --command-config, with a `topic` as well.
 */
public class Login {
    public static void main(String[] arguments) throws Exception {
        List<Path> files;
        try (Stream<Path> found = Files.list(Paths.get(arguments[0]))) {
            files = found.sorted().collect(Collectors.toList());
        }
        for (Path file : files) {
            Properties settings = new Properties();
            try (BufferedReader reader = Files.newBufferedReader(file, StandardCharsets.UTF_8)) {
                settings.load(reader);
            }
            String name = file.getFileName().toString().replace(".properties", "");
            String result;
            String text;
            try {
                text = visit((String) settings.remove("topic"), name, settings);
                result = "read";
            } catch (Exception error) {
                Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
                text = cause.toString();
                result = "error";
            }
            String escaped = text.replaceAll("[\\p{Cntrl}\"\\\\]", " ");
            System.out.println("{\"case\": \"" + name + "\", \"" + result + "\": \"" + escaped + "\"}");
        }
        System.exit(0);
    }

    static String visit(String topic, String text, Properties settings) throws Exception {
        // It reads tokens from no other addresses than these.
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls",
            settings.getProperty("sasl.oauthbearer.token.endpoint.url", ""));
        settings.put("auto.offset.reset", "earliest");
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, 0, null, text)).get();
        }
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(Collections.singleton(new TopicPartition(topic, 0)));
            for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(10))) {
                return record.value();
            }
        }
        throw new IllegalStateException("nothing was read");
    }
}
