"""Apache Kafka's kafka-acls prints against our broker what it prints against Apache Kafka with StandardAuthorizer.

Each case runs a list of command lines on both and compares the output, regardless of the order of lines.
"""

import re
import time

from harness import schema, wire
from harness.broker import ApacheKafka
from harness.commands import Tool
from harness.context import Context
from harness.suite import IN_ORDER, Suite
from harness.waiting import assert_eventually

SUITE = Suite("acls", "kafka-acls 4.4.0", needs=IN_ORDER)
SUITES = [SUITE]
SETTINGS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin"}
# Apache Kafka 4 does not serve version 0.
VERSIONS = range(1, 4)
ANY, UNKNOWN = 1, 99
TOPIC, CLUSTER, LITERAL, READ, ALLOW = 2, 4, 3, 3, 3
# How long a broker may take to hear of ACLs: Apache Kafka answers as soon as its controller has them.
PATIENCE_S = 10
# kafka-acls for our broker and for Apache Kafka.
TOOLS: list[Tool] = []


def setup(context: Context) -> None:
    TOOLS.clear()
    context.on_close(lambda: [tool.close() for tool in TOOLS])
    for broker in (context.own_broker(SETTINGS), context.brokers.adopt(ApacheKafka(SETTINGS)).start()):
        TOOLS.append(Tool("org.apache.kafka.tools.AclCommand", broker.bootstrap))


SUITE.prepare = setup


def normal(text: str) -> list[str]:
    # The tool prints the operations of a resource type in the order of their addresses in its JVM.
    text = re.sub(r"(?<=operations \[).*(?=\])", lambda found: ", ".join(sorted(found.group().split(", "))), text)
    return sorted(" ".join(line.split()) for line in text.splitlines() if line.strip())


def same(context: Context, *lines: str) -> None:
    """Runs each command line on both brokers and compares. What lists ACLs is asked again until both have heard of them."""
    differing = []
    for line in lines:
        deadline = time.monotonic() + PATIENCE_S
        while True:
            (ours, our_code), (theirs, their_code) = (tool.run(line.split()) for tool in TOOLS)
            is_same = (normal(ours), our_code) == (normal(theirs), their_code)
            if is_same or line.startswith("--remove") or time.monotonic() > deadline:
                break
        context.note(f"$ {line}\n{ours}")
        if not is_same:
            differing.append(line)
            context.note(f"Apache Kafka (exit {their_code}, ours {our_code}):\n{theirs}")
    assert not differing, f"{len(differing)} of {len(lines)} outputs differ: {'; '.join(differing[:4])}"


@SUITE.case
def add_and_list(context: Context) -> None:
    """Every resource type, operations, hosts, denials; a second time the same; lists by resource, pattern and principal."""
    same(context, "--list",
         "--add --allow-principal User:alice --operation Read --operation Write --topic orders",
         "--add --allow-principal User:alice --operation Read --operation Write --topic orders",
         "--add --allow-principal User:bob --allow-host 10.0.0.1 --allow-host 10.0.0.2 --operation All --topic orders",
         "--add --deny-principal User:* --deny-host 10.0.0.3 --operation Describe --topic *",
         "--add --allow-principal User:carol --operation Read --group app- --resource-pattern-type prefixed",
         "--add --allow-principal User:carol --operation Read --topic ord --resource-pattern-type prefixed",
         "--add --allow-principal User:carol --operation Alter --cluster",
         "--add --allow-principal User:carol --operation Write --transactional-id tx",
         "--add --allow-principal User:carol --operation Describe --delegation-token abc",
         "--add --allow-principal User:carol --operation CreateTokens --user-principal User:alice",
         "--list", "--list --topic orders", "--list --topic *", "--list --cluster",
         *(f"--list --topic {name} --resource-pattern-type {kind}" for name in ("orders", "ord", "*", "x")
           for kind in ("any", "match", "literal", "prefixed")),
         "--list --principal User:carol", "--list --principal User:carol --topic orders --resource-pattern-type match")


@SUITE.case
def roles(context: Context) -> None:
    """The sets of ACLs for producers and consumers."""
    same(context, "--add --allow-principal User:p --producer --topic t",
         "--add --allow-principal User:p --producer --topic t --transactional-id tx --idempotent",
         "--add --allow-principal User:c --consumer --topic t --group g",
         "--add --allow-principal User:c --producer --consumer --topic t- --group * --resource-pattern-type prefixed",
         "--list", "--remove --force --allow-principal User:p --producer --topic t --idempotent --transactional-id tx",
         "--list --principal User:p", "--remove --force --allow-principal User:c --consumer --topic t --group g", "--list")


@SUITE.case
def remove(context: Context) -> None:
    """One ACL, all of a resource, all that match a name, and what is not there."""
    same(context, "--remove --force --allow-principal User:alice --operation Read --topic orders", "--list --topic orders",
         "--remove --force --allow-principal User:nobody --operation Read --topic orders",
         "--remove --force --topic orders", "--list --topic orders",
         "--remove --force --topic orders --resource-pattern-type match", "--list",
         "--remove --force --cluster", "--remove --force --group * --resource-pattern-type any", "--list")


@SUITE.case
def refused(context: Context) -> None:
    """Command lines that make no sense, and a principal without a type."""
    same(context, "--add --allow-principal alice --operation Read --topic t",
         "--add --allow-principal User:alice --operation Read --topic t --resource-pattern-type match",
         "--add --allow-principal User:alice --operation Create --group g", "--add --topic t", "--list --topic t")


def acl(**change: object) -> dict[str, object]:
    return {"resource_type": TOPIC, "resource_name": "raw", "pattern_type": LITERAL, "principal": "User:raw",
            "host": "*", "operation": READ, "permission_type": ALLOW, **change}


def selection(**change: object) -> dict[str, object]:
    return {"resource_type": TOPIC, "resource_name": None, "pattern_type": LITERAL, "principal": None, "host": None,
            "operation": ANY, "permission_type": ANY, **change}


def wait_for_acls(connection: wire.Connection, count: int) -> None:
    """Until the broker knows so many ACLs of the principal `User:raw`."""
    everything = selection(resource_type=ANY, pattern_type=ANY, principal="User:raw")
    assert_eventually(lambda: count == sum(
        len(resource["acls"]) for resource in connection.call(schema.DESCRIBE_ACLS, 3, everything)["resources"]), f"{count} ACLs")


def answers(connection: wire.Connection) -> list:
    """What a broker says to good and bad ACLs and filters in every version."""
    creations = [acl(), acl(), acl(resource_type=CLUSTER), acl(resource_name=""), acl(resource_type=UNKNOWN),
                 acl(operation=UNKNOWN), acl(permission_type=UNKNOWN), acl(principal="raw"), acl(principal=""),
                 acl(resource_type=CLUSTER, resource_name="kafka-cluster")]
    filters = [selection(), selection(), selection(resource_name="raw"), selection(resource_type=UNKNOWN),
               selection(operation=UNKNOWN), selection(resource_type=ANY, principal="User:raw"), selection(host="")]
    found = []
    for version in VERSIONS:
        created = connection.call(schema.CREATE_ACLS, version, {"creations": creations})["results"]
        found.append(created)
        # The first two are the same.
        wait_for_acls(connection, sum(result["error_code"] == 0 for result in created) - 1)
        for one in filters:
            described = connection.call(schema.DESCRIBE_ACLS, version, one)
            for resource in described["resources"]:
                resource["acls"].sort(key=str)
            described["resources"].sort(key=str)
            found.append(described)
        for deleted in connection.call(schema.DELETE_ACLS, version, {"filters": filters})["filter_results"]:
            deleted["matching_acls"].sort(key=str)
            found.append(deleted)
        wait_for_acls(connection, 0)
    return found


@SUITE.case
def raw_requests(context: Context) -> None:
    """Good and bad ACLs and filters in every version: the same errors with the same messages."""
    both = []
    for tool in TOOLS:
        with wire.Connection(tool.bootstrap) as connection:
            both.append(answers(connection))
    different = [(ours, theirs) for ours, theirs in zip(*both, strict=True) if ours != theirs]
    context.note("\n".join(f"ours: {ours}\nApache Kafka's: {theirs}" for ours, theirs in different))
    assert not different, f"{len(different)} answers differ, the first: ours {different[0][0]}, Apache Kafka's {different[0][1]}"
