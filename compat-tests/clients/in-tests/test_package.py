"""What the manual says about the Python package, beyond the examples."""

import json
from urllib.request import ProxyHandler, build_opener

import ottla
import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient


def write(broker, *values):
    errors = []
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "enable.idempotence": True, "batch.num.messages": 1})
    for value in values:
        producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and not any(errors)


def member(broker, protocol="classic"):
    settings = {"group.id": "g", "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, **settings})
    consumer.subscribe(["orders"])
    return consumer


def test_fresh_broker(kafka, fresh_kafka):
    assert fresh_kafka != kafka
    assert not AdminClient({"bootstrap.servers": fresh_kafka}).list_topics(timeout=60).topics


def test_cluster_with_settings():
    with ottla.Broker({"ottla.create.topics": "orders:1:3"}, nodes=3, schema_registry=True) as cluster:
        topics = AdminClient({"bootstrap.servers": cluster.bootstrap_servers}).list_topics(timeout=60).topics
        get = build_opener(ProxyHandler({})).open
        assert json.load(get(f"{cluster.schema_registry}/subjects")) == []
        assert b"orders" in get(str(cluster.status_page).replace("/?", "/topics?")).read()
    assert len(topics["orders"].partitions[0].replicas) == 3
    assert [node.id for node in cluster.nodes] == [1, 2, 3]


def test_wrong_setting():
    with pytest.raises(RuntimeError, match="exited with 78"):
        ottla.Broker({"num.partitions": "many"})


def test_faults_that_cannot_or_do_not_fire():
    with pytest.raises(ottla.FaultError, match="not fired: fence"), ottla.FaultyBroker() as broker:
        with pytest.raises(ottla.FaultError, match="Allowed: INVALID_RECORD"):
            broker.refuse(error="UNKNOWN_MEMBER_ID")
        with pytest.raises(ottla.FaultError, match="not fired: refuse on produce, topic other"), broker.refuse(topic="other"):
            write(broker, "a")
        broker.fence()


def test_no_batch_overtakes_a_refused_first_one(faulty_kafka):
    with faulty_kafka.refuse(error="NOT_ENOUGH_REPLICAS"):
        write(faulty_kafka, "a", "b", "c")
    consumer = member(faulty_kafka)
    with faulty_kafka.refuse(on="fetch") as fault:
        assert consumer.poll(60).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert fault.hits[0]["partitions"] == [{"topic": "orders", "partition": 0, "offset": 0}]
    assert [consumer.poll(60).value() for _ in range(3)] == [b"a", b"b", b"c"]
    consumer.close()


def test_closed_consumer_uses_up_no_fault(faulty_kafka):
    write(faulty_kafka, "a")
    settings = {"group.id": "closed", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 30_000}
    consumer = Consumer({"bootstrap.servers": faulty_kafka.bootstrap_servers, **settings})
    consumer.subscribe(["orders"])
    assert consumer.poll(60) and consumer.poll(0.2) is None
    consumer.close()
    with pytest.raises(ottla.FaultError, match="not fired"), faulty_kafka.refuse(on="fetch") as fault:
        write(faulty_kafka, "b")
        fault.wait(0.3)


def test_evicted_member_of_the_new_protocol_reads_again(faulty_kafka):
    write(faulty_kafka, "a")
    consumer = member(faulty_kafka, "consumer")
    with faulty_kafka.evict(group="g"), pytest.raises(KafkaException, match="UNKNOWN_MEMBER_ID"):
        consumer.commit(consumer.poll(60), asynchronous=False)
    assert consumer.poll(30).value() == b"a"
    consumer.close()
