"""Three nodes with the settings of Strimzi's library. That library inside Apache Kafka is the oracle."""

import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import tools
from harness.apart import Apart
from harness.broker import Started
from harness.context import Context
from harness.tokens import Provider, unsigned
from harness.waiting import assert_eventually, wait_until

from .identity_provider import ISSUER, SECRET, Claims, IdentityProvider
from .nodes import REFUSED, address, oracle, ottla, problems, settings_of_page, three_nodes, verdict, with_password, with_token

SUITE = Apart("strimzi", "Strimzi's kafka-oauth 0.18.1 in Apache Kafka 4.4.0")
PACKAGE = "io.strimzi.kafka.oauth"
MODULES = "org.apache.kafka.common.security"
TOKENS = 240
KEYS = f'oauth.jwks.endpoint.uri="URL/keys" oauth.valid.issuer.uri="{ISSUER}"'
LENIENT = 'oauth.jwks.endpoint.uri="URL/keys" oauth.check.issuer=false oauth.check.access.token.type=false'
INTROSPECTION = f'oauth.introspection.endpoint.uri="URL/introspect" oauth.client.id=kafka oauth.client.secret="{SECRET}"'
FILTERS = (
    "'kafka-user' in @.realm.roles && @.tenant != 'b'",
    "'banned' nin @.realm.roles || @.level == 9",
    "@.tenant in ['a', '9', 9] || !@.level && @.realm.roles",
    "!(@.['tenant'] == 'a' || @.level == '9') && @.verified != false",
    "@.tenant == null || @.verified == true || @.level == @.tenant",
    "@.realm.roles[0] == 'kafka-user' || !('kafka' in @.aud)",
    "@.level > 7 && @.tenant =~ /A|9/i || @.realm.roles =~ /ban.*/ || @.tenant >= 'b' && @.level <= 3",
    "@.aud contains 'other' || @.realm.roles contains 'banned' || @.realm.roles anyof ['kafka-user', 9]",
    "@.realm.roles noneof ['banned'] && @.realm.roles subsetof ['kafka-user'] || @.level < 9",
)
# The options of each listener.
OPTIONS = {
    "USUAL": KEYS,
    "LENIENT": f"{LENIENT} oauth.jwks.ignore.key.use=true",
    "NAMED": f'{KEYS} oauth.check.audience=true oauth.client.id=kafka oauth.username.claim=preferred_username oauth.username.prefix="u-" '
             'oauth.fallback.username.claim=client_id oauth.fallback.username.prefix="svc-"',
    "NESTED": f"{LENIENT} oauth.username.claim=\"['realm'].['user']\" oauth.fallback.username.claim=\"realm.user\"",
    "ASKED": f'{INTROSPECTION} oauth.valid.issuer.uri="{ISSUER}" oauth.check.audience=true',
    "TYPED": f'{INTROSPECTION} oauth.check.issuer=false oauth.valid.token.type=Bearer oauth.username.claim=preferred_username '
             'oauth.userinfo.endpoint.uri="URL/userinfo"',
    **{f"FILTER{number}": f'{LENIENT} oauth.custom.claim.check="{text}"' for number, text in enumerate(FILTERS)},
}


def listener(name: str, options: str) -> dict[str, str]:
    """OAUTHBEARER and PLAIN, with the same options."""
    prefix = f"listener.name.{name.lower()}."
    if "oauth.check.audience" not in options:
        options += " oauth.check.audience=false"
    return {"principal.builder.class": f"{PACKAGE}.server.OAuthKafkaPrincipalBuilder", f"{prefix}sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN",
            f"{prefix}oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.server.JaasServerOauthValidatorCallbackHandler",
            f"{prefix}oauthbearer.sasl.jaas.config":
                f"{MODULES}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=unused {options};",
            f"{prefix}plain.sasl.server.callback.handler.class": f"{PACKAGE}.server.plain.JaasServerOauthOverPlainValidatorCallbackHandler",
            f"{prefix}plain.sasl.jaas.config": f"{MODULES}.plain.PlainLoginModule required {options};"}


def settings(options: dict[str, str], provider: IdentityProvider) -> dict[str, str]:
    return {key: value for name, text in options.items() for key, value in listener(name, text.replace("URL", provider.url)).items()}


def start_both(context: Context, listeners: list[str], shared: dict[str, str]) -> tuple[Started, list[Started]]:
    kafka = oracle(context, listeners, shared)
    kafka.class_path += f":{tools.maven(Path(__file__).with_name('strimzi-jars'))}"
    return kafka.start(), list(three_nodes(context, listeners, shared).start().nodes.values())


def generated(provider: IdentityProvider, stranger: Provider, chance: random.Random) -> tuple[str, object]:
    """A token with some usual and some unusual claims, and what it has. None leaves a claim out."""
    now = int(time.time())
    rare: dict[str, list[object]] = {
        "iss": [None, f"{ISSUER}/", "https://other.example.com", [ISSUER]], "sub": [None, 4711, "a b", "Ünï"],
        "aud": [None, "other", ["other", "kafka"], ["other"], "other kafka", "other,kafka", 7, []], "typ": [None, "ID", "bearer"],
        "iat": [None, now + 900], "exp": [None, now - 10, now - 9000, str(now + 900), now + 900.5, "never"], "nbf": [now - 5],
        "preferred_username": [None, None, "", " padded ", 12, ["alice"]], "active": [False, "true"], "scope": ["a b", ["a"]]}
    any_of: dict[str, list[object]] = {
        "token_type": [None, "Bearer", "Bearer", "Refresh"], "client_id": [None, "app"], "tenant": [None, "a", "b", "9", 9, ["a"]],
        "level": [None, 9, 9.0, "9", 3], "verified": [None, True, False, "true"], "realm.user": [None, "dotted"],
        "realm": [None, "text", {}, {"user": " nested "}, {"roles": ["kafka-user"], "user": "nested"}, {"roles": ["banned", "kafka-user"]},
                  {"roles": []}, {"roles": "kafka-user"}, {"roles": {"kafka-user": True}}, {"roles": ["kafka-user", 9]}]}
    claims = provider.claims("alice") | {name: chance.choice(values) for name, values in any_of.items()}
    claims |= {name: chance.choice(rare[name]) for name in chance.sample(sorted(rare), chance.choice((0, 1, 1, 2)))}
    headers: list[Claims] = [{"kid": None}, {"kid": "2"}, {"kid": "without-use"}, {"alg": "RS512"}, {"crit": ["x"], "x": 1}]
    match chance.randrange(20):
        case 0:
            return stranger.sign({}, claims), "of a stranger"
        case 1:
            return f"{unsigned({'alg': 'none', 'kid': '1'}, claims)}.", "unsigned"
        case 2 | 3:
            header = chance.choice(headers)
            return provider.issue(claims, header), (header, claims)
    return provider.issue(claims), claims


@SUITE.case
def generated_tokens_get_the_same_verdicts_and_principals(context: Context) -> None:
    """Each token is tried on each listener. Only one that is not valid yet gets another verdict."""
    provider, stranger, chance = IdentityProvider(context), Provider(context.temp(), "stranger"), random.Random(1)
    quick = {"connection.failed.authentication.delay.ms": "0"}
    kafka, nodes = start_both(context, list(OPTIONS), settings(OPTIONS, provider) | quick)
    differences, accepted = [], Counter[str]()
    for number in range(TOKENS):
        token, content = generated(provider, stranger, chance)
        for name in OPTIONS:
            theirs, ours = (verdict(with_token(address(node, name), token)) for node in (kafka, nodes[number % 3]))
            accepted[name] += theirs != REFUSED
            if theirs != ours:
                differences.append(f"{name}: {theirs} with Strimzi, {ours} with Ottla: {content}")
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences[:12])
    assert all(TOKENS // 20 < accepted[name] < TOKENS for name in OPTIONS), accepted
    early = provider.issue(provider.claims("alice") | {"nbf": int(time.time()) + 3600})
    assert [verdict(with_token(address(node, "USUAL"), early)) for node in (kafka, nodes[0])] == ["User:id-of-alice", REFUSED]
    assert not any(secret in node.log.read_text() for node in nodes for secret in (SECRET, *provider.issued))


@SUITE.case
def plain_takes_tokens_and_secrets_as_with_strimzi(context: Context) -> None:
    """One listener has the example of the manual."""
    provider = IdentityProvider(context)
    named = "oauth.username.claim=preferred_username"
    options = {"TOKENS": f"{KEYS} {named}", "SECRETS": f'{KEYS} {named} oauth.token.endpoint.uri="URL/token"',
               "ASKED": f'{INTROSPECTION} oauth.check.issuer=false oauth.token.endpoint.uri="URL/token"'}
    documented = settings_of_page("strimzi-oauth-settings")
    of_page = {key: value.replace(f"{ISSUER}/keys", f"{provider.url}/keys") for key, value in documented.items()}
    del of_page["listeners"]
    kafka, nodes = start_both(context, [*options, "SASL_PLAINTEXT"], settings(options, provider) | of_page)
    token = provider.issue(provider.claims("alice") | {"roles": ["kafka-user"]})
    expired = provider.issue(provider.claims("alice") | {"exp": int(time.time()) - 5})
    users = set()
    for user, password in (("alice", token), ("alice", f"$accessToken:{token}"), ("id-of-alice", f"$accessToken:{token}"), ("app", SECRET),
                           ("admin", f"$accessToken:{token}"), ("alice", f"$accessToken:{expired}"), ("app", "wrong"), ("alice", "$accessToken:")):
        for name in options:
            found = {verdict(with_password(address(node, name), user, password)) for node in (kafka, *nodes)}
            assert len(found) == 1, (name, user, password[:20], found)
            users |= found
    assert users == {REFUSED, "User:alice", "User:id-of-alice", "User:service-account-app", "User:id-of-service-account-app"}, users
    for one, expected in ((token, "User:alice"), (provider.issue(provider.claims("alice")), REFUSED)):
        assert {verdict(with_token(address(node, "SASL_PLAINTEXT"), one)) for node in (kafka, *nodes)} == {expected}


@SUITE.case
def a_provider_that_hangs_delays_no_other_client(context: Context) -> None:
    """Only some requests reach it. Signing keys stay in use until they expire. The nodes log in with Strimzi's handler."""
    provider = IdentityProvider(context)
    own = f'oauth.token.endpoint.uri="URL/token" oauth.client.id=node oauth.client.secret="{SECRET}"'
    options = {"INNER": f"{KEYS} {own}", "ASKED": f"{INTROSPECTION} oauth.check.issuer=false",
               "EXPIRING": f"{KEYS} oauth.jwks.refresh.seconds=1 oauth.jwks.expiry.seconds=61"}
    voters = three_nodes(context, list(options), settings(options, provider) | {
        "inter.broker.listener.name": "INNER", "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
        "listener.name.inner.oauthbearer.sasl.login.callback.handler.class": f"{PACKAGE}.client.JaasClientOauthLoginCallbackHandler"}).start()
    node, token = voters.nodes[1], provider.issue(provider.claims("alice"))
    ottla(node, "topic", "create", "replicated")
    voters.wait_until_whole()

    def log_in(name: str) -> str:
        return verdict(with_token(address(node, name), token))

    provider.hangs = True
    with ThreadPoolExecutor(100) as pool:
        waiting = [pool.submit(log_in, "ASKED") for _ in range(100)]
        wait_until(lambda: provider.waiting >= 32, "the requests")
        assert log_in("EXPIRING") == "User:id-of-alice"
        # The others are for the signing keys.
        assert provider.waiting <= 32 + 6 and not any(login.done() for login in waiting), provider.waiting
        assert {login.result() for login in waiting} == {REFUSED}
    assert_eventually(lambda: "provider_failing" in problems(node) and "no answer within" in problems(node), "the cause in the status")
    assert_eventually(lambda: log_in("EXPIRING") == REFUSED, "the expiry of the keys", 90, pause_s=1)
    provider.hangs = False
    assert_eventually(lambda: log_in("EXPIRING") == log_in("ASKED") == "User:id-of-alice", "logins", 60, pause_s=1)
