"""The cases of the suite `mirror` with logins and ACLs."""

import json

from harness import schema, session, tokens, wire
from harness.context import Context
from harness.secured import MECHANISMS, PASSWORDS, Secured, quoted

from .side import PATIENCE_S, SOURCE_CONFIG, TOPIC_RESOURCE, Side, eventually, node_for, numbered, one_node, replace, source_named

PACKAGE = "org.apache.kafka.common.security"
# The listener PLAINTEXT is the administrator's.
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
SCRAM = "SCRAM-SHA-512"
SET, DELETE = 0, 1


def allow(side: Side, user: str, operations: str, *resource: str) -> None:
    side.ottla("acl", "add", "--principal", user, "--operation", operations, *resource)


def logins(context: Context) -> None:
    """TLS with SCRAM, PLAIN and OAUTHBEARER, for users with no more permissions than the manual names. After a refused login, a new
    password or token takes effect without a restart. No secret is in the data directory, the log or the configs."""
    site, provider = Secured(context.temp(), ["plain"]), tokens.Provider(context.temp(), "trusted")
    bearer = "listener.name.sasl_ssl.oauthbearer.sasl"
    source = one_node(context, {
        **site.properties(), **AUTHORIZER, "listener.name.sasl_ssl.sasl.enabled.mechanisms": ",".join([*MECHANISMS, "OAUTHBEARER"]),
        "sasl.oauthbearer.jwks.endpoint.url": provider.jwks.as_uri(), "sasl.oauthbearer.expected.audience": tokens.AUDIENCE,
        "sasl.oauthbearer.allow.unverified.issuer": "true",
        f"{bearer}.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        f"{bearer}.jaas.config": f"{PACKAGE}.oauthbearer.OAuthBearerLoginModule required;"})
    source.ottla("user", "add", "scram", text=f"{PASSWORDS[SCRAM]}\n")
    # Each is the name of a source, its user, and the only topic and group which that user sees.
    names = ("scram", "plain", "bearer")
    for name in names:
        source.create(name)
        source.write(name, numbered(name, 3))
        source.commit(name, name, 2)
        allow(source, name, "read,describe-configs", "--topic", name)
        allow(source, name, "describe", "--group", name)

    def login(name: str, mechanism: str, line: str) -> dict[str, str]:
        return source_named(context, name, site.address("SASL_SSL"), "security.protocol=SASL_SSL", "ssl.truststore.type=PEM",
                            f"ssl.truststore.location={site.authority.certificate}", f"sasl.mechanism={mechanism}", line)

    def with_password(name: str, mechanism: str, password: str) -> dict[str, str]:
        line = f'sasl.jaas.config={PACKAGE}.{name}.{name.title()}LoginModule required username="{name}" password={quoted(password)};'
        return login(name, mechanism, line.replace("\\", "\\\\"))
    token_file, new_password = context.temp() / "token", "the-next-secret"
    first, expired, renewed = (provider.token("bearer", seconds) for seconds in (3600, -3600, 7200))
    replace(token_file, f"{first}\n")
    mirror = one_node(context, with_password("scram", SCRAM, PASSWORDS[SCRAM]) | with_password("plain", "PLAIN", PASSWORDS["PLAIN"])
                      | login("bearer", "OAUTHBEARER", f"sasl.oauthbearer.token.endpoint.url={token_file.as_uri()}"))
    shown = "".join(mirror.ottla("mirror", command, name, "--without-acls") for name in names for command in ("plan", "start"))
    mirror.catches_up(source, *names)
    eventually(lambda: [mirror.committed(name, name)[0] for name in names], [2, 2, 2], "the offsets of the groups")

    source.ottla("user", "add", "scram", text=f"{new_password}\n")
    replace(token_file, expired)
    source.broker.restart()
    for name in names:
        source.write(name, ["after the restart"])
    mirror.catches_up(source, "plain")
    shown += str(mirror.wait_for_state("waiting", "scram", "bearer"))
    assert mirror.offset("scram") == mirror.offset("bearer") == 3
    with_password("scram", SCRAM, new_password)
    replace(token_file, renewed)
    mirror.equals(source, *names)
    source.commit("scram", "scram", 4)
    eventually(lambda: mirror.committed("scram", "scram")[0], 4, "the offset after the change of the password")
    assert "may hide groups" in mirror.refused("mirror", "promote", "bearer")
    allow(source, "bearer", "describe", "--group", "*")
    assert "may hide topics" in mirror.refused("mirror", "promote", "bearer")
    shown += mirror.ottla("mirror", "promote", "bearer", "--ignore-hidden") + str([mirror.configs(name) for name in names])
    assert set(mirror.status()) == {"scram", "plain"}

    mirror.broker.stop()
    # The end of the password for PLAIN is the same however it is quoted.
    secrets = [PASSWORDS[SCRAM], PASSWORDS["PLAIN"][-8:], new_password, *(token.rpartition(".")[2] for token in (first, expired, renewed))]
    assert not [secret for secret in secrets if secret in shown], shown
    for file in filter(lambda path: path.is_file(), mirror.broker.directory.rglob("*")):
        content = file.read_bytes()
        assert not [secret for secret in secrets if secret.encode() in content], f"a secret is in {file}"


def only_who_may_alter_the_cluster_mirrors(context: Context) -> None:
    """All permissions on topics are not enough to set or remove `ottla.mirror.source`, by any request."""
    source, site = one_node(context), Secured(context.temp(), ["owner"])
    for topic in ("copied", "local", "new"):
        source.create(topic)
    mirror = node_for(context, source, site.properties() | AUTHORIZER)
    mirror.create("local")
    mirror.ottla("mirror", "start", "old", "copied")
    allow(mirror, "owner", "all", "--topic", "*")
    allow(mirror, "owner", "create,describe,describe-configs", "--cluster")
    with wire.Connection(site.address("SASL_PLAINTEXT"), PATIENCE_S) as connection:
        session.log_in(connection, "owner", PASSWORDS["PLAIN"])

        def alter(api: schema.Api, topic: str, operation: int, name: str = SOURCE_CONFIG, value: str | None = "old") -> int:
            return connection.call(api, 1, {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": topic, "configs": [
                {"name": name, "config_operation": operation, "value": value}]}]})["responses"][0]["error_code"]
        incremental = schema.INCREMENTAL_ALTER_CONFIGS
        eventually(lambda: alter(incremental, "copied", SET, "segment.ms", "3600000"), 0, "the change of another config")
        codes = {
            "create": connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 60000, "topics": [{
                "name": "new", "num_partitions": 1, "replication_factor": 1,
                "configs": [{"name": SOURCE_CONFIG, "value": "old"}]}]})["topics"][0]["error_code"],
            "set": alter(incremental, "local", SET),
            "set by AlterConfigs": alter(schema.ALTER_CONFIGS, "local", SET),
            "set to nothing": alter(incremental, "copied", SET, value=""),
            "remove": alter(incremental, "copied", DELETE, value=None),
            "remove the origin": alter(incremental, "copied", DELETE, "ottla.mirror.origin", None),
        }
        assert all(codes.values()), codes
        assert mirror.topics() == {"copied", "local"} and set(mirror.status()) == {"copied"}
    allow(mirror, "owner", "alter", "--cluster")
    file = context.temp() / "owner.properties"
    file.write_text(f"security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=owner\nsasl.password={PASSWORDS['PLAIN']}\n")
    owner = Side(context, mirror.broker)
    owner.bootstrap = site.address("SASL_PLAINTEXT")
    owner.ottla("mirror", "start", "old", "new", "--command-config", str(file))
    mirror.wait_for_state("copying", "new")


def acls(context: Context) -> None:
    """Only `start --acls` copies them, and leaves out those of the cluster."""
    def listed(side: Side) -> list[dict[str, str]]:
        return [json.loads(line) for line in sorted(side.ottla("acl", "list", "--json").splitlines())]
    source = one_node(context, AUTHORIZER)
    source.create("orders")
    allow(source, "alice", "read,write", "--topic", "ord", "--prefix")
    allow(source, "alice", "read", "--group", "billing")
    allow(source, "bob", "write", "--transactional-id", "shop")
    allow(source, "bob", "read", "--topic", "orders", "--deny", "--host", "127.0.0.1")
    expected = listed(source)
    allow(source, "operator", "alter", "--cluster")
    mirror = node_for(context, source, AUTHORIZER)
    plan = mirror.ottla("mirror", "plan", "old", "--acls")
    assert "alice" in plan and "bob" in plan, plan
    assert "--without-acls" in mirror.refused("mirror", "start", "old") and not mirror.topics()
    mirror.ottla("mirror", "start", "old", "--without-acls")
    assert not listed(mirror)
    mirror.ottla("mirror", "start", "old", "--acls")
    eventually(lambda: listed(mirror), expected, "the ACLs")
