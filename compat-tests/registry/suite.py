"""The schema registry in real processes: kills, races, restores, logins, limits and the commands.

`crates/schema` tests the rules of the API, `avro` and `values` compare with the reference libraries, and `serializers` has
the stock clients.
"""

import base64
import json
import random
import shutil
import ssl
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor, wait
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness import certificates, schema, session, wire
from harness.broker import Ottla, free_port
from harness.cluster import launch
from harness.context import Context
from harness.heartbeats import MEMBER, join_share_group
from harness.registry import KEY, Registry, broker_with_registry, ottla, registry_settings, three_with_registry, url_of
from harness.secured import PASSWORDS, Secured
from harness.suite import Suite
from harness.voters import VOTERS, Voters
from harness.waiting import assert_eventually, retrying

SUITE = Suite("schema-registry", "raw HTTP, ottla")
LONG = Suite("schema-registry-races", "raw HTTP")
SUITES = [SUITE, LONG]
# The type of acknowledgement with which a member of a share group gives up a record.
REJECT = 3
UNAUTHORIZED, FORBIDDEN, NO_SCHEMA, INVALID, TOO_LARGE = 401, 40301, 40403, 42201, 42209
UNAVAILABLE = (50001, 50002)


def numbered(number: int) -> str:
    """A schema as the registry prints it."""
    return f'{{"type":"fixed","name":"F","size":{number}}}'


def order(*symbols: str) -> dict:
    return {"type": "record", "name": "Order", "fields": [
        {"name": "customer", "type": ["null", "string"]}, {"name": "state", "type": {"type": "enum", "name": "State", "symbols": symbols}}]}


def saved(context: Context, name: str, definition: dict) -> Path:
    (context.temp() / name).write_text(json.dumps(definition))
    return context.temp() / name


def race(context: Context, count: int, calm_s: float) -> None:
    """Six clients register on all nodes, and ask another node for each id at once. Two clients register each schema."""
    settings = {node: {**registry_settings(context), "offsets.topic.replication.factor": "3"} for node in VOTERS}
    cluster = Voters(context, settings, short_sessions=False).start()
    nodes = list(cluster.nodes.values())

    def client(index: int) -> dict[int, int]:
        connections, ids = [Registry(node) for node in nodes], {}

        def ask(first: int, *request) -> dict:
            for attempt in retrying(120, 0.02):
                try:
                    code, answer = connections[(first + attempt) % 3].call(*request)
                except OSError:
                    continue
                if code not in UNAVAILABLE:
                    assert not code, f"{request}: {answer}"
                    return answer
            raise AssertionError(f"no node answers {request}")
        for number in range(index // 2, count, 3):
            ids[number] = ask(index, "POST", f"/subjects/s{number}/versions", {"schema": numbered(number)})["id"]
            assert ask(index + 1, "GET", f"/schemas/ids/{ids[number]}")["schema"] == numbered(number)
        return ids
    with ThreadPoolExecutor(6) as pool:
        clients, kills = [pool.submit(client, index) for index in range(6)], 0
        while wait(clients, random.uniform(0, calm_s)).not_done:
            victims = nodes if kills % 7 == 6 else [nodes[kills % 3]]
            for step in (Ottla.kill, launch):
                for node in victims:
                    step(node)
            cluster.wait_until_whole()
            kills += 1
    given = {pair for one in clients for pair in one.result().items()}
    print(f"{count} schemas were registered during {kills} kills")
    assert kills and sorted(number for number, _ in given) == list(range(count)), "a schema has two ids"
    assert sorted(id_ for _, id_ in given) == list(range(1, count + 1)), "an id was given twice, or was lost"
    for node in nodes:
        assert {(int(one["subject"][1:]), one["id"]) for one in Registry(node).ok("GET", "/schemas")} == given
    cluster.check_no_panic()


SUITE.cases.append(("races-on-three-nodes-under-kills", lambda context: race(context, 300, 0.2)))
LONG.cases.append(("races-on-three-nodes-under-kills", lambda context: race(context, 10_000, 4)))


@SUITE.case
def no_id_returns_after_a_kill_or_a_restore(context: Context) -> None:
    broker, backups = broker_with_registry(context), context.temp() / "backups"
    backups.mkdir()
    files, ids = ["--override", f"log.dirs={broker.data}"], [Registry(broker).register("kept", numbered(0))]
    ottla(broker, "backup", backups, *files)
    [backup] = backups.glob("2*")
    for is_restored in (False, True, True):
        broker.kill()
        if is_restored:
            ottla(broker, "restore", backup, *files)
        registry = Registry(broker.start())
        assert registry.ok("GET", "/subjects") == ["kept"]
        for _ in range(2):
            ids.append(registry.register(f"s{len(ids)}", numbered(len(ids))))
    assert ids[:3] == [1, 2, 3] and ids == sorted(set(ids)), ids


@SUITE.case
def applications_that_start_together_after_a_restore_get_ids(context: Context) -> None:
    broker, backups = broker_with_registry(context), context.temp() / "together"
    backups.mkdir()
    files = ["--override", f"log.dirs={broker.data}"]
    Registry(broker).register("kept", numbered(0))
    ottla(broker, "backup", backups, *files)
    broker.kill()
    ottla(broker, "restore", backups, *files)
    Registry(broker.start()).ok("GET", "/subjects")
    with ThreadPoolExecutor(20) as pool:
        assert len(set(pool.map(lambda number: Registry(broker).register(f"s{number}", numbered(number)), range(1, 21)))) == 20


@SUITE.case
def no_id_returns_when_the_only_replica_loses_records(context: Context) -> None:
    broker = broker_with_registry(context)
    segment = broker.data / "_schemas-0" / f"{0:020}.log"
    for number, damage in enumerate([lambda: segment.write_bytes(segment.read_bytes().replace(b"fixed", b"mixed")),
                                     lambda: shutil.rmtree(segment.parent)], 1):
        assert Registry(broker).register(f"s{number}", numbered(number)) == number
        Registry(broker).ok("GET", "/subjects")
        broker.stop()
        damage()
        ottla(broker, "log", "repair", broker.data, "--yes")
        assert Registry(broker.start()).call("GET", f"/schemas/ids/{number}")[0] == NO_SCHEMA
    assert Registry(broker).register("last", numbered(3)) == 3 and "has lost schemas" in broker.log.read_text()


@SUITE.case
def the_topic_is_protected(context: Context) -> None:
    broker = broker_with_registry(context)
    assert Registry(broker).ok("GET", "/subjects") == []
    assert "only the schema registry" in ottla(broker, "produce", "_schemas", "-K", ":", stdin="first:v\n", code=1)
    Registry(broker).register("s", numbered(1))
    for line, words in {"topic delete _schemas": "holds the schemas", "topic alter _schemas --partitions 2": "holds the schemas",
                        "topic alter _schemas --config cleanup.policy=delete": "cleanup.policy=compact",
                        "produce _schemas -K :": "only the schema registry"}.items():
        assert words in ottla(broker, *line.split(), stdin="k:v\n", code=1), line
    ottla(broker, "topic", "alter", "_schemas", "--config", "segment.ms=60000")
    assert Registry(broker).register("t", numbered(2)) == 2


@SUITE.case
def the_topic_of_another_registry_opens_once_it_is_compacted(context: Context) -> None:
    address = registry_settings(context)[KEY]
    broker = broker_with_registry(context, {KEY: ""})
    key, value = {"subject": "old", "version": 3, "magic": 1, "keytype": "SCHEMA"}, {"subject": "old", "version": 3, "id": 41, "schema": '{"type": "int"}'}
    ottla(broker, "produce", "_schemas", "--json", "-z", "lz4", stdin=json.dumps([{"key": "junk", "value": "x"}, {"key": key, "value": value}]))
    broker.properties[KEY] = address
    registry = Registry(broker.restart())
    code, answer = registry.call("GET", "/subjects")
    assert code in UNAVAILABLE and "cleanup.policy=compact" in answer["message"], answer
    ottla(broker, "topic", "alter", "_schemas", "--config", "cleanup.policy=compact", "--yes")
    assert (registry.register("old", '"int"'), registry.register("old", '"long"')) == (41, 42)


@SUITE.case
def logins_and_acls_are_those_of_the_broker(context: Context) -> None:
    secured = Secured(context.temp(), ["alice"])
    broker = broker_with_registry(context, {
        **secured.properties(), "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"})
    tls = ssl.create_default_context(cafile=secured.authority.certificate)
    ottla(broker, "user", "add", "bob", stdin="se:cret\n")
    for user, operation in (("alice", "write"), ("bob", "read"), ("User:CN=carol", "read")):
        ottla(broker, "acl", "add", "--principal", user, "--operation", operation, "--topic", "orders")
    ottla(broker, "acl", "add", "--principal", "alice", "--operation", "write", "--topic", "wages")
    alice, bob = Registry(broker, f"alice:{PASSWORDS['PLAIN']}", tls), Registry(broker, "bob:se:cret", tls)
    assert (alice.register("orders-value", numbered(1)), alice.register("wages-key", numbered(2))) == (1, 2)
    assert bob.ok("GET", "/subjects") == ["orders-value"] and bob.ok("GET", "/schemas/ids/1")
    for who, method, path in [(bob, "GET", "/schemas/ids/2"), (bob, "POST", "/subjects/orders-value/versions"), (alice, "PUT", "/config"),
                              (alice, "DELETE", "/subjects/orders-value"), (alice, "PUT", "/config/orders-value")]:
        assert who.call(method, path)[0] == FORBIDDEN, path
    for login in ("", "alice:wrong", "bob:wrong", "ANONYMOUS:"):
        assert Registry(broker, login, tls).call("GET", "/subjects")[0] == UNAUTHORIZED, login
    assert "https://" in Registry(broker, "bob:se:cret").call("GET", "/subjects")[1]["message"]
    file = context.temp() / "client.properties"
    file.write_text(f"basic.auth.user.info=bob:se:cret\nschema.registry.ssl.ca.location={secured.authority.certificate}\n")
    assert "orders-value" in ottla(broker, "schema", "list", "-r", f"https://{broker.properties[KEY]}", "--command-config", file)
    ottla(broker, "user", "remove", "bob")
    assert bob.call("GET", "/subjects")[0] == UNAUTHORIZED
    warning = "clients of the schema registry need no authentication"
    assert warning not in broker.log.read_text()
    broker.properties["ottla.schema.registry.security.listener"] = "ssl"
    tls.load_cert_chain(secured.authority.issue("carol", certificates.EC, "clientAuth"))
    assert Registry(broker.restart(), tls=tls).ok("GET", "/subjects") == ["orders-value"]
    assert warning in broker.log.read_text()


@SUITE.case
def bad_requests_change_nothing(context: Context) -> None:
    broker = broker_with_registry(context, {"ottla.schema.registry.max.bytes": "100000"})
    registry, deep = Registry(broker), 50_000
    for kind, text, wanted in [
        ("AVRO", " " * (5 << 20), TOO_LARGE), ("AVRO", " " * (2 << 20), TOO_LARGE), ("AVRO", "[" * deep, INVALID),
        ("JSON", json.dumps({"title": "x" * 200_000}), TOO_LARGE), ("JSON", json.dumps({"$ref": f"file://{saved(context, 'there.json', {})}"}), INVALID),
        ("PROTOBUF", "message A {" * deep, INVALID), ("PROTOBUF", f"option (a) = {'{ a ' * deep}{'}' * deep};", INVALID),
    ]:
        assert registry.call("POST", "/subjects/s/versions", {"schemaType": kind, "schema": text})[0] == wanted, text[:40]
    for header, wanted in [({"Host": "rebound.example"}, FORBIDDEN), ({"Content-Type": "text/plain"}, 415)]:
        from_a_page = Registry(broker)
        from_a_page.headers.update(header)
        assert from_a_page.call("POST", "/subjects/s/versions", {"schema": '"int"'})[0] == wanted
    assert registry.register("s", '"int"') == 1 and broker.rss_bytes() < 300 << 20


@SUITE.case
def commands_and_the_page_show_records_as_json(context: Context) -> None:
    page = f"127.0.0.1:{free_port()}"
    broker = broker_with_registry(context, {"ottla.http.listener": page})
    assert "version 1" in ottla(broker, "schema", "register", "orders-value", saved(context, "v1.avsc", order("NEW", "PAID", "LOST")))
    lines = ['{"customer":"Müller","state":"NEW"}', '{"customer":null,"state":"PAID"}']
    ottla(broker, "produce", "orders", "--value-schema", "latest", stdin="\ufeff" + "\r\n\r\n".join(lines))
    assert "line 1" in ottla(broker, "produce", "orders", "--value-schema", "1", stdin='{"state":"OTHER"}', code=1)
    assert ottla(broker, "consume", "orders", "--decode").splitlines() == lines
    assert ottla(broker, "consume", "orders", "--decode", "--text", "paid").splitlines() == lines[1:]
    decoded = ottla(broker, "consume", "orders", "--decode", "--json")
    assert "--value-schema" in ottla(broker, "produce", "copy", "--json", stdin=decoded, code=1)
    ottla(broker, "produce", "copy", "--json", "--value-schema", "orders-value", stdin=decoded)
    assert ottla(broker, "consume", "copy") == ottla(broker, "consume", "orders")
    # The registry refuses both of these schemas, but no stored record has the symbol LOST.
    harmless, harmful = saved(context, "a.avsc", order("NEW", "PAID")), saved(context, "b.avsc", order("NEW", "LOST"))
    assert "LOST" in ottla(broker, "schema", "register", "orders-value", harmless, "--dry-run", code=1)
    assert "all 2 records" in ottla(broker, "schema", "check", "orders", harmless)
    assert "offset 1: at /state" in ottla(broker, "schema", "check", "orders", harmful, code=1)

    def shown(query: str) -> str:
        url = f"http://{page}/topics/orders/records?token={broker.page_token()}&{query}"
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as answer:
            return answer.read().decode()
    assert "PAID" in shown("text=paid") and "Müller" not in shown("text=paid")
    other = broker_with_registry(context)
    ottla(other, "schema", "import", url_of(broker))

    def restart() -> None:
        old_token = broker.page_token()
        broker.restart()
        assert_eventually(lambda: broker.page_token() != old_token, "the new token")

    for settings, is_decoded in [({KEY: ""}, False), ({"ottla.http.schema.registry.url": url_of(other)}, True)]:
        broker.properties.update(settings)
        restart()
        assert_eventually(lambda: "value schema 1" in shown(""), "the records")
        assert ("PAID" in shown("")) == is_decoded


@SUITE.case
def an_import_keeps_ids_and_refuses_conflicts(context: Context) -> None:
    old, new = broker_with_registry(context), broker_with_registry(context)
    source, target = Registry(old), Registry(new)
    for subject, size in (("base", 1), (":.test:other", 2), ("hidden", 3)):
        source.register(subject, numbered(size))
    source.register("a%2Fb", ["F"], references=[{"name": "F", "subject": "base", "version": 1}], metadata={"properties": {"owner": "x"}})
    erased = source.register("erased", numbered(4))
    for path in ("hidden", "erased", "erased?permanent=true"):
        source.ok("DELETE", f"/subjects/{path}")
    source.ok("PUT", "/config/base", {"compatibility": "FULL"})
    source.ok("PUT", "/config/hidden", {"alias": "base"})
    target.ok("PUT", "/config", {"compatibility": "FORWARD"})
    target.ok("PUT", "/mode/base", {"mode": "READWRITE"})
    assert "base has a mode of its own" in ottla(new, "schema", "import", url_of(old), code=1)
    target.ok("DELETE", "/mode/base")
    assert "copied 4 of 4" in ottla(new, "schema", "import", url_of(old))
    assert "copied 0 of 4" in ottla(new, "schema", "import", url_of(old))
    for path in ("/schemas?deleted=true&subjectPrefix=:*:", "/config/base", "/mode"):
        assert target.ok("GET", path) == source.ok("GET", path), path
    assert target.ok("GET", "/config") == {"compatibilityLevel": "FORWARD"}
    assert target.register("own", numbered(5)) == source.register("late", numbered(6)) == erased + 1
    assert "Nothing was changed" in ottla(new, "schema", "import", url_of(old), code=1)
    assert target.call("GET", f"/schemas/ids/{erased}")[0] == NO_SCHEMA
    for path in ("own", "own?permanent=true"):
        target.ok("DELETE", f"/subjects/{path}")
    assert "deleted permanently. Nothing was changed" in ottla(new, "schema", "import", url_of(old), code=1)
    assert target.ok("GET", "/mode") == {"mode": "READWRITE"}
    assert "copied 1 of 5" in ottla(new, "schema", "import", url_of(old), "--reuse-deleted-ids")


@SUITE.case
def commands_need_few_requests_and_one_connection(context: Context) -> None:
    """A proxy notes the port of each request. Later it lacks `/schemas`, and then it closes each connection without a word."""
    broker = broker_with_registry(context)
    registry, ports, habits = Registry(broker), [], set()
    for number in range(120):
        registry.register(f":.test:s{number}" if number % 2 else f"s{number}", numbered(number))

    class Proxy(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def version_string(self) -> str:
            return "other" if habits else "ottla"

        def log_message(self, *_: object) -> None:
            ports.append(self.client_address[1])

        def do_GET(self) -> None:
            is_missing = "old" in habits and self.path.startswith("/schemas")
            body = b"no such page" if is_missing else json.dumps(registry.ok("GET", self.path)).encode()
            self.send_response(404 if is_missing else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
            self.close_connection = "closes" in habits
    proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    context.on_close(proxy.shutdown)
    words = ["schema", "list", "--json", "-r", f"127.0.0.1:{proxy.server_port}"]
    listed = ottla(broker, *words)
    assert (len(listed.splitlines()), len(ports)) == (120, 1)
    registry.connection.request("GET", "/")
    with registry.connection.getresponse() as response:
        assert (response.read(), response.getheader("Server")) == (b"{}", "ottla")
    ports.clear()
    habits.add("old")
    assert ottla(broker, *words) == listed and len(ports) > 120 and len(set(ports)) == 1
    habits.add("closes")
    assert ottla(broker, *words) == listed


def with_id(schema_id: int) -> str:
    """A line for `ottla produce --json`."""
    return json.dumps({"valueBase64": base64.b64encode(b"\0" + schema_id.to_bytes(4) + b"any").decode()})


@SUITE.case
def a_topic_on_three_nodes_takes_only_its_own_schemas(context: Context) -> None:
    """Also those that another node has just registered. A producer that keeps failing becomes a problem."""
    nodes = three_with_registry(context)
    ottla(nodes[0], "topic", "create", "orders", "--partitions", 3, "--config", "confluent.value.schema.validation=true")
    for number in range(9):
        ottla(nodes[0], "produce", "orders", "--json", "-p", number // 3, stdin=with_id(Registry(nodes[number % 3]).register(
            "orders-value", {"type": "enum", "name": "E", "symbols": [f"s{it}" for it in range(number + 1)]})))
    ottla(nodes[0], "produce", "orders", "--json", stdin='{"key": "any", "value": null}')
    assert "has no schema id" in ottla(nodes[0], "produce", "orders", stdin="{}", code=1)
    foreign = Registry(nodes[0]).register("bills-value", numbered(1))
    reason = f"schema id {foreign}, which is not registered in the subject orders-value"

    def is_reported() -> bool:
        assert reason in ottla(nodes[0], "produce", "orders", "--json", "-p", 1, stdin=with_id(foreign), code=1)
        return reason in ottla(nodes[2], "cluster", "status", "--verbose")
    assert_eventually(is_reported, "the status names the id and the subject", 40, pause_s=1)
    assert len(ottla(nodes[1], "consume", "orders", "--json").splitlines()) == 10


def reject_first_records(node: Ottla, group: str, topic: str) -> None:
    """A member of a share group rejects the first record in those of three partitions that the node leads."""
    with wire.Connection(node.bootstrap) as connection:
        topic_id = connection.call(schema.METADATA, 12, {"topics": [{"name": topic}]})["topics"][0]["topic_id"]
        member = {"group_id": group, "member_id": MEMBER}
        fetched = connection.call(schema.SHARE_FETCH, 1, {
            **member, "share_session_epoch": 0, "max_wait_ms": 500, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 10, "batch_size": 10,
            "topics": [{"topic_id": topic_id, "partitions": [{"partition_index": index} for index in range(3)]}]})
        rejected = [{"partition_index": one["partition_index"],
                     "acknowledgement_batches": [{"first_offset": 0, "last_offset": 0, "acknowledge_types": [REJECT]}]}
                    for of_topic in fetched["responses"] for one in of_topic["partitions"] if one["acquired_records"]]
        connection.call(schema.SHARE_ACKNOWLEDGE, 1, {
            **member, "share_session_epoch": -1, "topics": [{"topic_id": topic_id, "partitions": rejected}]})


@SUITE.case
def dead_letters_are_exempt_from_validation_on_every_node(context: Context) -> None:
    """Two of the three partitions have another leader than the dead-letter topic. Clients are still validated."""
    nodes = three_with_registry(context)
    ottla(nodes[0], "topic", "create", "jobs", "--partitions", 3)
    ottla(nodes[0], "topic", "create", "dlq.jobs", "--partitions", 1, "--config", "errors.deadletterqueue.group.enable=true",
          "--config", "confluent.value.schema.validation=true")
    ottla(nodes[0], "group", "config", "workers", "--set", "errors.deadletterqueue.topic.name=dlq.jobs",
          "--set", "errors.deadletterqueue.copy.record.enable=true", "--set", "share.auto.offset.reset=earliest")
    for index in range(3):
        ottla(nodes[0], "produce", "jobs", "-p", index, stdin=f"job {index}")
    with wire.Connection(nodes[0].bootstrap) as connection:
        session.find_coordinator(connection, "workers")
        port = connection.call(schema.FIND_COORDINATOR, 2, {"key": "workers", "key_type": 0})["port"]
    with wire.Connection(f"127.0.0.1:{port}") as connection:
        session.find_coordinator(connection, "workers")
        join_share_group(connection, "workers", "jobs")

    def are_written() -> bool:
        for node in nodes:
            reject_first_records(node, "workers", "jobs")
        return sorted(ottla(nodes[0], "consume", "dlq.jobs").splitlines()) == ["job 0", "job 1", "job 2"]
    assert_eventually(are_written, "a dead letter for each partition", 90, pause_s=0.5)
    assert "has no schema id" in ottla(nodes[0], "produce", "dlq.jobs", stdin="job 3", code=1)


@SUITE.case
def a_check_of_schemas_needs_a_registry_and_spares_a_restore(context: Context) -> None:
    """The backup has a record from before the check."""
    check = "confluent.value.schema.validation=true"
    broker, backups = broker_with_registry(context), context.temp() / "checked"
    backups.mkdir()
    ottla(broker, "produce", "orders", stdin="plain")
    ottla(broker, "topic", "alter", "orders", "--config", check)
    ottla(broker, "backup", backups, "--override", f"log.dirs={broker.data}")
    ottla(broker, "topic", "delete", "orders")
    ottla(broker, "restore", backups, "--topic", "orders")
    assert ottla(broker, "consume", "orders") == "plain\n"
    assert "has no schema id" in ottla(broker, "produce", "orders", stdin="plain", code=1)

    without = broker_with_registry(context, {KEY: ""})
    assert KEY in ottla(without, "topic", "create", "orders", "--config", check, code=1)
