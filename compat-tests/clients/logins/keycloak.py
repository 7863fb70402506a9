"""Three nodes with a real Keycloak. The client and the settings are those of the manual."""

import json
import subprocess
import time
from pathlib import Path

from documentation.page import blocks
from harness import tools
from harness.apart import Apart
from harness.broker import Ottla
from harness.context import Context
from harness.voters import Voters
from harness.waiting import assert_eventually

from . import strimzi
from .denials import ALLOWED, DENIED, POLICY, REQUIRED, close_payroll, payroll_for
from .keycloak_server import VERSION, Json, Keycloak
from .nodes import AUTHORIZER, REFUSED, address, ottla, problems, three_nodes, with_password, with_token

SUITE = Apart("keycloak", f"Keycloak {VERSION}")
LISTENER = "SASL_PLAINTEXT"
# It has to be form-encoded.
SECRET = "a+b%2Fc="
PEOPLE = {"alice": ["/eng"], "bob": ["/eng", "/contractors"], "dave": ["/eng", "/contractors/acme"], "erin": []}


def examples() -> list[str]:
    """Keycloak's client, the settings of the nodes, and those of a command."""
    return ["\n".join(block.lines) for block in blocks(tools.ROOT.parent / "docs/sasl.md") if block.section == "keycloak"]


def realm(token_lifetime_s: int) -> Json:
    of_page = json.loads(examples()[0]) | {"secret": SECRET}
    audience, groups = of_page["protocolMappers"]
    for_people = of_page | {"directAccessGrantsEnabled": True}
    in_lightweight = audience | {"config": audience["config"] | {"lightweight.claim": "true"}}
    return {
        "roles": {"realm": [{"name": "contractor"}]},
        "groups": [{"name": "eng"}, {"name": "contractors", "realmRoles": ["contractor"], "subGroups": [{"name": "acme"}]}],
        "users": [*({"username": name, "enabled": True, "email": f"{name}@example.com", "firstName": name, "lastName": name, "groups": paths,
                     "credentials": [{"type": "password", "value": "password"}]} for name, paths in PEOPLE.items()),
                  {"username": "service-account-orders", "serviceAccountClientId": "orders", "enabled": True, "groups": ["/eng"]}],
        "clients": [of_page | {"attributes": {"access.token.lifespan": str(token_lifetime_s)}},
                    of_page | {"clientId": "kafka"},
                    for_people | {"clientId": "people", "attributes": {"access.token.lifespan": "1800"}},
                    for_people | {"clientId": "es256", "attributes": {"access.token.signed.response.alg": "ES256"}},
                    for_people | {"clientId": "on-request", "protocolMappers": [audience]},
                    for_people | {"clientId": "lightweight", "protocolMappers": [in_lightweight, groups],
                                  "attributes": {"client.use.lightweight.access.token.enabled": "true"}}]}


class Site:
    """Keycloak, and nodes that are not started yet. Besides the listener of the manual, they have two with Strimzi's settings."""

    def __init__(self, context: Context, token_lifetime_s: int = 300) -> None:
        self.context, self.keycloak = context, Keycloak(context, realm(token_lifetime_s))
        endpoints, ca = self.keycloak.endpoints, self.keycloak.ca
        settings = dict(line.split("=", 1) for line in self.of_page(1).replace("\\\n", "").splitlines())
        del settings["listeners"]
        trust = f'oauth.ssl.truststore.type=PEM oauth.ssl.truststore.location="{ca}"'
        client = f'oauth.token.endpoint.uri="{endpoints}/token" oauth.client.id=kafka oauth.client.secret="{SECRET}" {trust}'
        shared = f'oauth.valid.issuer.uri="{self.keycloak.issuer}" oauth.check.audience=true oauth.username.claim=preferred_username {client}'
        for name, option in (("SIGNED", f'oauth.jwks.endpoint.uri="{endpoints}/certs"'),
                             ("ASKED", f'oauth.introspection.endpoint.uri="{endpoints}/token/introspect" oauth.http.retries=1')):
            settings |= strimzi.listener(name, f"{option} {shared}")
        self.voters: Voters = three_nodes(context, [LISTENER, "SIGNED", "ASKED"], AUTHORIZER | settings, short_sessions=False)
        self.nodes = list(self.voters.nodes.values())

    def of_page(self, number: int) -> str:
        text = examples()[number].replace("https://sso.example.com", self.keycloak.url)
        return text.replace("/etc/ottla/provider-ca.pem", str(self.keycloak.ca)).replace("=SECRET", f"={SECRET}")

    def start(self) -> None:
        close_payroll(self.voters.start(), "/contractors", "contractor")

    def token(self, user: str, client: str = "people", **more: str) -> str:
        return self.keycloak.token(grant_type="password", client_id=client, client_secret=SECRET, username=user, password="password", **more)

    def verdicts(self, token: str, *listeners: str) -> set[str]:
        """Those of all nodes."""
        return {payroll_for(with_token(address(node, listener), token)) for node in self.nodes for listener in listeners}

    def command(self, node: Ottla, *words: str) -> list[str | Path]:
        """It logs in as in the manual."""
        file = self.context.temp() / "orders.properties"
        file.write_text(self.of_page(2))
        return [node.binary, *words, "-b", address(node, LISTENER), "--command-config", file]


@SUITE.case
def valid_users_get_in_and_denials_hold(context: Context) -> None:
    """With signatures and with introspection; for subgroups, lightweight tokens, and a claim that the client has to ask for."""
    site, everywhere = Site(context), (LISTENER, "SIGNED", "ASKED")
    _, allows, denies = site.nodes
    allows.properties |= {f"listener.name.signed.{REQUIRED}": "false", POLICY: "allow"}
    denies.properties[f"listener.name.signed.{REQUIRED}"] = "false"
    site.start()
    for user, expected in (("alice", ALLOWED), ("bob", DENIED), ("dave", DENIED)):
        for client in ("people", "es256"):
            assert site.verdicts(site.token(user, client), *everywhere) == {expected}, (user, client)
        lightweight = site.token(user, "lightweight")
        assert [site.verdicts(lightweight, listener) for listener in (LISTENER, "ASKED")] == [{REFUSED}, {expected}], user
        assert site.verdicts(site.token(user, "on-request", scope="microprofile-jwt"), LISTENER) == {REFUSED if user == "alice" else expected}, user
    for token in (site.token("bob", "on-request"), site.token("erin")):
        assert site.verdicts(token, LISTENER, "ASKED") == {REFUSED}
        assert [payroll_for(with_token(address(node, "SIGNED"), token)) for node in site.nodes] == [REFUSED, ALLOWED, DENIED]
    for node in site.nodes:
        for listener in ("SIGNED", "ASKED"):
            found = [payroll_for(with_password(address(node, listener), "orders", secret)) for secret in (SECRET, "wrong+")]
            assert found == [ALLOWED, REFUSED], (listener, found)
        assert "payroll" in tools.run(site.command(node, "topic", "list"), "the command of the manual")
    earlier = site.token("alice")
    site.keycloak.join("alice", "/contractors")
    assert site.verdicts(earlier, LISTENER) == {ALLOWED} and site.verdicts(site.token("alice"), *everywhere) == {DENIED}
    assert not any(SECRET in node.log.read_text() for node in site.nodes)


@SUITE.case
def clients_and_nodes_outlast_new_keys_and_an_outage(context: Context) -> None:
    """A consumer with short tokens runs all the time. The nodes log in with tokens too, which have no groups."""
    lifetime_s = 10
    site = Site(context, lifetime_s)
    for node in site.nodes:
        node.properties |= {
            "inter.broker.listener.name": "SIGNED", "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
            "super.users": "User:ANONYMOUS;User:service-account-kafka",
            "listener.name.signed.oauthbearer.sasl.login.callback.handler.class": f"{strimzi.PACKAGE}.client.JaasClientOauthLoginCallbackHandler"}
    site.start()
    first, output, written = site.nodes[0], context.temp() / "consumed", ["content"]
    with output.open("wb") as out:
        consumer = subprocess.Popen(site.command(first, "consume", "payroll", "--follow"), stdin=subprocess.DEVNULL, stdout=out, stderr=out)
    context.on_close(consumer.kill)

    def write(text: str) -> None:
        written.append(text)
        ottla(first, "produce", "payroll", text=text)

    def has_read_all() -> bool:
        assert consumer.poll() is None, output.read_text()
        return all(text in output.read_text() for text in written)

    assert_eventually(has_read_all, "the first record", 120, pause_s=0.5)
    old = site.token("alice")
    for priority in (200, 300):
        site.keycloak.add_key(priority)
        assert site.verdicts(site.token("alice"), LISTENER, "ASKED") == {ALLOWED}, "the first token with a new key"
        assert_eventually(lambda: site.verdicts(site.token("bob"), "SIGNED") == {DENIED}, "the new key with Strimzi's settings")
        # The consumer logs in again meanwhile.
        time.sleep(2 * lifetime_s)
        write(f"after-key-{priority}")
        assert_eventually(has_read_all, "the records after a new key", 120, pause_s=0.5)
    denied = site.token("bob")
    site.keycloak.hang()
    assert [site.verdicts(token, LISTENER, "SIGNED") for token in (old, denied)] == [{ALLOWED}, {DENIED}]
    assert site.verdicts(old, "ASKED") == {REFUSED}
    assert_eventually(lambda: "provider_failing" in problems(first), "the cause in the status")
    write("in-the-outage")
    site.keycloak.resume()
    assert_eventually(lambda: site.verdicts(old, "ASKED") == {ALLOWED}, "introspection after the outage", 120, pause_s=1)
    assert_eventually(lambda: "provider_failing" not in problems(first), "the end of the problem")
    site.nodes[2].restart()
    site.voters.wait_until_whole()
    write("after-the-outage")
    assert_eventually(has_read_all, "the records after the outage", 120, pause_s=0.5)
