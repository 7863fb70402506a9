import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.function.ThrowingConsumer;
import ottla.EmbeddedOttla;
import ottla.OttlaBroker;
import ottla.Rule;

/** For each bug of {@link Shop}: an ordinary test that misses it, and one with a fault that finds it. */
@EmbeddedOttla(faults = true, partitions = 1)
class FaultsTest {
    @EmbeddedOttla(faults = true, partitions = 1, count = 3)
    static class OnThreeNodes extends FaultsTest {}

    OttlaBroker broker;

    @BeforeEach
    void keep(OttlaBroker given) {
        broker = given;
    }

    @TestFactory
    List<DynamicTest> refuse() {
        return twins(shop -> assertTrue(shop.placeOrder("17")), shop -> {
            try (var fault = broker.add(Rule.refuse().topic(shop.name))) {
                assertFalse(shop.placeOrder("17"));
            }
        });
    }

    @TestFactory
    List<DynamicTest> loseResponse() {
        ThrowingConsumer<Shop> paysOnce = shop -> {
            shop.pay("17");
            assertEquals(List.of("17"), stored(shop));
        };
        return twins(paysOnce, shop -> {
            try (var fault = broker.add(Rule.loseResponse().topic(shop.name))) {
                paysOnce.accept(shop);
            }
        });
    }

    @TestFactory
    List<DynamicTest> hold() {
        ThrowingConsumer<Shop> ships = shop -> {
            shop.placeOrder("17");
            shop.ship();
            assertEquals(List.of("17"), shop.done);
        };
        return twins(ships, shop -> {
            shop.placeOrder("17");
            var commit = broker.add(Rule.hold().group(shop.name));
            var shipping = CompletableFuture.runAsync(shop::ship);
            try (commit) {
                commit.await();
                assertEquals(List.of("17"), shop.done);
            } finally {
                shipping.join();
            }
        });
    }

    @TestFactory
    List<DynamicTest> evict() {
        ThrowingConsumer<Shop> billsOnce = shop -> {
            shop.placeOrder("17");
            shop.bill();
            assertEquals(List.of("17"), shop.done);
        };
        return twins(billsOnce, shop -> {
            try (var fault = broker.add(Rule.evict().group(shop.name))) {
                billsOnce.accept(shop);
            }
        });
    }

    @TestFactory
    List<DynamicTest> fence() {
        ThrowingConsumer<Shop> books = shop -> {
            shop.book("17");
            assertEquals(List.of("17"), stored(shop));
        };
        return twins(books, shop -> {
            try (var fault = broker.add(Rule.fence().topic(shop.name))) {
                books.accept(shop);
            }
        });
    }

    /** Runs both tests on both shops. */
    List<DynamicTest> twins(ThrowingConsumer<Shop> ordinary, ThrowingConsumer<Shop> withFault) {
        var servers = broker.bootstrapServers();
        return List.of(
            dynamicTest("the bug passes", () -> ordinary.accept(new Shop(servers, newName()))),
            dynamicTest("the fault finds it", () -> assertThrows(AssertionError.class, () -> withFault.accept(new Shop(servers, newName())))),
            dynamicTest("the twin passes", () -> ordinary.accept(new Shop.Corrected(servers, newName()))),
            dynamicTest("also with the fault", () -> withFault.accept(new Shop.Corrected(servers, newName()))));
    }

    static String newName() {
        return UUID.randomUUID().toString();
    }

    /** The committed values of the shop's topic. */
    static List<String> stored(Shop shop) throws InterruptedException {
        shop.placeOrder("end");
        try (var consumer = shop.consumer()) {
            return Stream.generate(() -> Shop.next(consumer)).takeWhile(value -> !value.equals("end")).toList();
        }
    }
}
