import java.io.IOException;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ControllerRequestContext;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.image.TopicImage;

/** Stands in for Kafka's ControllerServer, and for its Controller. */
final class ControllerStandIn extends ServerStandIn {
    private final ControllerServer controller;

    ControllerStandIn(ControllerServer controller) {
        super(controller.sharedServer());
        this.controller = controller;
    }

    @Override
    public void startup() throws Exception {
        super.startup();
        controller.socketServerFirstBoundPortFuture().complete(boundPort(node.controllerListener()));
    }

    public Controller controller() {
        return StandIn.of(Controller.class, this);
    }

    public boolean isActive() throws IOException {
        return node.isRunning() && node.metric("kafka_controller_kafkacontroller_activecontrollercount") == 1;
    }

    public CompletableFuture<Void> waitForReadyBrokers(int count) throws IOException, InterruptedException {
        while (node.image().cluster().brokers().values().stream().filter(broker -> !broker.fenced()).count() < count) {
            Thread.sleep(20);
        }
        return CompletableFuture.completedFuture(null);
    }

    public CompletableFuture<Map<String, Uuid>> findAllTopicIds(ControllerRequestContext context) throws IOException, InterruptedException {
        return CompletableFuture.completedFuture(new HashMap<>(node.image().topics().topicNameToIdView()));
    }

    public CompletableFuture<Map<String, ResultOrError<Uuid>>> findTopicIds(ControllerRequestContext context, Collection<String> names)
        throws IOException, InterruptedException {
        Map<String, ResultOrError<Uuid>> ids = new HashMap<>();
        for (String name : names) {
            TopicImage topic = node.image().topics().getTopic(name);
            ids.put(name, topic == null ? ResultOrError.of(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)) : ResultOrError.of(topic.id()));
        }
        return CompletableFuture.completedFuture(ids);
    }
}
