"""A cluster changes its CA by dynamic configs while it runs."""

from pathlib import Path

from harness import certificates, kcat, schema, session, wire
from harness.broker import Started, free_port
from harness.cluster import Cluster
from harness.context import Context
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("certificate-renewal", "a controller of Apache Kafka 4.4.0")
SUITES = [SUITE]
PATIENCE_S = 120
BROKER, SET = 4, 0


def stores(keystore: Path, truststore: Path) -> dict[str, str]:
    return {"ssl.keystore.location": str(keystore), "ssl.truststore.location": str(truststore)}


def alter(node: int, broker: Started, settings: dict[str, str]) -> None:
    """Changes these keys for the connections to brokers and to controllers."""
    configs = [{"name": f"listener.name.{listener}.{key}", "config_operation": SET, "value": value}
               for listener in ("replication", "controller") for key, value in settings.items()]
    with wire.Connection(broker.bootstrap, PATIENCE_S) as connection:
        answer = connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 0, {
            "resources": [{"resource_type": BROKER, "resource_name": str(node), "configs": configs}], "validate_only": False})
    for result in answer["responses"]:
        session.ok("IncrementalAlterConfigs", result["error_code"], result["error_message"])


@SUITE.case
def new_authority(context: Context) -> None:
    """Brokers reach each other and a controller that knows only the new CA, also after a restart without the old files."""
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("starts brokers of its own, and deletes files that Apache Kafka needs")
    old, new = (certificates.Authority(context.temp(), name) for name in ("old", "new"))
    old_key, new_key = (authority.issue("node", certificates.EC, "serverAuth,clientAuth") for authority in (old, new))
    shared = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,REPLICATION:SSL,CONTROLLER:SSL", "ssl.client.auth": "required",
              "ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM", **stores(old_key, old.certificate),
              "default.replication.factor": "2", "min.insync.replicas": "2"}
    cluster = Cluster(context, 1, shared, kind="kafka")
    brokers = {node: cluster.broker(node, {
        **shared, "inter.broker.listener.name": "REPLICATION",
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},REPLICATION://127.0.0.1:{free_port()}"}).start() for node in (1, 2)}
    for node, broker in brokers.items():
        alter(node, broker, stores(new_key, new.certificate))
    wait_until(lambda: all("read the certificates again" in broker.log.read_text() for broker in brokers.values()),
               "the new certificates", PATIENCE_S)
    controller = cluster.controllers_of_kafka()[0]
    controller.kill()
    controller.settings |= stores(new_key, new.certificate)
    controller.start()

    def is_replicated(topic: str) -> bool:
        """Not at once: the topic needs both brokers, and the controller fences one that it has not heard of for a while."""
        try:
            kcat.kcat("-b", brokers[1].bootstrap, "-P", "-t", context.topic(topic), "-X", "acks=all", input=b"record\n")
        except RuntimeError as error:
            context.note(str(error))
            return False
        return True

    wait_until(lambda: is_replicated("running"), "a record on both brokers", PATIENCE_S)
    for file in (old_key, old.certificate):
        file.unlink()
    brokers[2].restart()
    wait_until(lambda: is_replicated("restarted"), "a record on both brokers after a restart", PATIENCE_S)
