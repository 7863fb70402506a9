"""Tokens of OAUTHBEARER as raw frames: which are accepted, for whom and how long, and what the others are told."""

import time
from typing import Any

from harness import schema, tokens, wire
from harness.broker import free_port
from harness.context import Context
from harness.suite import Suite

PACKAGE = "org.apache.kafka.common.security.oauthbearer"
ISSUER = "https://id.example"
LISTENERS = ("PLAINTEXT", "SIGNED", "STRICT", "UNSECURED")
REFUSED = '{"status":"invalid_token"}'
MALFORMED = "Authentication failed during authentication due to invalid credentials with SASL mechanism OAUTHBEARER"
STATE: dict[str, Any] = {}


def prepare(context: Context) -> None:
    """Starts a broker that takes signed tokens, those of one issuer and audience, and unsecured ones."""
    provider, ports = tokens.Provider(context.temp(), "trusted"), {name: free_port() for name in LISTENERS}
    properties = {
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
        "listener.security.protocol.map": ",".join(
            f"{name}:{'PLAINTEXT' if name == 'PLAINTEXT' else 'SASL_PLAINTEXT'}" for name in LISTENERS),
        "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": provider.jwks.as_uri(),
        "sasl.oauthbearer.allow.unverified.issuer": "true", "sasl.oauthbearer.allow.unverified.audience": "true",
        "listener.name.strict.oauthbearer.sasl.oauthbearer.expected.issuer": ISSUER,
        "listener.name.strict.oauthbearer.sasl.oauthbearer.expected.audience": "other,kafka",
        "listener.name.strict.oauthbearer.sasl.oauthbearer.sub.claim.name": "client",
        "listener.name.strict.oauthbearer.connections.max.reauth.ms": "30000",
        "connection.failed.authentication.delay.ms": "0",
    }
    for name in LISTENERS[1:]:
        prefix, options = f"listener.name.{name.lower()}.oauthbearer.sasl", ""
        handler = f"{PACKAGE}.OAuthBearerValidatorCallbackHandler"
        if name == "UNSECURED":
            handler = f"{PACKAGE}.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
            # Apache Kafka needs a name of its own next to other options.
            options = (' unsecuredLoginStringClaim_sub="broker" unsecuredValidatorRequiredScope="a b"'
                       ' unsecuredValidatorAllowableClockSkewMs="5000"')
        properties[f"{prefix}.server.callback.handler.class"] = handler
        properties[f"{prefix}.jaas.config"] = f"{PACKAGE}.OAuthBearerLoginModule required{options};"
    context.own_broker(properties)
    STATE.update(provider=provider, ports=ports)


SUITE = Suite("oauthbearer", "raw frames", prepare=prepare)
SUITES = [SUITE]


def log_in(listener: str, message: str) -> tuple[str, int]:
    """The error's message, or nothing, and the seconds of the session."""
    with wire.Connection(f"127.0.0.1:{STATE['ports'][listener]}") as connection:
        assert connection.call(schema.SASL_HANDSHAKE, 1, {"mechanism": "OAUTHBEARER"})["error_code"] == 0
        answer = connection.call(schema.SASL_AUTHENTICATE, 2, {"auth_bytes": message.encode()})
        if answer["auth_bytes"]:
            first = answer["auth_bytes"].decode()
            answer = connection.call(schema.SASL_AUTHENTICATE, 2, {"auth_bytes": b"\1"})
            assert answer["error_message"] == first, f"{first}, then {answer}"
        assert answer["error_code"] == (58 if answer["error_message"] else 0), answer
        return answer["error_message"] or "", round(answer["session_lifetime_ms"] / 1000)


def check(listener: str, found: dict[str, str], expected: dict[str, tuple[str, int]], made: int) -> None:
    """Sends every token. Their sessions are shorter by the time since they were `made`."""
    wrong = []
    for name, token in found.items():
        answer = log_in(listener, f"n,,\1auth=Bearer {token}\1\1")
        if answer[0] != expected[name][0] or not -2 <= expected[name][1] - answer[1] <= 2 + time.time() - made:
            wrong.append(f"{name}: {answer}, expected {expected[name]}")
    assert not wrong, "; ".join(wrong)


def claims(**changes: object) -> dict[str, object]:
    """Good claims for the next minute, with changes; None takes one away."""
    now = int(time.time())
    return {"sub": "alice", "iat": now - 60, "exp": now + 60} | changes


@SUITE.case
def signed_tokens(_: Context) -> None:
    """Headers and claims, good and bad."""
    now, sign = int(time.time()), STATE["provider"].sign
    good, bad = ("", 60), (REFUSED, 0)
    judged = {
        "good": (good, claims()), "fraction": (good, claims(exp=now + 60.7)),
        "expired just now": (("", 0), claims(exp=now - 10)), "expired": (bad, claims(exp=now - 40)),
        "no exp": (bad, claims(exp=None)), "text as exp": (bad, claims(exp=str(now + 60))), "no iat": (bad, claims(iat=None)),
        "iat to come": (good, claims(iat=now + 50)), "iat after exp": (bad, claims(iat=now + 70)),
        "iat before 1970": (bad, claims(iat=-5)), "text as iat": (bad, claims(iat="0")),
        "nbf a little ahead": (good, claims(nbf=now + 15)), "nbf far ahead": (bad, claims(nbf=now + 50)),
        "no sub": (bad, claims(sub=None)), "empty sub": (bad, claims(sub="")), "blank sub": (bad, claims(sub=" ")),
        "number as sub": (bad, claims(sub=7)), "number as jti": (bad, claims(jti=7)), "number as iss": (bad, claims(iss=7)),
        "any iss": (good, claims(iss="anyone")), "any aud": (good, claims(aud="kafka")),
        "empty aud": (good, claims(aud=[])), "scope": (good, claims(scope="a b")), "scopes": (good, claims(scope=["a", "b"])),
        "scope twice": (bad, claims(scope=["a", "a"])), "empty scope": (bad, claims(scope="")),
        "number as scope": (good, claims(scope=7)), "no scopes": (good, claims(scope=[])),
    }
    found = {name: sign({}, body) for name, (_, body) in judged.items()}
    expected = {name: answer for name, (answer, _) in judged.items()}
    head, body, signature = found["good"].split(".")
    pss = ("-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1")
    for name, answer, token in (
        ("PS256", good, sign({"alg": "PS256"}, claims(), *pss)), ("PS256 that is RS256", bad, sign({"alg": "PS256"}, claims())),
        ("no kid", good, sign({"kid": None}, claims())), ("unknown kid", bad, sign({"kid": "2"}, claims())),
        ("no alg", bad, sign({"alg": None}, claims())), ("unknown alg", bad, sign({"alg": "RS1"}, claims())),
        ("crit", bad, sign({"crit": ["exp"]}, claims())), ("other typ", good, sign({"typ": "at+jwt"}, claims())),
        ("none", bad, tokens.unsigned({"alg": "none"}, claims()) + "."), ("no signature", bad, f"{head}.{body}."),
        ("another's signature", bad, f"{found['any iss'].rsplit('.', 1)[0]}.{signature}"),
        ("two parts", bad, f"{head}.{body}"), ("four parts", bad, f"{head}.{body}.{signature}.{signature}"),
        ("no JWT", bad, "opaque"), ("padding", good, f"{head}.{body}.{signature}=="),
    ):
        found[name], expected[name] = token, answer
    check("SIGNED", found, expected, now)


@SUITE.case
def issuer_and_audience(_: Context) -> None:
    """A listener of its own demands an issuer and an audience, and ends sessions sooner."""
    now, good, bad = int(time.time()), ("", 30), (REFUSED, 0)
    right: dict[str, object] = {"iss": ISSUER, "aud": "kafka", "client": "app"}
    judged = {
        "good": (good, right), "one of two": (good, {**right, "aud": ["x", "other"]}),
        "other aud": (bad, {**right, "aud": "x"}), "no aud": (bad, {**right, "aud": None}),
        "other iss": (bad, {**right, "iss": f"{ISSUER}/"}), "no iss": (bad, {**right, "iss": None}),
        "no client": (bad, {**right, "client": None}), "number as client": (bad, {**right, "client": 7}),
        "no sub": (good, {**right, "sub": None}),
    }
    found = {name: STATE["provider"].sign({}, claims(**changes)) for name, (_, changes) in judged.items()}
    check("STRICT", found, {name: answer for name, (answer, _) in judged.items()}, now)


@SUITE.case
def unsecured_tokens(_: Context) -> None:
    """Nobody signs them, but their claims count."""
    now, good, bad = int(time.time()), ("", 60), (REFUSED, 0)
    scope = {"scope": ["b", "a"]}
    lacking = ('{"status":"insufficient_scope", "scope":"[a, b]"}', 0)
    judged = {
        "good": (good, claims(**scope)), "no iat": (good, claims(iat=None, **scope)),
        "expired just now": (("", 0), claims(exp=now - 2, **scope)), "expired": (bad, claims(exp=now - 10, **scope)),
        "iat to come": (bad, claims(iat=now + 20, **scope)), "no sub": (bad, claims(sub=None, **scope)),
        "one scope": (lacking, claims(scope="a")), "no scope": (lacking, claims()),
    }
    found = {name: tokens.unsigned({"alg": "none"}, body) + "." for name, (_, body) in judged.items()}
    expected = {name: answer for name, (answer, _) in judged.items()}
    found["signed"], expected["signed"] = STATE["provider"].sign({}, claims(**scope)), bad
    check("UNSECURED", found, expected, now)


@SUITE.case
def client_messages(_: Context) -> None:
    """What is around the token (RFC 7628). Another scheme than Bearer is left out: Apache Kafka fails to answer it."""
    token = STATE["provider"].sign({}, claims())
    other = ("Authentication failed: Client requested an authorization id (bob) that is different from the token's principal name"
             " (alice)")
    wrong = []
    for message, expected in {
        f"n,,\1auth=Bearer {token}\1\1": "", f"n,a=alice,\1auth=bearer   {token}\1\1": "",
        f"n,a=bob,\1auth=Bearer {token}\1\1": other, f"n,,\1auth=Bearer {token}\1key=a value\1\1": "",
        f"n,,\1host=a\1port=1\1auth=Bearer {token}\1\1": "", f"n,,\1auth=Bearer {token}\1key1=a\1\1": MALFORMED,
        f"n,,\1auth=Bearer {token}\1key=\1\1": MALFORMED, f"n,,\1auth=Bearer {token}\1": MALFORMED,
        f"n,,auth=Bearer {token}": MALFORMED, f"y,,\1auth=Bearer {token}\1\1": MALFORMED, "n,,\1host=a\1\1": MALFORMED,
        "n,,\1\1": MALFORMED, "\1": MALFORMED, "": MALFORMED, "\0alice\0alice-secret": MALFORMED,
        f"n,,\1auth=Bearer {token}\1key={'x' * 40000}\1\1": "",
    }.items():
        error, _seconds = log_in("SIGNED", message)
        if error != expected:
            wrong.append(f"{message.replace(token, 'TOKEN')[:80]!r}: {error!r}, expected {expected!r}")
    assert not wrong, "; ".join(wrong)
