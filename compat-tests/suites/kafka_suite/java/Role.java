import java.util.Locale;
import kafka.server.KafkaConfig;

/** A value of `process.roles`. */
enum Role {
    BROKER,
    CONTROLLER;

    boolean isOf(KafkaConfig config) {
        return config.getList("process.roles").contains(name().toLowerCase(Locale.ROOT));
    }
}
