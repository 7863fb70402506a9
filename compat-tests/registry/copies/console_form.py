"""A form of the console, which changes text as a browser does."""

import http.client
import re
from html.parser import HTMLParser
from urllib.parse import urlencode


class Form(HTMLParser):
    """The form at `path` of the page at `address`."""

    def __init__(self, address: str, path: str) -> None:
        super().__init__()
        self.address = address
        self.path = path
        self.fields: dict[str, str] = {}
        self.area = ""
        self.choice = ""
        self.page = ""
        # A new form waits only some seconds for its record, which a busy machine can exceed.
        assert any(self.request(None) == 200 and self.is_filled_in() for _ in range(5)), f"{path}: {self.text()}"

    def is_filled_in(self) -> bool:
        return self.fields.get("to-topic") != "" and not self.fields.get("warned")

    def request(self, body: str | None) -> int:
        connection = http.client.HTTPConnection(self.address, timeout=120)
        headers = {"Origin": f"http://{self.address}", "Content-Type": "application/x-www-form-urlencoded"} if body else {}
        connection.request("POST" if body else "GET", self.path, body, headers)
        response = connection.getresponse()
        self.page = response.read().decode()
        connection.close()
        self.fields = {}
        self.feed(re.sub(r"\r\n?", "\n", self.page).replace("\0", "\ufffd").replace("\">\n", "\">"))
        return response.status

    def submit(self, **typed: str) -> bool:
        """Whether it was carried out. Otherwise this object now has the page that came back."""
        fields = {**self.fields, **{name.replace("_", "-"): text for name, text in typed.items()}}
        return self.request(urlencode({name: text.replace("\n", "\r\n") for name, text in fields.items()})) == 303

    def send(self, **typed: str) -> None:
        assert self.submit(**typed), f"{self.path} with {typed!r:.300}: {self.text()}"

    def send_after_preview(self, **typed: str) -> None:
        assert not self.submit(**typed) and 'id="execute"' in self.page, self.text()
        self.send(execute="on")

    def text(self) -> str:
        return re.sub(r"<[^>]*>", " ", self.page.partition("<main")[2])[:1000]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        has = dict(attrs)
        name = has.get("name") or ""
        value = has.get("value") or ""
        if tag == "input" and has.get("type") == "checkbox":
            self.fields[name] = "on" if "checked" in has else ""
        elif tag == "input":
            self.fields[name] = value if has.get("type") == "hidden" else value.replace("\n", "")
        elif tag == "textarea":
            self.area = name
            self.fields[name] = ""
        elif tag == "select":
            self.choice = name
        elif tag == "option" and self.choice and (self.choice not in self.fields or "selected" in has):
            self.fields[self.choice] = value

    def handle_data(self, data: str) -> None:
        if self.area:
            self.fields[self.area] += data

    def handle_endtag(self, tag: str) -> None:
        self.area = ""
        if tag == "select":
            self.choice = ""
