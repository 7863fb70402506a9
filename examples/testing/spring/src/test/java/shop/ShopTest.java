package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import ottla.EmbeddedOttla;
import ottla.OttlaBroker;
import ottla.Rule;

@SpringBootTest
@EmbeddedOttla(topics = "orders", faults = true)
class ShopTest {
    @SpringBootApplication(proxyBeanMethods = false)
    static class Shop {
        final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

        @KafkaListener(topics = "orders", groupId = "shop")
        void receive(String order) {
            orders.add(order);
        }
    }

    @Autowired Shop shop;
    @Autowired KafkaTemplate<String, String> kafka;

    @Test
    void anOrderArrives() throws Exception {
        kafka.send("orders", "17");
        assertEquals("17", shop.orders.poll(60, SECONDS));
    }

    @Test
    void anOrderArrivesAlthoughItIsRefusedTwice(OttlaBroker broker) throws Exception {
        broker.add(Rule.refuse().topic("orders").error("NOT_ENOUGH_REPLICAS").times(2));
        kafka.send("orders", "18");
        assertEquals("18", shop.orders.poll(60, SECONDS));
    }
}
