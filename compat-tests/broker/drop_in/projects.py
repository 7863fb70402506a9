"""How public projects run one broker with Compose. Each entry restates what one project's file asks of the image: its
variables, commands, health check and volumes. Names and scripts are ours."""

from collections.abc import Sequence
from dataclasses import dataclass, field

DATA = "/var/lib/kafka/data"
ID = "MkU3OEVBNTcwNTJENDM2Qk"
BIN = "/opt/kafka/bin"


@dataclass
class Project:
    environment: dict[str, str]
    # The broker's host names; the first is that of its container.
    names: Sequence[str] = ("kafka",)
    command: Sequence[str] = ()
    check: str = ""
    volumes: Sequence[str] = ()
    files: dict[str, str] = field(default_factory=dict)
    # The command of a second container of the same image.
    second: Sequence[str] = ()
    bootstrap: str = "localhost:9092"
    login: Sequence[str] = ()
    # The topics that exist afterwards, with their numbers of partitions.
    topics: dict[str, int] = field(default_factory=dict)
    # Words of the message, if the project does not work.
    refusal: str = ""
    # Words that the broker prints, although it starts.
    warning: str = ""


def variables(prefix: str = "KAFKA_", **values: object) -> dict[str, str]:
    return {prefix + name.upper(): str(value) for name, value in values.items()}


def listeners(bound: str, advertised: str, prefix: str = "KAFKA_") -> dict[str, str]:
    """All without TLS and login. The first one is for other brokers."""
    names = [entry.split(":")[0].strip() for entry in (bound or advertised).split(",")]
    found = variables(prefix, advertised_listeners=advertised, inter_broker_listener_name=names[0],
                      listener_security_protocol_map=",".join(f"{name}:PLAINTEXT" for name in names))
    return found | (variables(prefix, listeners=bound) if bound else {})


def kraft(voter: str, prefix: str = "KAFKA_") -> dict[str, str]:
    return variables(prefix, node_id=voter.split("@")[0], process_roles="broker,controller", controller_quorum_voters=voter,
                     controller_listener_names="CONTROLLER")


def plain(user: str, password: str, mechanism: str = "PLAIN") -> tuple[str, ...]:
    settings = ("security.protocol=SASL_PLAINTEXT", f"sasl.mechanism={mechanism}", f"sasl.username={user}", f"sasl.password={password}")
    return tuple(word for setting in settings for word in ("-X", setting))


def create(tool: str, server: str, topic: str, partitions: int, more: str = "--if-not-exists") -> str:
    return f"{tool} --bootstrap-server {server} --create --topic {topic} --partitions {partitions} --replication-factor 1 {more}"


ALONE = variables(offsets_topic_replication_factor=1, transaction_state_log_replication_factor=1, transaction_state_log_min_isr=1,
                  group_initial_rebalance_delay_ms=0)
ZOOKEEPER = variables(broker_id=1, zookeeper_connect="zookeeper:2181", offsets_topic_replication_factor=1)
JMX = variables(jmx_port=9101, jmx_hostname="localhost",
                jmx_opts="-Dcom.sun.management.jmxremote.authenticate=false -Dcom.sun.management.jmxremote.ssl=false")
CFG = "KAFKA_CFG_"
INSIDE_AND_HOST = "PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092"
WITH_CONTROLLER = listeners("PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092", INSIDE_AND_HOST)
ONLY_INSIDE = listeners("PLAINTEXT://:9092,CONTROLLER://:9093", "PLAINTEXT://kafka:9092")
# Before Confluent's image 7.4, KRaft needed these edits of its scripts.
EDITS = """sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
sed -i 's/cub zk-ready/true/' /etc/confluent/docker/ensure
echo "kafka-storage format -g --cluster-id=$(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >>/etc/confluent/docker/ensure
"""
OWN_FILE = f"""process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=INTERNAL://:9092,CONTROLLER://:9093
advertised.listeners=INTERNAL://kafka:9092
inter.broker.listener.name=INTERNAL
log.dirs={DATA}
"""
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
ADMIN = "--bootstrap-server kafka:9092 --command-config /project/admin.properties"

CONFLUENT = {
    "jmx-and-a-list-of-topics": Project(
        {**ALONE, **JMX, **kraft("1@kafka:29093"), **WITH_CONTROLLER, "CLUSTER_ID": ID}, volumes=[DATA],
        check="kafka-topics --bootstrap-server localhost:9092 --list >/dev/null 2>&1"),
    "zookeeper-and-kraft-at-once": Project(
        {**ALONE, **ZOOKEEPER, **kraft("1@kafka:29093"), **WITH_CONTROLLER, **variables(confluent_balancer_topic_replication_factor=1)},
        check="kafka-broker-api-versions --bootstrap-server localhost:9092"),
    "topics-through-zookeeper": Project(
        {**ZOOKEEPER, **listeners("", "INTERNAL://kafka:29092,EXTERNAL://localhost:9092"), **variables(advertised_host_name="kafka")},
        second=("bash", "-c", "cub kafka-ready -b kafka:29092 1 100 && kafka-topics --create --zookeeper zookeeper:2181 --topic pages"),
        refusal="replace --zookeeper by --bootstrap-server"),
    "topics-with-retention": Project(
        {**ALONE, **ZOOKEEPER, **listeners("PLAINTEXT://0.0.0.0:29092,PLAINTEXT_HOST://0.0.0.0:9092", INSIDE_AND_HOST)}, volumes=[DATA],
        check="kafka-broker-api-versions --bootstrap-server localhost:9092", topics={"jobs.new": 4},
        second=("/bin/sh", "-c", create("kafka-topics", "kafka:29092", "jobs.new", 4, "--config retention.ms=3600000"))),
    "scripts-edited-once": Project(
        {**ALONE, **kraft("1@kafka:29093"), **WITH_CONTROLLER}, volumes=[DATA, "/etc/confluent/docker"], command=["/sbin/enter"],
        files={"/sbin/enter": f"#!/bin/bash\nif [ ! -f {DATA}/edited ]; then\n{EDITS}touch {DATA}/edited\nfi\n"
                              "exec /etc/confluent/docker/run\n"}),
    "scripts-edited-at-each-start": Project(
        {**ALONE, **kraft("1@kafka:29093"), **variables(log_dirs="/tmp/kraft-combined-logs"),
         **{name: value.replace(",", ", ") + "\n" for name, value in WITH_CONTROLLER.items()}},
        command=("bash", "-c", "/tmp/edit && /etc/confluent/docker/run"), files={"/tmp/edit": f"#!/bin/sh\n{EDITS}"}),
    "authorizer-of-zookeeper": Project(
        {**ALONE, **ZOOKEEPER, **WITH_CONTROLLER,
         **variables(authorizer_class_name="kafka.security.authorizer.AclAuthorizer", allow_everyone_if_no_acl_found="true")},
        volumes=[DATA], check="kafka-acls --bootstrap-server localhost:9092 --add --allow-principal User:ann --operation Read --topic t"),
    "one-of-three-brokers-with-zookeeper": Project(
        {**ZOOKEEPER, **variables(offsets_topic_replication_factor=3, advertised_listeners="PLAINTEXT://kafka1:9092")},
        refusal="KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9491,2@kafka2:9492,3@kafka3:9493"),
    "confluent-local-without-settings": Project({}, check="kafka-topics --bootstrap-server localhost:29092 --list"),
    "confluent-local-without-protocols": Project(
        variables(listeners="PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092"), check="ottla healthcheck"),
    "node-zero-and-a-uuid": Project(
        {**ALONE, **JMX, **WITH_CONTROLLER, "CLUSTER_ID": "3f1c2a9e-7b54-4d08-a6e1-5c9d0b7f2e41",
         **variables(broker_id=0, process_roles="broker,controller", controller_quorum_voters="0@kafka:29093",
                     controller_listener_names="CONTROLLER")},
        check="JMX_PORT=9998 kafka-topics --bootstrap-server kafka:29092 --list"),
    "cluster-id-in-a-file": Project(
        {**ALONE, **kraft("1@broker:39092"), **variables(max_message_bytes=5242880, log4j_loggers="kafka=WARN"),
         **listeners("BROKER://broker:29092,EXTERNAL://broker:9092,CONTROLLER://broker:39092",
                     "BROKER://broker:29092,EXTERNAL://broker:9092")},
        names=["broker"], bootstrap="broker:9092", volumes=[DATA], check="kafka-broker-api-versions --bootstrap-server broker:29092",
        command=("/bin/bash", "-c", f"""[ -f {DATA}/id ] || {{ /bin/kafka-storage random-uuid >{DATA}/id &&
            kafka-storage format --ignore-formatted -t $(cat {DATA}/id) -c /etc/kafka/kafka.properties; }}
            CLUSTER_ID=$(cat {DATA}/id) /etc/confluent/docker/run""")),
    "server-with-a-metrics-reporter": Project(
        {**ALONE, **ZOOKEEPER, **listeners("", INSIDE_AND_HOST),
         **variables(metric_reporters="io.confluent.metrics.reporter.ConfluentMetricsReporter")}, check="nc -z localhost 9092"),
    "second-container-waits-with-nc": Project(
        {**ZOOKEEPER, **listeners("INTERNAL://0.0.0.0:9093,EXTERNAL://0.0.0.0:9092", "INTERNAL://kafka:9093,EXTERNAL://localhost:9092")},
        volumes=[DATA, "/var/lib/kafka/log"], topics={"events": 1},
        second=("bash", "-c", "until nc -z kafka 9093; do sleep 1; done; " + create("kafka-topics", "kafka:9093", "events", 1, ""))),
    "cub": Project({**ALONE, **kraft("1@kafka:9093"), **ONLY_INSIDE, "CLUSTER_ID": ID}, check="cub kafka-ready -b localhost:9092 1 30"),
    "dev-tcp": Project(
        {**ZOOKEEPER, **variables(advertised_listeners="PLAINTEXT://kafka:9092", heap_opts="-Xmx256M")},
        check="bash -c 'echo >/dev/tcp/localhost/9092'"),
    "cluster-id-as-check": Project(
        {**ALONE, **kraft("1@kafka:9093"), **ONLY_INSIDE, "CLUSTER_ID": ID, **variables(log_dirs="/tmp/kraft-logs")},
        check=f"kafka-cluster cluster-id --bootstrap-server localhost:9092 | grep -x 'Cluster ID: {ID}'", topics={"prices": 1},
        second=("bash", "-c", create("kafka-topics", "kafka:9092", "prices", 1))),
}

APACHE = {
    "cluster-id-that-is-a-name": Project(
        {**ALONE, **kraft("1@localhost:9093"), **listeners("PLAINTEXT://:9092,CONTROLLER://:9093", "PLAINTEXT://localhost:9092"),
         "CLUSTER_ID": "shop-dev-cluster-01"}, check=f"{BIN}/kafka-topics.sh --bootstrap-server localhost:9092 --list"),
    "second-container-waits-with-api-versions": Project(
        {**ALONE, **kraft("1@kafka:9093"), **ONLY_INSIDE, "CLUSTER_ID": ID}, volumes=[DATA], topics={"rooms": 1},
        second=("/bin/sh", "-c", f"until {BIN}/kafka-broker-api-versions.sh --bootstrap-server kafka:9092; do sleep 2; done; "
                                 + create(f"{BIN}/kafka-topics.sh", "kafka:9092", "rooms", 1))),
    "scram-users": Project(
        {**kraft("0@kafka:9093"), **variables(
            listeners="PLAINTEXT://:9092,CONTROLLER://kafka:9093,EXTERNAL://0.0.0.0:19092", log_dirs=DATA,
            listener_security_protocol_map="CONTROLLER:PLAINTEXT,EXTERNAL:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
            advertised_listeners="PLAINTEXT://kafka:9092,EXTERNAL://127.0.0.1:19092", sasl_enabled_mechanisms="SCRAM-SHA-512",
            opts="-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf")},
        files={"/etc/kafka/secrets/jaas.conf": "KafkaServer { org.apache.kafka.common.security.scram.ScramLoginModule required; };"},
        volumes=[DATA], check=f"{BIN}/kafka-topics.sh --bootstrap-server localhost:9092 --list || exit 1",
        second=("/bin/sh", "-c", f"{BIN}/kafka-configs.sh --bootstrap-server kafka:9092 --alter --entity-type users --entity-name ann "
                                 "--add-config 'SCRAM-SHA-512=[password=secret]'"),
        bootstrap="127.0.0.1:19092", login=plain("ann", "secret", "SCRAM-SHA-512")),
    "tool-as-entrypoint": Project(
        {**ALONE, **kraft("1@kafka:9093"), **ONLY_INSIDE, "CLUSTER_ID": ID, **variables(log_dirs=DATA, auto_create_topics_enable="false")},
        volumes=[DATA], check=f"{BIN}/kafka-topics.sh --bootstrap-server kafka:9092 --list", topics={"rentals": 3},
        second=create(f"{BIN}/kafka-topics.sh", "kafka:9092", "rentals", 3, "--if-not-exists --config retention.ms=60000").split()),
    "own-file-with-logins-and-acls": Project(
        variables(cluster_id=ID, admin_password="admin-secret"), volumes=[DATA], topics={"orders": 3}, login=plain("shop", "shop-secret"),
        files={"/project/server.properties": OWN_FILE + f"""controller.quorum.voters=1@kafka:9093
listener.security.protocol.map=INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config={MODULE} user_admin="admin-secret";
listener.name.internal.plain.sasl.jaas.config={MODULE} user_admin="admin-secret" user_shop="shop-secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
""", "/project/admin.properties": "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\ndefault.api.timeout.ms=10000\n"
                                  f'sasl.jaas.config={MODULE} username="admin" password="admin-secret";\n'},
        command=("/bin/sh", "-ec", f'{BIN}/kafka-storage.sh format --ignore-formatted --cluster-id "$KAFKA_CLUSTER_ID" '
                                   f"--config /project/server.properties; exec {BIN}/kafka-server-start.sh /project/server.properties"),
        check=f"{BIN}/kafka-topics.sh {ADMIN} --list",
        second=("/bin/sh", "-ec", f"""{BIN}/kafka-topics.sh {ADMIN} --create --topic orders --partitions 3 --config min.insync.replicas=1
            {BIN}/kafka-acls.sh {ADMIN} --add --allow-principal User:shop --operation Write --operation Read --topic orders
            {BIN}/kafka-acls.sh {ADMIN} --add --allow-principal User:shop --operation IdempotentWrite --cluster""")),
    "topic-from-a-background-job": Project(
        {**ALONE, **kraft("1@localhost:9093"), **ONLY_INSIDE}, topics={"clicks": 1},
        command=("bash", "-c", f"(until {BIN}/kafka-broker-api-versions.sh --bootstrap-server localhost:9092; do sleep 1; done; "
                               f"{create(f'{BIN}/kafka-topics.sh', 'localhost:9092', 'clicks', 1)}) & exec /etc/kafka/docker/run"),
        check=f"{BIN}/kafka-topics.sh --bootstrap-server localhost:9092 --list | grep -q '^clicks$'"),
    "standalone-quorum": Project(
        {"CLUSTER_ID": ID}, volumes=[DATA],
        files={"/project/server.properties": OWN_FILE + "controller.quorum.bootstrap.servers=kafka:9093\n"
                                             "listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n"},
        command=("bash", "-ec", f"""grep -sqx "cluster.id=$CLUSTER_ID" {DATA}/meta.properties ||
            {BIN}/kafka-storage.sh format --standalone --cluster-id "$CLUSTER_ID" --config /project/server.properties
            exec {BIN}/kafka-server-start.sh /project/server.properties"""),
        check=f"{BIN}/kafka-metadata-quorum.sh --bootstrap-server kafka:9092 describe --status | "
              "grep -cE \"^(ClusterId: +$CLUSTER_ID|LeaderId: +1)$\" | grep -x 2"),
}

BITNAMI = {
    "both-prefixes": Project(
        {**kraft("1@kafka:9093", CFG), **listeners("PLAINTEXT://:9092,CONTROLLER://:9093", "PLAINTEXT://127.0.0.1:9092", CFG),
         **variables(enable_kraft="true", broker_id=1), "ALLOW_PLAINTEXT_LISTENER": "true"}),
    "bitnami-with-zookeeper": Project(
        {**variables(CFG, listeners="PLAINTEXT://:9092", advertised_listeners="PLAINTEXT://127.0.0.1:9092",
                     zookeeper_connect="zookeeper:2181"), **variables(broker_id=1), "ALLOW_PLAINTEXT_LISTENER": "yes"}),
    "second-container-waits-with-a-list": Project(
        {**kraft("1@kafka:9093", CFG), **variables(CFG, listeners="PLAINTEXT://:9092,CONTROLLER://:9093",
                                                   advertised_listeners="PLAINTEXT://kafka:9092", auto_create_topics_enable="false")},
        second=("/bin/bash", "-c", "until kafka-topics.sh --bootstrap-server kafka:9092 --list; do sleep 2; done; "
                                   + create("kafka-topics.sh", "kafka:9092", "telemetry", 12, "")), topics={"telemetry": 12}),
    "topics-from-an-array": Project(
        {**kraft("0@kafka:9093", CFG), **listeners("INSIDE://:29092,HOST://:9092,CONTROLLER://:9093",
                                                   "INSIDE://kafka:29092,HOST://localhost:9092", CFG)},
        check="kafka-broker-api-versions.sh --bootstrap-server kafka:29092", topics={"a.in": 2, "a.out": 2},
        second=("bash", "-c", 'IFS=, read -ra all <<<"a.in, a.out"; for one in "${all[@]}"; do '
                              + create("kafka-topics.sh", "kafka:29092", "$one", 2) + "; done")),
    "volume-of-bitnami": Project(
        {**kraft("1@kafka:9093", CFG), **variables(kraft_cluster_id=ID),
         **listeners("PLAINTEXT://:29092,CONTROLLER://:9093,EXTERNAL://:9092", "PLAINTEXT://kafka:29092,EXTERNAL://localhost:9092", CFG)},
        volumes=["/bitnami/kafka"], check="kafka-broker-api-versions.sh --bootstrap-server localhost:9092 || exit 1"),
}

WURSTMEISTER = {
    "host-name-localhost": Project(
        variables(version="0.10.1.0", create_topics="writes-0:3:1,writes-1:3:1", advertised_host_name="localhost", advertised_port=9092,
                  zookeeper_connect="zookeeper:2181"), topics={"writes-0": 3, "writes-1": 3}),
    "host-name-of-the-service": Project(
        variables(advertised_host_name="kafka", advertised_port=9092, zookeeper_connect="zookeeper:2181", create_topics="test:1:1"),
        check="kafka-broker-api-versions.sh --bootstrap-server localhost:9092 | grep '^kafka:9092 '", topics={"test": 1}),
    "numbers-after-the-policy": Project(
        variables(advertised_host_name="localhost", zookeeper_connect="zookeeper:2181", create_topics="in:3:1:delete:5000,out:2:1:delete:-1:7d"),
        topics={"in": 3, "out": 2}, warning="a number after the cleanup policy"),
    "a-topic-with-three-replicas": Project(
        variables(advertised_host_name="localhost", zookeeper_connect="zookeeper:2181", create_topics="copied:1:3,kept:2:1"),
        topics={"kept": 2}, warning="does not create the topic copied"),
    "listeners-without-hosts": Project(
        {**listeners("INSIDE://:9092,OUTSIDE://:9094", "INSIDE://:9092,OUTSIDE://:9094"),
         **variables(create_topics="input:2:1, output:2:1", zookeeper_connect="zookeeper:2181")},
        bootstrap="kafka:9094", topics={"input": 2, "output": 2}),
    "netstat-and-its-volume": Project(
        {**ZOOKEEPER, **variables(listeners="PLAINTEXT://0.0.0.0:9092", advertised_listeners="PLAINTEXT://kafka:9092")},
        volumes=["/kafka"], check="netstat -tln | grep 9092 || exit 1"),
}

REDPANDA = {
    "redpanda-with-two-listeners": Project(
        {}, command=("redpanda", "start", "--kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092", "--mode dev-container", "--smp", "1",
                     "--advertise-kafka-addr internal://kafka:9092,external://localhost:19092", "--pandaproxy-addr=0.0.0.0:8082",
                     "--schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081", "--set redpanda.default_topic_partitions=2"),
        check="rpk cluster health | grep -E 'Healthy:.+true' && curl -f kafka:8081/subjects && curl -f localhost:18081/subjects",
        second=("rpk", "topic", "create", "trades", "-c", "retention.ms=3600000", "-X", "brokers=kafka:9092"), topics={"trades": 2},
        volumes=["/var/lib/redpanda/data"], bootstrap="localhost:19092"),
    "redpanda-with-its-defaults": Project(
        {}, command=("redpanda start", "--overprovisioned", "--check=false", "--node-id 0"),
        check="curl -f localhost:9644/v1/status/ready && rpk cluster info | grep '^0 *localhost'"),
    "redpanda-with-repeated-flags": Project(
        {"REDPANDA_ADVERTISE_KAFKA_ADDRESS": "a://localhost:9092,b://kafka:19092"},
        command=("redpanda", "start", "--kafka-addr=a://0.0.0.0:9092", "--kafka-addr=b://0.0.0.0:19092", "--schema-registry-addr=127.0.0.1"),
        check="rpk cluster info --brokers localhost:19092 | grep kafka && nc -z 127.0.0.1 8081 && ! nc -z kafka 8081"),
    "redpanda-with-only-its-file": Project({}, files={"/etc/redpanda/redpanda.yaml": "redpanda: {enable_sasl: true}"}, refusal="redpanda.yaml"),
    "redpanda-with-only-variables": Project({"REDPANDA_SEEDS": "redpanda-0:33145"}, refusal="--seeds"),
    "redpanda-with-logins": Project({}, command=("redpanda", "start", "--set", "redpanda.enable_sasl=true"), refusal="--set enable_sasl"),
    "redpanda-with-seeds": Project({}, command=("redpanda", "start", "--seeds=redpanda-0:33145"), refusal="KAFKA_CONTROLLER_QUORUM_VOTERS"),
    "redpanda-with-numbered-nodes": Project(
        {}, command=("redpanda", "start", "--node-id=1", '--seeds "rp-1:33145"', "--advertise-rpc-addr=rp-2:33146"),
        refusal="KAFKA_NODE_ID: 1\nKAFKA_CONTROLLER_QUORUM_VOTERS: 0@rp-1:9491,1@rp-2:9492,2@rp-3:9493"),
}

OTHERS = {
    "kraft-variables": Project(
        variables("KRAFT_", container_host_name="kafka", create_topics="red,green", partitions_per_topic=3, auto_create_topics="false"),
        check="kafka-broker-api-versions --bootstrap-server kafka:9092 | grep '^kafka:9092 '", bootstrap="localhost:9093",
        topics={"red": 3, "green": 3}),
    "variables-without-a-prefix": Project({"ADVERTISED_HOST": "kafka"}, warning="call it KAFKA_ADVERTISED_HOST_NAME"),
}

PROJECTS = CONFLUENT | APACHE | BITNAMI | WURSTMEISTER | REDPANDA | OTHERS
