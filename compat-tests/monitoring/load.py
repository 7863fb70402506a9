"""A small load in which a broker does a bit of everything that dashboards show, also what goes wrong."""

import subprocess
import threading
import time
import uuid

from harness import schema, session, tools, wire
from harness.recording import Recorder
from harness.secured import PASSWORDS, Secured
from harness.transactional import Transactional

USER = "alice"
PAUSE_S = 0.1
# Some have a configuration because of which the broker rejects or changes what is written to them.
TOPICS: dict[str, dict[str, str]] = {
    "orders": {}, "payments": {}, "compacted": {"cleanup.policy": "compact"}, "small": {"max.message.bytes": "200"},
    "recompressed": {"compression.type": "gzip"}, "tiered": {"remote.storage.enable": "true", "local.retention.ms": "1"},
    "validated": {"confluent.value.schema.validation": "true"},
}
# A client that exceeds its quota, in bytes per second.
HEAVY_CLIENT, HEAVY_RATE = "heavy", 500.0
NO_SUCH_VERSION = 99


class Load:
    """Goes on until it is closed. `error` is what ended it before."""

    def __init__(self, bootstrap: str, site: Secured) -> None:
        self.bootstrap, self.site = bootstrap, site
        self.running = True
        self.written = 0
        self.error: Exception | None = None
        with wire.Connection(bootstrap) as connection:
            for topic, configs in TOPICS.items():
                session.create_topic(connection, topic, configs=configs)
            set_quotas(connection)
            delete_topic(connection)
            session.find_coordinator(connection, "behind")
        self.open_transaction()
        self.consumer = self.start_consumer()
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.thread.start()

    def close(self) -> None:
        self.running = False
        self.thread.join()
        self.consumer.kill()
        self.consumer.wait()

    def open_transaction(self) -> None:
        """One that is never committed, in a topic of its own."""
        recorder = Recorder(self.bootstrap, "open", int(time.time() * 1000))
        topic = recorder.create("transaction")
        producer = Transactional(recorder, "producer", end_version=3)
        producer.init("begin")
        producer.add("add", (topic, [0]))
        producer.write("write", topic, 7)

    def start_consumer(self) -> subprocess.Popen[bytes]:
        """A member of a group, over TLS."""
        settings = {"security.protocol": "SSL", "ssl.ca.location": self.site.authority.certificate, "auto.offset.reset": "earliest",
                    "auto.commit.interval.ms": "200"}
        return subprocess.Popen(
            [tools.program("kcat", "kcat"), "-b", self.site.address("SSL"), "-G", "shop", "orders", "payments",
             *(word for key, value in settings.items() for word in ("-X", f"{key}={value}"))],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def work(self) -> None:
        try:
            with wire.Connection(self.bootstrap) as connection:
                connection.call(schema.API_VERSIONS, 3, {"client_software_name": "test", "client_software_version": "1"})
                while self.running:
                    self.write_and_read(connection)
                    self.write_what_is_rejected(connection)
                    self.join_group(connection)
                    self.log_in()
                    self.be_refused()
                    time.sleep(PAUSE_S)
        except (AssertionError, OSError, wire.Closed, session.KafkaError) as error:
            self.error = error

    def write_and_read(self, connection: wire.Connection) -> None:
        """Three topics, and a group without members that reads half as much as is written. So does a reader of the tier."""
        for topic in ("orders", "payments", "recompressed"):
            session.ok(topic, session.produce(connection, topic, session.one_batch())["error_code"])
            session.fetch(connection, topic, 0)
            partition = {"partition_index": 0, "committed_offset": self.written // 2, "committed_leader_epoch": -1}
            connection.call(schema.OFFSET_COMMIT, 8, {"group_id": "behind", "generation_id_or_member_epoch": -1,
                                                      "topics": [{"name": topic, "partitions": [partition]}]})
        session.ok("tiered", session.produce(connection, "tiered", session.one_batch())["error_code"])
        session.fetch(connection, "tiered", self.written // 2)
        self.written += 1

    def write_what_is_rejected(self, connection: wire.Connection) -> None:
        for topic, records in (
            ("orders", session.one_batch(crc=1)), ("orders", session.one_batch(last_offset_delta=3)),
            ("orders", session.one_batch(magic=1)), ("compacted", session.one_batch()), ("small", session.one_batch(b"x" * 300)),
            ("validated", session.one_batch()),
        ):
            assert session.produce(connection, topic, records)["error_code"], f"{topic} takes what it should reject"
        assert session.fetch(connection, "orders", 1 << 40)["error_code"]

    def join_group(self, connection: wire.Connection) -> None:
        """A new member of a group of the consumer protocol joins and leaves."""
        member = {"group_id": "new", "member_id": str(uuid.uuid4()), "instance_id": None, "rack_id": None, "subscribed_topic_regex": None,
                  "server_assignor": None}
        for epoch, topics in ((0, ["orders"]), (-1, None)):
            answer = connection.call(schema.CONSUMER_GROUP_HEARTBEAT, 1, {
                **member, "member_epoch": epoch, "rebalance_timeout_ms": 1000, "subscribed_topic_names": topics,
                "topic_partitions": [] if topics else None})
            session.ok("ConsumerGroupHeartbeat", answer["error_code"], answer["error_message"])

    def log_in(self) -> None:
        """With the right password and with a wrong one."""
        with wire.Connection(self.site.address("SASL_PLAINTEXT")) as connection:
            session.log_in(connection, USER, PASSWORDS["PLAIN"])
        with wire.Connection(self.site.address("SASL_PLAINTEXT")) as connection:
            try:
                session.log_in(connection, USER, "wrong")
            except session.KafkaError:
                return
            raise AssertionError("a wrong password is taken")

    def be_refused(self) -> None:
        """A client that exceeds its quota, and one with a version that does not exist."""
        with wire.Connection(self.bootstrap) as connection:
            body = session.produce_body("orders", session.one_batch(b"x" * 1000))
            connection.send_frame(wire.request_bytes(schema.PRODUCE, 7, body, 1, HEAVY_CLIENT))
            connection.read_frame()
        with wire.Connection(self.bootstrap) as connection:
            connection.send(schema.FETCH, NO_SUCH_VERSION, b"")
            try:
                connection.read_frame()
            except wire.Closed:
                return
            raise AssertionError(f"Fetch has a version {NO_SUCH_VERSION}")


def delete_topic(connection: wire.Connection) -> None:
    """One with a record, for the broker's trash."""
    session.create_topic(connection, "deleted")
    session.ok("Produce", session.produce(connection, "deleted", session.one_batch())["error_code"])
    answer = connection.call(schema.DELETE_TOPICS, 3, {"topic_names": ["deleted"], "timeout_ms": 15000})
    session.ok("DeleteTopics", answer["responses"][0]["error_code"])


def set_quotas(connection: wire.Connection) -> None:
    """One that a client exceeds, and for all others some that none reaches."""
    def entry(client: str | None, **limits: float) -> dict[str, object]:
        return {"entity": [{"entity_type": "user", "entity_name": None}, {"entity_type": "client-id", "entity_name": client}],
                "ops": [{"key": key, "value": value, "remove": False} for key, value in limits.items()]}
    answer = connection.call(schema.ALTER_CLIENT_QUOTAS, 1, {"validate_only": False, "entries": [
        entry(HEAVY_CLIENT, producer_byte_rate=HEAVY_RATE),
        entry(None, producer_byte_rate=1e12, consumer_byte_rate=1e12, request_percentage=1e12)]})
    for one in answer["entries"]:
        session.ok("AlterClientQuotas", one["error_code"], one["error_message"])
