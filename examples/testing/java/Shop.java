import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An application with five common bugs. {@link Corrected} has none of them. */
class Shop {
    final String servers;
    /** The name of its topic, its group and its transactional id. */
    final String name;
    /** The orders that it has shipped or billed. */
    final List<String> done = new CopyOnWriteArrayList<>();

    Shop(String servers, String name) {
        this.servers = servers;
        this.name = name;
    }

    /** The bug: {@code flush} also returns if the broker has refused the record. */
    boolean placeOrder(String order) throws InterruptedException {
        try (var producer = producer(Map.of())) {
            producer.send(new ProducerRecord<>(name, order));
            producer.flush();
            return true;
        }
    }

    /** The bug: {@code acks=1} also turns idempotence off. */
    void pay(String order) {
        try (var producer = producer(Map.of("acks", "1"))) {
            producer.send(new ProducerRecord<>(name, order));
        }
    }

    /** The bug: a crash after the commit loses the order. */
    void ship() {
        try (var consumer = consumer()) {
            var order = next(consumer);
            consumer.commitSync();
            done.add(order);
        }
    }

    void bill() {
        try (var consumer = consumer()) {
            while (true) {
                writeInvoice(next(consumer));
                try {
                    consumer.commitSync();
                    return;
                } catch (CommitFailedException evicted) {
                    // The next poll joins the group again.
                }
            }
        }
    }

    /** The bug: an order can come twice. */
    void writeInvoice(String order) {
        done.add(order);
    }

    /** The bug: a fenced producer never works again. */
    void book(String order) {
        try (var producer = transactionalProducer()) {
            for (int attempt = 0; attempt < 3; attempt++) {
                if (isBooked(producer, order)) {
                    return;
                }
            }
        }
    }

    static class Corrected extends Shop {
        Corrected(String servers, String name) {
            super(servers, name);
        }

        @Override
        boolean placeOrder(String order) throws InterruptedException {
            try (var producer = producer(Map.of())) {
                producer.send(new ProducerRecord<>(name, order)).get();
                return true;
            } catch (ExecutionException refused) {
                return false;
            }
        }

        @Override
        void pay(String order) {
            try (var producer = producer(Map.of())) {
                producer.send(new ProducerRecord<>(name, order));
            }
        }

        @Override
        void ship() {
            try (var consumer = consumer()) {
                done.add(next(consumer));
                consumer.commitSync();
            }
        }

        @Override
        void writeInvoice(String order) {
            if (!done.contains(order)) {
                done.add(order);
            }
        }

        /** This is right as long as no other instance is meant to take over the transactional id. */
        @Override
        void book(String order) {
            for (int attempt = 0; attempt < 3; attempt++) {
                try (var producer = transactionalProducer()) {
                    if (isBooked(producer, order)) {
                        return;
                    }
                }
            }
        }
    }

    boolean isBooked(KafkaProducer<String, String> producer, String order) {
        try {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, order));
            producer.commitTransaction();
            return true;
        } catch (KafkaException failed) {
            return false;
        }
    }

    KafkaProducer<String, String> producer(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", servers);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    KafkaProducer<String, String> transactionalProducer() {
        var producer = producer(Map.of("transactional.id", name));
        producer.initTransactions();
        return producer;
    }

    KafkaConsumer<String, String> consumer() {
        var settings = Map.<String, Object>of("bootstrap.servers", servers, "group.id", name, "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "isolation.level", "read_committed", "max.poll.records", 1, "fetch.max.wait.ms", 50);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    static String next(KafkaConsumer<String, String> consumer) {
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                return record.value();
            }
        }
    }
}
