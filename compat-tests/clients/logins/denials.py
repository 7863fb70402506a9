"""A denial for a group holds, however a client logs in and however its provider delivers the groups."""

import base64
import contextlib
import hashlib
import hmac
import ssl
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from functools import partial

from harness import certificates, schema, session, wire
from harness.apart import Apart
from harness.broker import Ottla, free_port
from harness.context import Context
from harness.release import last_release
from harness.tokens import unsigned
from harness.voters import Voters
from harness.waiting import assert_eventually

from . import strimzi
from .group_acls import CLAIM, LISTENER, TOPIC_AUTHORIZATION_FAILED, Site, add_acls, has_acls_everywhere
from .identity_provider import ISSUER, SECRET, Claims
from .kdc import HOME, Initiator, Kdc
from .nodes import AUTHORIZER, REFUSED, Refused, address, open_url, ottla, problems, send, shaken, three_nodes, with_password, with_token

SUITE = Apart("group-denials", "three nodes")
Login = contextlib.AbstractContextManager[wire.Connection]
ALLOWED, DENIED = "allowed", "denied"
POLICY, REQUIRED = "ottla.authorizer.unknown.groups", f"{CLAIM}.required"
NOT_LEADER = 6
PASSWORD = "bob-secret"


def close_payroll(voters: Voters, *groups: str) -> None:
    """Everybody may use all topics, but these groups may not use those that begin with payroll."""
    first = voters.nodes[1]
    assert_eventually(lambda: "groups_not_in_force" not in problems(first), "groups in force")
    ottla(first, "topic", "create", "open", "payroll", "--partitions", "3")
    for name in ("open", "payroll"):
        ottla(first, "produce", name, text="content")
    ottla(first, "acl", "add", "--principal", "User:*", "--operation", "all", "--topic", "*")
    for group in groups:
        ottla(first, "acl", "add", "--principal", f"Group:{group}", "--deny", "--operation", "all", "--topic", "payroll", "--prefix")
    assert_eventually(lambda: all(groups[-1] in ottla(node, "acl", "list").stdout for node in voters.nodes.values()), "the ACLs")


def may_read(connection: wire.Connection, topic: str) -> bool:
    code = session.fetch(connection, topic, 0, max_wait_ms=0)["error_code"]
    assert code in (0, NOT_LEADER, TOPIC_AUTHORIZATION_FAILED), code
    return bool(code != TOPIC_AUTHORIZATION_FAILED)


def payroll_for(login: Login) -> str:
    """`ALLOWED`, `DENIED` or `REFUSED`. A client that gets in can always read the other topic."""
    try:
        with login as connection:
            assert may_read(connection, "open")
            return ALLOWED if may_read(connection, "payroll") else DENIED
    except Refused:
        return REFUSED


@contextlib.contextmanager
def with_scram(at: str, user: str, password: str, bits: int = 256, extension: str = "") -> Iterator[wire.Connection]:
    name, first = f"sha{bits}", f"n={user},r={uuid.uuid4().hex}{extension}"
    with shaken(at, f"SCRAM-SHA-{bits}") as connection:
        challenge = send(connection, f"n,,{first}".encode()).decode()
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(name, password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        key, last = hmac.digest(salted, b"Client Key", name), f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.new(name, key).digest(), f"{first},{challenge},{last}".encode(), name)
        send(connection, f"{last},p=".encode() + base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))))
        yield connection


@contextlib.contextmanager
def with_tls(at: str, tls: ssl.SSLContext) -> Iterator[wire.Connection]:
    with wire.Connection(at, 60) as connection:
        connection.socket = tls.wrap_socket(connection.socket, server_hostname="localhost")
        yield connection


def serve_http(node: Ottla) -> None:
    node.properties |= {"ottla.schema.registry.listener": f"127.0.0.1:{free_port()}", "ottla.schema.registry.security.listener": LISTENER,
                        "ottla.http.console.enable": "true"}


def over_http(node: Ottla, authorization: str) -> list[str]:
    """As `payroll_for`, in the schema registry and in the console."""
    def may_use(url: str, body: bytes | None, wanted: str) -> bool:
        try:
            return wanted in open_url(urllib.request.Request(url, body, {"Authorization": authorization, "Content-Type": "application/json"}))
        except urllib.error.HTTPError:
            return False

    registry = f"http://{node.properties['ottla.schema.registry.listener']}/subjects/%s-value/versions"
    console = f"http://{node.properties['ottla.http.listener']}/console/download?topic=%s"
    return [[REFUSED, DENIED, ALLOWED][sum(may_use(url % topic, body, wanted) for topic in ("open", "payroll"))]
            for url, body, wanted in ((registry, b'{"schema": "\\"string\\""}', '"id"'), (console, None, "content"))]


def basic(user: str, password: str) -> str:
    return f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


def succeeds(node: Ottla, *words: str) -> bool:
    return ottla(node, *words, check=False).returncode == 0


def token_of_bob(site: Site, claims: Claims) -> str:
    return site.provider.issue(site.provider.claims("bob") | claims)


@SUITE.case
def each_login_without_groups_is_denied(context: Context) -> None:
    """The first node has the default, and the last one exempts such clients."""
    site, kdc, authority = Site(context), Kdc(context), certificates.Authority(context.temp(), "ca")
    service, keytab, prefix = f"kafka/localhost@{HOME}", context.temp() / "kafka.keytab", f"listener.name.{LISTENER.lower()}."
    kdc.add(service, keytab)
    kdc.add(f"bob@{HOME}", kdc.users)
    voters = three_nodes(context, [LISTENER], site.with_groups | {
        "sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,GSSAPI",
        f"{prefix}plain.sasl.jaas.config": f'{strimzi.MODULES}.plain.PlainLoginModule required user_bob="{PASSWORD}";',
        f"{prefix}gssapi.sasl.jaas.config":
            f'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="{keytab}" principal="{service}";',
        "ssl.keystore.type": "PEM", "ssl.keystore.location": str(authority.issue("node", certificates.EC)), "ssl.client.auth": "required",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.certificate)}, short_sessions=False)
    for node, policy in zip(voters.nodes.values(), ({}, {POLICY: "deny"}, {POLICY: "allow"})):
        node.properties["listeners"] += f",SSL://localhost:{free_port()}"
        node.properties["listener.security.protocol.map"] += ",SSL:SSL"
        node.properties |= policy
        node.launcher = ("env", *(f"{name}={value}" for name, value in kdc.variables.items()))
        serve_http(node)
    default, denies, allows = voters.start().nodes.values()
    ottla(default, "user", "add", "bob", "--mechanism", "SCRAM-SHA-256", text=PASSWORD)
    ottla(default, "user", "add", "bob", "--mechanism", "SCRAM-SHA-512", text=PASSWORD)
    close_payroll(voters, "contractors")
    tls = ssl.create_default_context(cafile=authority.certificate)
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    tls.load_cert_chain(authority.issue("bob", certificates.EC, "clientAuth"))
    tickets, without_claim = kdc.tickets(f"bob@{HOME}", service), token_of_bob(site, {})
    logins: dict[str, Callable[[Ottla], Login]] = {
        "PLAIN": lambda node: with_password(address(node, LISTENER), "bob", PASSWORD),
        "SCRAM-SHA-256": lambda node: with_scram(address(node, LISTENER), "bob", PASSWORD),
        "SCRAM-SHA-512": lambda node: with_scram(address(node, LISTENER), "bob", PASSWORD, 512),
        "GSSAPI": lambda node: Initiator(tickets, service).login(address(node, LISTENER)),
        "mTLS": lambda node: with_tls(address(node, "SSL"), tls),
        "no claim": lambda node: with_token(address(node, LISTENER), without_claim)}
    for name, login in logins.items():
        assert [payroll_for(login(node)) for node in (default, denies, allows)] == [DENIED, DENIED, ALLOWED], name
        with login(default) as connection:
            assert [site.may_create(connection, prefix) for prefix in ("open", "payroll")] == [True, False], name
    for header in (basic("bob", PASSWORD), f"Bearer {without_claim}"):
        assert over_http(default, header) == [DENIED, DENIED]
        assert over_http(allows, header)[0] == ALLOWED
    for node in (default, denies, allows):
        with site.login(node, "alice") as connection:
            assert may_read(connection, "payroll") and site.may_create(connection, "payroll"), "an empty claim is not a missing one"


@SUITE.case
def a_client_without_a_login_is_denied(context: Context) -> None:
    """At two further brokers, which have no listener for tokens, ANONYMOUS is no super user."""
    voters = three_nodes(context, [LISTENER], Site(context).with_groups, short_sessions=False).start()
    close_payroll(voters, "contractors")
    ottla(voters.nodes[1], "acl", "add", "--principal", "ANONYMOUS", "--operation", "all", "--cluster")
    for number, policy, expected in ((4, {}, DENIED), (5, {POLICY: "allow"}, ALLOWED)):
        broker = voters.broker(number, AUTHORIZER | {"super.users": "User:admin"} | policy).start()
        assert payroll_for(wire.Connection(broker.bootstrap, 60)) == expected


@SUITE.case
def groups_count_again_when_a_voter_without_the_key_is_removed(context: Context) -> None:
    """It stays registered as a controller."""
    site = Site(context)
    voters = three_nodes(context, [LISTENER], site.with_groups, short_sessions=False)
    first, second, last = voters.start().nodes.values()
    assert_eventually(lambda: "groups_not_in_force" not in problems(first), "groups in force")
    add_acls(first)
    assert_eventually(lambda: has_acls_everywhere(voters), "the ACLs")
    last.properties[CLAIM] = ""
    last.restart()
    voters.wait_until_whole()
    assert_eventually(lambda: "because node 3 would ignore" in problems(first), "the problem")
    assert ottla(first, "cluster", "status", check=False).returncode == 1
    assert site.creates(first, "eng", "alice", "eng") is False
    last.stop()
    for words in (("quorum", "remove", "3"), ("cluster", "unregister", "3")):
        assert_eventually(partial(succeeds, first, *words), " ".join(words), pause_s=1)
    for node in (first, second):
        assert_eventually(partial(site.creates, node, "eng", "alice", "eng"), "the rights of the group", pause_s=1)
        assert site.creates(node, "eng-secret", "bob", "eng", "contractors") is False
    assert_eventually(lambda: "groups_not_in_force" not in problems(first), "the end of the problem")


@SUITE.case
def no_delegation_token_escapes_after_an_upgrade(context: Context) -> None:
    """The last release has issued them. The third node has no listener for tokens, and not the key for groups."""
    site = Site(context)
    voters = three_nodes(context, [LISTENER], site.with_groups | {"sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-256"}, short_sessions=False)
    first, _, last = nodes = list(voters.nodes.values())
    last.properties |= {"sasl.enabled.mechanisms": "SCRAM-SHA-256", CLAIM: ""}
    new = first.binary
    for node in nodes:
        node.binary = last_release(context)
        serve_http(node)
    close_payroll(voters.start(), "contractors")
    ottla(first, "acl", "add", "--principal", "scheduler", "--operation", "create-tokens", "--user", "User:bob")

    def create(user: str, claims: Claims, request: Claims) -> tuple[str, str]:
        with with_token(address(first, LISTENER), site.provider.issue(site.provider.claims(user) | claims)) as connection:
            answer = connection.call(schema.CREATE_DELEGATION_TOKEN, 3, {
                "owner_principal_type": None, "owner_principal_name": None, "max_lifetime_ms": -1, **request})
        assert answer["error_code"] == 0, answer
        return answer["token_id"], base64.b64encode(answer["hmac"]).decode()

    def create_all() -> list[tuple[str, str]]:
        """Bob can read the HMAC of each: as its owner, its requester or its renewer."""
        return [create("scheduler", {}, {"owner_principal_type": "User", "owner_principal_name": "bob"}), create("bob", {}, {}),
                create("alice", {"groups": []}, {"renewers": [{"principal_type": "User", "principal_name": "bob"}]})]

    def login(node: Ottla, token: tuple[str, str]) -> Login:
        return with_scram(address(node, LISTENER), *token, extension=",tokenauth=true")

    tokens = create_all()
    assert_eventually(lambda: payroll_for(login(last, tokens[-1])) == DENIED, "the last token")
    for node in nodes:
        node.binary = new
        node.restart()
        voters.wait_until_whole()
        assert {payroll_for(login(node, token)) for token in tokens} == {DENIED}
        for group, expected in (("eng", ALLOWED), ("contractors", DENIED)):
            assert {payroll_for(site.login(other, "bob", group)) for other in nodes[:2]} == {expected}
        tokens += create_all()
    for node in nodes:
        assert_eventually(partial(lambda at: payroll_for(login(at, tokens[-1])) != REFUSED, node), "the last token")
        for token in tokens:
            with login(node, token) as connection:
                assert [may_read(connection, topic) for topic in ("open", "payroll")] == [True, False]
                assert [site.may_create(connection, prefix) for prefix in ("open", "payroll")] == [True, False]
        assert over_http(node, basic(*tokens[0])) == [DENIED, DENIED]
    assert "with unknown groups" in last.log.read_text()


def with_groups(groups: object) -> Claims:
    return {"groups": groups}


# The claims of a member of a denied group, and what comes of them. `None` stands for unknown groups.
FORMS: tuple[tuple[Claims, str | None], ...] = (
    *((with_groups(groups), DENIED) for groups in (
        ["eng", "contractors"], [" contractors"], [4711], "contractors", "eng, contractors", "eng contractors", "eng;contractors",
        "eng|contractors", '["eng","contractors"]', "[eng, contractors]", ["/contractors"], ["/contractors/acme"], ["/ext/a/b"],
        ["cn=temps,ou=groups"], "cn=temps,ou=groups")),
    *((with_groups(groups), ALLOWED) for groups in (["eng"], "eng", [], "", ["/eng/contractors"], ["/extra"])),
    *((with_groups(groups), REFUSED) for groups in (
        {"contractors": True}, [{"name": "contractors"}], [["contractors"]], [None], True, 4711, ["eng\ncontractors"], list(range(1001)))),
    ({"_claim_names": {"groups": "src1"}}, REFUSED), ({"_claim_names": {"groups": "src1"}, "groups": ["eng"]}, REFUSED),
    ({"hasgroups": True}, REFUSED), ({"hasgroups": "true", "groups": []}, REFUSED),
    ({}, None), ({"groups": None}, None), ({"roles": ["contractors"]}, None))


@SUITE.case
def each_form_of_the_claim_is_denied_or_refused(context: Context) -> None:
    """With each validator. The first node requires the claim, and the second one denies clients without it."""
    site = Site(context)
    provider, named = site.provider, "oauth.username.claim=preferred_username"
    asked = f'{strimzi.INTROSPECTION} oauth.valid.issuer.uri="{ISSUER}" {named}'
    options = {"SIGNED": f'{strimzi.KEYS} {named} oauth.token.endpoint.uri="URL/token"', "ASKED": asked,
               "USERINFO": f'{asked} oauth.userinfo.endpoint.uri="URL/userinfo"'}
    voters = three_nodes(context, [LISTENER, "NESTED", "UNSIGNED", *options], site.with_groups | strimzi.settings(options, provider) | {
        f"listener.name.nested.{CLAIM}": "realm.groups", "connection.failed.authentication.delay.ms": "0",
        "listener.name.unsigned.oauthbearer.sasl.server.callback.handler.class":
            f"{strimzi.MODULES}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"}, short_sessions=False)
    voters.nodes[1].properties[REQUIRED] = "true"
    close_payroll(voters.start(), "contractors", "4711", "/ext", "cn=temps,ou=groups")
    for claims, expected in FORMS:
        token = token_of_bob(site, claims)
        nested = token_of_bob(site, {"realm": claims} if claims.keys() <= {"groups"} else {"_claim_names": {"realm": "src1"}} if expected else {})
        unnamed = token_of_bob(site, {"preferred_username": None})
        without_signature = f"{unsigned({'alg': 'none'}, provider.claims('bob') | claims)}."
        named_only = token_of_bob(site, {})
        provider.user_info[unnamed] = provider.user_info[named_only] = claims
        provider.of_clients = claims
        for node, if_unknown in ((voters.nodes[1], REFUSED), (voters.nodes[2], DENIED)):
            logins = {"Kafka's validator": with_token(address(node, LISTENER), token), "nested": with_token(address(node, "NESTED"), nested),
                      "Strimzi's validator": with_token(address(node, "SIGNED"), token), "introspection": with_token(address(node, "ASKED"), token),
                      "userinfo": with_token(address(node, "USERINFO"), unnamed),
                      "userinfo of a named user": with_token(address(node, "USERINFO"), named_only),
                      "unsigned": with_token(address(node, "UNSIGNED"), without_signature),
                      "PLAIN with a token": with_password(address(node, "SIGNED"), "bob", f"$accessToken:{token}"),
                      "PLAIN with a secret": with_password(address(node, "SIGNED"), "app", SECRET)}
            found = {name: payroll_for(login) for name, login in logins.items()}
            assert set(found.values()) == {expected or if_unknown}, (str(claims)[:100], found)
    left_out = token_of_bob(site, {"preferred_username": None, "hasgroups": True})
    assert payroll_for(with_token(address(voters.nodes[3], "USERINFO"), left_out)) == REFUSED


@SUITE.case
def a_reauthentication_changes_the_groups_of_a_fetch_session(context: Context) -> None:
    """The session names no topic after its first request."""
    site = Site(context)
    voters = three_nodes(context, [LISTENER], site.with_groups, short_sessions=False)
    close_payroll(voters.start(), "contractors")
    with wire.Connection(voters.nodes[1].bootstrap) as connection:
        [topic] = connection.call(schema.METADATA, 5, {"topics": [{"name": "payroll"}]})["topics"]
    leader = voters.nodes[next(one["leader_id"] for one in topic["partitions"] if one["index"] == 0)]
    changes: tuple[Claims, ...] = ({"groups": ["contractors"]}, {})
    for claims in changes:
        with site.login(leader, "bob") as connection:
            request = session.fetch_body("payroll", 0, 11, max_wait_ms=0)
            request["session_id"] = connection.call(schema.FETCH, 11, request | {"session_epoch": 0})["session_id"]
            for epoch in (1, 2):
                answer = connection.call(schema.FETCH, 11, request | {"session_epoch": epoch, "topics": []})
                assert request["session_id"] and answer["error_code"] == 0, answer
            assert connection.call(schema.SASL_HANDSHAKE, 1, {"mechanism": "OAUTHBEARER"})["error_code"] == 0
            assert not send(connection, f"n,,\x01auth=Bearer {token_of_bob(site, claims)}\x01\x01".encode())
            [topic] = connection.call(schema.FETCH, 11, request | {"session_epoch": 3, "topics": []})["topics"]
            assert topic["partitions"][0]["error_code"] == TOPIC_AUTHORIZATION_FAILED, claims
