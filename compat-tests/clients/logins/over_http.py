"""The schema registry and the console accept the tokens of their listener, and tell a provider's outage from a wrong token."""

import base64
import http.client
from functools import partial

from harness.apart import Apart
from harness.broker import Ottla, free_port
from harness.context import Context
from harness.tokens import Provider
from harness.waiting import assert_eventually

from .identity_provider import ISSUER, SECRET, Claims, IdentityProvider
from .nodes import address, three_nodes, verdict, with_token
from .strimzi import INTROSPECTION, KEYS, settings

SUITE = Apart("http-logins", "a simulated provider")
LISTENER = "SASL_PLAINTEXT"
PAGES = {"ottla.schema.registry.listener": "/subjects", "ottla.http.listener": "/topics"}
SERVED, WRONG, UNAVAILABLE = [200, 200], [401, 401], [503, 503]


class FailingProvider(IdentityProvider):
    """It answers the paths in `failures` with that status."""

    def __init__(self, context: Context) -> None:
        self.failures: dict[str, int] = {}
        super().__init__(context)

    def answer(self, path: str, login: str, form: dict[str, list[str]]) -> tuple[int, Claims]:
        return (self.failures[path], {}) if path in self.failures else super().answer(path, login, form)


def start(context: Context, shared: dict[str, str]) -> list[Ottla]:
    voters = three_nodes(context, [LISTENER], shared | {"ottla.http.console.enable": "true"}, short_sessions=False)
    for node in voters.nodes.values():
        node.properties["ottla.schema.registry.listener"] = f"127.0.0.1:{free_port()}"
    return list(voters.start().nodes.values())


def statuses(node: Ottla, authorization: str) -> list[int]:
    """Those of the registry and of the console. Only 401 asks for another login."""
    found = []
    for key, path in PAGES.items():
        connection = http.client.HTTPConnection(node.properties[key], timeout=60)
        connection.request("GET", path, headers={"Authorization": authorization})
        response = connection.getresponse()
        assert ("WWW-Authenticate" in response.headers) == (response.status == 401), response.headers
        found.append(response.status)
        connection.close()
    return found


def is_served(node: Ottla, authorization: str) -> bool:
    return statuses(node, authorization) == SERVED


def basic(user: str, password: str) -> str:
    return f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


def large_token(provider: IdentityProvider, node: Ottla) -> str:
    """Nearly the largest that the listener accepts."""
    token = provider.issue(provider.claims("alice") | {"sub": "alice", "padding": "x" * 47_500})
    assert len(token) > 63_000 and verdict(with_token(address(node, LISTENER), token)) == "User:alice"
    return token


@SUITE.case
def with_introspection(context: Context) -> None:
    """Each of the provider's addresses can fail. A status of 400, 401 or 403 can be the client's fault."""
    provider = FailingProvider(context)
    options = (f'{INTROSPECTION} oauth.check.issuer=false oauth.username.claim=preferred_username '
               'oauth.userinfo.endpoint.uri="URL/userinfo" oauth.token.endpoint.uri="URL/token"')
    nodes = start(context, settings({LISTENER: options}, provider))
    token = large_token(provider, nodes[0])
    unnamed = f"Bearer {provider.issue(provider.claims('alice') | {'preferred_username': None})}"
    for node in nodes:
        assert_eventually(partial(is_served, node, f"Bearer {token}"), "a large token", pause_s=1)
    assert statuses(nodes[0], basic("alice", f"$accessToken:{token}")) == SERVED
    for failures, authorization, expected in (
            ({}, unnamed, SERVED), ({}, basic("app", SECRET), SERVED), ({}, "Bearer unknown", WRONG), ({}, basic("app", "wrong"), WRONG),
            ({"/introspect": 503}, unnamed, UNAVAILABLE), ({"/introspect": 429}, unnamed, UNAVAILABLE),
            ({"/introspect": 401}, unnamed, UNAVAILABLE), ({"/introspect": 400}, unnamed, WRONG),
            ({"/userinfo": 500}, unnamed, UNAVAILABLE), ({"/userinfo": 401}, unnamed, WRONG),
            ({"/token": 502}, basic("app", SECRET), UNAVAILABLE), ({"/token": 400}, basic("app", SECRET), WRONG), ({}, unnamed, SERVED)):
        provider.failures = failures
        found = statuses(nodes[1], authorization)
        assert found == expected, f"{failures}, {authorization[:20]}: {found}"


def check_signing_keys(context: Context, provider: FailingProvider, shared: dict[str, str]) -> None:
    """The nodes start during an outage. An unknown key is the client's fault only while the keys can be fetched."""
    provider.failures = {"/keys": 503}
    nodes = start(context, shared)
    valid = f"Bearer {provider.issue(provider.claims('alice'))}"
    foreign = f"Bearer {Provider(context.temp(), 'foreign').sign({'kid': 'foreign'}, provider.claims('alice'))}"
    assert_eventually(lambda: statuses(nodes[0], valid) == UNAVAILABLE, "the outage", pause_s=1)
    provider.failures = {}
    for node in nodes:
        assert_eventually(partial(is_served, node, valid), "the end of the outage", 90, pause_s=1)
        assert statuses(node, f"Bearer {large_token(provider, node)}") == SERVED
    assert statuses(nodes[0], foreign) == WRONG
    provider.failures = {"/keys": 503}
    assert_eventually(lambda: statuses(nodes[1], foreign) == UNAVAILABLE, "the second outage", pause_s=1)
    assert statuses(nodes[1], valid) == SERVED


@SUITE.case
def with_strimzis_signing_keys(context: Context) -> None:
    provider = FailingProvider(context)
    check_signing_keys(context, provider, settings({LISTENER: KEYS}, provider))


@SUITE.case
def with_kafkas_signing_keys(context: Context) -> None:
    provider = FailingProvider(context)
    check_signing_keys(context, provider, {
        "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": f"{provider.url}/keys",
        "sasl.oauthbearer.expected.issuer": ISSUER, "sasl.oauthbearer.expected.audience": "kafka"})
