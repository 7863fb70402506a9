import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes `P:0`, `P:1`, ... to each partition P of a topic with idempotence until SIGTERM, and prints `P OFFSET` for each
 * acknowledged record, whose offset must be its number. Arguments: brokers, topic, partitions, seconds between rounds, and
 * optionally the number of requests in flight.
 *
 * <p>librdkafka cannot take its place. When a new leader of Apache Kafka or Ottla 0.2.0 refuses one batch as it does not lead
 * yet, and the next one as out of order, librdkafka sends both again in a new producer epoch, although the first may be in the
 * log from the old leader.
 */
public class Writer {
    static volatile boolean running = true;
    static volatile int exitCode = 0;

    public static void main(String[] arguments) {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            running = false;
            // Until the main thread halts with its own exit code.
            while (true) {
                LockSupport.park();
            }
        }));
        try {
            write(arguments[0], arguments[1], Integer.parseInt(arguments[2]), Double.parseDouble(arguments[3]),
                arguments.length > 4 ? Integer.parseInt(arguments[4]) : 5);
        } catch (Throwable error) {
            fail(error.toString());
        }
        Runtime.getRuntime().halt(exitCode);
    }

    static void write(String bootstrap, String topic, int partitions, double pauseSeconds, int inFlight) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "enable.idempotence", true, "linger.ms", 5,
            "request.timeout.ms", 10_000, "delivery.timeout.ms", 300_000, "reconnect.backoff.max.ms", 200,
            // While all brokers are down, the producer forgets its metadata, and `send` waits for it.
            "max.block.ms", 300_000, "max.in.flight.requests.per.connection", inFlight);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (long round = 0; running; round++) {
                long number = round;
                for (int partition = 0; partition < partitions; partition++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, partition + ":" + number),
                        (written, error) -> delivered(number, written, error));
                }
                Thread.sleep(Math.round(pauseSeconds * 1000));
            }
        }
    }

    static void delivered(long number, RecordMetadata written, Exception error) {
        if (error != null) {
            fail("record " + number + " was refused: " + error);
        } else if (written.offset() != number) {
            fail("record " + number + " has offset " + written.offset());
        } else {
            System.out.println(written.partition() + " " + number);
        }
    }

    static void fail(String reason) {
        System.err.println(reason);
        exitCode = 1;
    }
}
