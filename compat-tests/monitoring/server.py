"""A Prometheus server of this run: it scrapes brokers, and answers queries."""

import json
import signal
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from http import HTTPStatus
from pathlib import Path
from typing import Any

from harness import tools
from harness.broker import free_port

REPOSITORY = tools.ROOT.parent
SETTINGS = REPOSITORY / "deploy/prometheus/prometheus.yml"
RULES = REPOSITORY / "grafana/alerts/broker.rules.yml"
# A secured broker names topics and groups only with it. One without a password ignores it.
PAGE_PASSWORD = "for-prometheus"
SCRAPE_INTERVAL_S = 0.5
START_TIMEOUT_S = 60


class Refused(Exception):
    """Prometheus does not understand the query; the message says why."""


def settings(targets: list[str], rules: Path, own_address: str) -> str:
    """The repository's settings for Prometheus, with the addresses of the brokers, the folder of the alert rules and short intervals.
    It also scrapes itself, as an example of a target that is no broker."""
    text = SETTINGS.read_text()
    interval = f"{SCRAPE_INTERVAL_S * 1000:.0f}ms"
    for old, new in {
        '["ottla:9404"]': json.dumps(targets),
        "job_name: ottla": f"job_name: ottla\n    basic_auth: {{username: ottla, password: {PAGE_PASSWORD}}}",
        "scrape_interval: 15s": f"scrape_interval: {interval}\n  evaluation_interval: {interval}",
        "scrape_configs:": f"scrape_configs:\n  - {{job_name: prometheus, static_configs: [{{targets: ['{own_address}']}}]}}",
        "rule_files:": f"rule_files:\n  - {REPOSITORY}/deploy/prometheus/*.rules.yml",
        "/etc/prometheus/rules": str(rules),
    }.items():
        assert text.count(old) == 1, f"{SETTINGS} has {text.count(old)} times {old!r}"
        text = text.replace(old, new)
    return text


class Prometheus:
    """It listens on loopback and keeps its data in `folder`."""

    def __init__(self, folder: Path, targets: list[str], rules: Path = RULES.parent) -> None:
        folder.mkdir()
        self.address = f"127.0.0.1:{free_port()}"
        self.file = folder / "prometheus.yml"
        self.rules = rules
        self.file.write_text(settings(targets, rules, self.address))
        self.log = folder / "output"
        self.started = time.time()
        with open(self.log, "wb") as output:
            self.process = subprocess.Popen(
                [tools.program("prometheus", "prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                 f"--web.listen-address={self.address}"],
                cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)

    def set_targets(self, targets: list[str]) -> None:
        """As service discovery would."""
        self.file.write_text(settings(targets, self.rules, self.address))
        self.process.send_signal(signal.SIGHUP)

    def wait_for_data(self) -> None:
        """Until it has scraped a broker."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while not self.has_data():
            assert self.process.poll() is None and time.monotonic() < deadline, f"no data: {self.log.read_text()[-1000:]}"
            time.sleep(0.1)

    def has_data(self) -> bool:
        try:
            return bool(self.query("ottla_build_info"))
        except urllib.error.URLError:
            return False

    def get(self, path: str, **parameters: str | float) -> Any:
        """The `data` of an answer of its HTTP API."""
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=30) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == HTTPStatus.SERVICE_UNAVAILABLE:  # It is still starting.
                raise
            raise Refused(json.load(error)["error"]) from None

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series that an expression has now."""
        return self.get("query", query=expression)["result"]

    def query_range(self, expression: str) -> list[dict[str, Any]]:
        """The series that an expression had since the start."""
        return self.get("query_range", query=expression, start=self.started, end=time.time(), step=SCRAPE_INTERVAL_S)["result"]

    def is_firing(self, alert: str, labels: dict[str, str]) -> bool:
        """Whether the alert fires now, with these labels among its own."""
        wanted = {**labels, "alertname": alert}.items()
        return any(one["state"] == "firing" and wanted <= one["labels"].items() for one in self.get("alerts")["alerts"])

    def firing(self) -> set[str]:
        """The names of the alerts that fire now."""
        return {one["labels"]["alertname"] for one in self.get("alerts")["alerts"] if one["state"] == "firing"}

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
