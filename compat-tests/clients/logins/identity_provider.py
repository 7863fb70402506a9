"""An identity provider on loopback, with the addresses that Strimzi's library uses."""

import base64
import json
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

from harness.context import Context
from harness.tokens import Provider

ISSUER = "https://id.example.com"
SECRET = "client-secret-7c1"
Claims = dict[str, object]


class IdentityProvider:
    """Each client has the secret `SECRET`, and gets tokens with the name `service-account-ID`. While it `hangs`, nothing is answered."""

    def __init__(self, context: Context) -> None:
        self.signer = Provider(context.temp(), "own")
        # The claims of each token that `issue` has made.
        self.issued: dict[str, Claims] = {}
        # Further claims: of the userinfo for a token, and of the tokens that clients get for their secret.
        self.user_info: dict[str, Claims] = {}
        self.of_clients: Claims = {}
        self.hangs, self.waiting, self.lock = False, 0, threading.Lock()
        provider = self

        class Handler(BaseHTTPRequestHandler):
            """Answers all addresses."""

            def do_GET(self) -> None:
                form = parse_qs(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
                with provider.lock:
                    provider.waiting += provider.hangs
                if provider.hangs:
                    self.rfile.read(1)
                    return
                status, body = provider.answer(self.path, self.headers.get("Authorization", ""), form)
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(body).encode())

            do_POST = do_GET

            def log_message(self, format: str, *args: object) -> None:
                """Not needed."""

        class Server(ThreadingHTTPServer):
            """Takes many connections at once."""

            request_queue_size = 200

        server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        context.on_close(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"

    def claims(self, user: str) -> Claims:
        """Those of a token that passes all checks."""
        now = int(time.time())
        return {"iss": ISSUER, "sub": f"id-of-{user}", "preferred_username": user, "aud": "kafka", "typ": "Bearer", "iat": now,
                "exp": now + 3600, "jti": uuid.uuid4().hex}

    def issue(self, claims: Claims, header: Claims | None = None) -> str:
        """A signed token, for which the introspection gives the same claims."""
        with self.lock:
            token = self.signer.sign(header or {}, claims)
        self.issued[token] = {name: value for name, value in claims.items() if value is not None}
        return token

    def answer(self, path: str, login: str, form: dict[str, list[str]]) -> tuple[int, Claims]:
        scheme, _, secret = login.partition(" ")
        if path == "/keys":
            [key] = json.loads(self.signer.jwks.read_text())["keys"]
            return 200, {"keys": [key, {name: value for name, value in key.items() if name != "use"} | {"kid": "without-use"}]}
        if path == "/userinfo":
            info = {"sub": "of-userinfo", "preferred_username": "of-userinfo", **self.user_info.get(secret, {})}
            return (200, info) if secret in self.issued else (401, {})
        client, _, password = base64.b64decode(secret).decode().partition(":")
        if (scheme, password) != ("Basic", SECRET):
            return 401, {"error": "invalid_client"}
        if path == "/token":
            return 200, {"access_token": self.issue(self.claims(f"service-account-{client}") | self.of_clients), "expires_in": 3600}
        [token] = form.get("token", [""])
        return 200, {"active": token in self.issued, **self.issued.get(token, {})}
