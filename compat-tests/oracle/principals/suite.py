"""The scripts of the oracle as users with different ACLs: what they are given, told and refused is what Apache Kafka does.

What a script needs besides its questions, topics and ids, comes through a listener where everybody is a super user.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness import schema, session, wire
from harness.broker import ApacheKafka, Started, free_port
from harness.context import Context
from harness.suite import Suite
from harness.waiting import wait_until
from oracle.comparison import HERE as ORACLE
from oracle.comparison import SETTINGS, Comparison, Script, differences_allowed, judge, load_scripts

HERE = Path(__file__).resolve().parent
PASSWORD = "secret"
SECURED = {
    **SETTINGS,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin", "sasl.enabled.mechanisms": "PLAIN",
}
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
LITERAL, PREFIXED = 3, 4
ALL, READ, WRITE, DESCRIBE, DESCRIBE_CONFIGS = 2, 3, 4, 8, 10
DENY, ALLOW = 2, 3


@dataclass(frozen=True)
class Acl:
    """An ACL of a user. `{prefix}` in the name is what all names of a run begin with; that of the script follows."""

    resource_type: int
    resource_name: str
    pattern_type: int
    operation: int
    permission_type: int = ALLOW


USERS = {
    # A super user, who needs none.
    "admin": [],
    # Everything about what is its own, and a little of the rest.
    "owner": [*(Acl(kind, "{prefix}", PREFIXED, ALL) for kind in (TOPIC, GROUP, TRANSACTIONAL_ID)),
              Acl(TOPIC, "__consumer_offsets", LITERAL, DESCRIBE), Acl(CLUSTER, "kafka-cluster", LITERAL, DESCRIBE)],
    # Everything but a part of each kind.
    "halved": [*(Acl(kind, "*", LITERAL, ALL) for kind in (TOPIC, GROUP, TRANSACTIONAL_ID)),
               Acl(CLUSTER, "kafka-cluster", LITERAL, ALL),
               Acl(TOPIC, "{prefix}-produce", PREFIXED, WRITE, DENY), Acl(TOPIC, "{prefix}-metadata-known", LITERAL, DESCRIBE, DENY),
               Acl(GROUP, "{prefix}-offsets", PREFIXED, READ, DENY), Acl(TRANSACTIONAL_ID, "{prefix}-transactions-version-1", PREFIXED, WRITE, DENY),
               Acl(CLUSTER, "kafka-cluster", LITERAL, DESCRIBE_CONFIGS, DENY)],
    "guest": [],
}
# Scripts that would wait in vain for a change that these users may not make.
WITHOUT = {"owner": {"transactions_without_verification"}, "guest": {"transactions_without_verification", "list_config_resources"}}


def with_login(properties: dict[str, str]) -> tuple[dict[str, str], str]:
    """The properties of a broker with a listener for users, and its address."""
    plain, secured = (f"127.0.0.1:{free_port()}" for _ in range(2))
    users = " ".join(f'user_{name}="{PASSWORD}"' for name in USERS)
    return {**properties, "listeners": f"PLAINTEXT://{plain},SASL_PLAINTEXT://{secured}",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {users};"}, secured


def grant(broker: Started, user: str, prefix: str) -> None:
    """Gives the user its ACLs, and waits until the broker knows them."""
    creations = [{**vars(acl), "resource_name": acl.resource_name.format(prefix=prefix), "principal": f"User:{user}", "host": "*"}
                 for acl in USERS[user]]
    everything = {"resource_type": 1, "pattern_type": 1, "operation": 1, "permission_type": 1}
    with wire.Connection(broker.bootstrap, timeout=60) as connection:
        for result in connection.call(schema.CREATE_ACLS, 3, {"creations": creations})["results"]:
            session.ok("CreateAcls", result["error_code"], result["error_message"])
        wait_until(lambda: sum(len(resource["acls"]) for resource in connection.call(
            schema.DESCRIBE_ACLS, 3, everything)["resources"]) == len(creations), "ACLs")


def made(user: str) -> Suite:
    suite = Suite(f"oracle-{user}", "Apache Kafka 4.4.0")
    state: dict[str, Comparison] = {}

    def prepare(context: Context) -> None:
        brokers = []
        for start in (context.own_broker, lambda properties: context.brokers.adopt(ApacheKafka(properties)).start()):
            properties, secured = with_login(SECURED)
            broker = start(properties)
            broker.secured = secured
            grant(broker, user, context.prefix)
            brokers.append(broker)
        ours, oracle = brokers
        state["comparison"] = Comparison(ours, oracle, differences_allowed(ORACLE / "allowed.toml", HERE / "allowed.toml"))

    def asked(script: Script) -> Callable[[Context], None]:
        def case(context: Context) -> None:
            # What one script may not delete is not in the way of the next.
            prefix = f"{context.prefix}-{script.__name__.replace('_', '-')}"
            comparison = state["comparison"]
            found = comparison.play(script, prefix, (user, PASSWORD))
            if script.__name__ == "acls":
                # It deletes all that there are, if the user may.
                for broker in (comparison.ours, comparison.oracle):
                    grant(broker, user, context.prefix)
            judge(found, context)
        return case
    suite.prepare = prepare
    suite.cases = [(script.__name__.replace("_", "-"), asked(script)) for script in load_scripts()
                   if script.__name__ not in WITHOUT.get(user, ())]
    return suite


SUITES = [made(user) for user in USERS]
