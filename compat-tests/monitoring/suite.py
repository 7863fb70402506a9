"""Prometheus' own tools read the page of metrics and the alert rules; a Prometheus that scrapes a busy broker has data for each query
of the dashboards."""

import base64
import math
import random
import re
import struct
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable
from itertools import combinations
from pathlib import Path
from typing import Any

from harness import schema, session, tools, wire
from harness.broker import free_port
from harness.context import Context
from harness.secured import Secured
from harness.suite import Suite
from monitoring import situations, three_nodes
from monitoring.dashboards import DASHBOARDS, Dashboard, Query, Variable
from monitoring.load import USER, Load
from monitoring.server import PAGE_PASSWORD, REPOSITORY, RULES, Prometheus, Refused

SUITE = Suite("prometheus", "Prometheus 2.42", alone=True)
SUITES = [SUITE, three_nodes.SUITE, situations.SUITE]
HERE = Path(__file__).resolve().parent
# What dashboards made for Apache Kafka ask for, one selector a line.
STOCK = REPOSITORY / "crates/broker/tests/integration/metrics/stock.txt"
# What the linter holds against names and labels that stock dashboards ask for; anything else is a fault of ours.
ASKED_FOR = re.compile(r'should (?:not )?have "_(?:total|count|sum)" suffix|should not have "quantile" label|'
                       r"should not contain abbreviated units|not 'camelCase'")
PATIENCE_S = 60
LIVE: dict[str, Prometheus] = {}


def promtool(*arguments: str | Path, page: str = "") -> tuple[int, str]:
    """Exit code and output."""
    done = subprocess.run([tools.program("promtool", "prometheus"), *arguments], input=page, capture_output=True,
                          text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def live(context: Context) -> Prometheus:
    """A Prometheus that scrapes a broker under load; the same for all cases."""
    if "prometheus" not in LIVE:
        folder, port = Path(tempfile.mkdtemp(dir=context.temp())), free_port()
        site = Secured(folder, [USER])
        (folder / "tier").mkdir()
        broker = context.own_broker({**site.properties(), "ottla.http.listener": f"127.0.0.1:{port}", "ottla.http.password": PAGE_PASSWORD,
                                     "ottla.schema.registry.listener": f"127.0.0.1:{free_port()}",
                                     "ottla.topic.trash.retention.ms": "3600000", "ottla.remote.storage.url": f"file://{folder}/tier",
                                     "remote.log.manager.task.interval.ms": "500", "rlmm.config.remote.log.metadata.topic.num.partitions": "1"})
        prometheus = Prometheus(folder / "prometheus", [f"127.0.0.1:{port}"])
        context.on_close(prometheus.close)
        prometheus.wait_for_data()
        load = Load(broker.bootstrap, site)
        context.on_close(load.close)
        LIVE["prometheus"] = prometheus
    return LIVE["prometheus"]


def has_values(prometheus: Prometheus, query: Query) -> str:
    """What is wrong with the data of a query, or "". Each label of the legend has to be there, and a value other than 0."""
    try:
        now, before = prometheus.query(query.expression), prometheus.query_range(query.expression)
    except Refused as reason:
        return f"refused: {reason}"
    if not now or not before:
        return "no data"
    missing = query.labels() - {label for series in now for label in series["metric"]}
    if missing:
        return f"no label {', '.join(sorted(missing))}"
    values = [float(value) for series in before for _, value in series["values"]]
    if not any(math.isfinite(value) for value in values):
        return f"only {values[0]}"
    if not any(values) and not query.is_quiet():
        return "only 0"
    return ""


def wait_for(check: Callable[[Any], str], wanted: list[Any]) -> list[str]:
    """Until `check` finds nothing wrong with any of `wanted`, or `PATIENCE_S` are over; then what is still wrong."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        faults = {one: fault for one in wanted if (fault := check(one))}
        if not faults or time.monotonic() > deadline:
            return [f"{getattr(one, 'name', one)}: {fault}" for one, fault in faults.items()]
        wanted = list(faults)
        time.sleep(0.5)


@SUITE.case
def page_is_read(context: Context) -> None:
    """`promtool check metrics` understands a page with topics, and finds nothing but names that Kafka's dashboards need."""
    port = free_port()
    broker = context.own_broker({"ottla.http.listener": f"127.0.0.1:{port}"})
    with wire.Connection(broker.bootstrap) as connection:
        session.create_topic(connection, context.topic("shown"))
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as answer:
        page = answer.read().decode()
    assert context.topic("shown") in page
    code, output = promtool("check", "metrics", page=page)
    assert code in (0, 3), output
    wrong = [line for line in output.splitlines() if not ASKED_FOR.search(line)]
    assert not wrong, wrong[:5]


def protobuf_field(number: int, content: bytes) -> bytes:
    return bytes([number << 3 | 2]) + wire.uvarint(len(content)) + content


def pushed_metrics(seed: int) -> bytes:
    """300 gauges in OpenTelemetry's format, whose names and attributes have what is special in Prometheus' format."""
    pick = random.Random(seed)
    pieces = ["_", "__", "__name__", "name", "le", "quantile", "metric", "job", "1", "a", ".", " ", "#", ",", "=", "{", "}", '"',
              "\\", "\n", "\r", "\0", "\xe4", "\U0001f600"]

    def text() -> bytes:
        return "".join(pick.choices(pieces, k=pick.randrange(4))).encode()

    gauges = b""
    for _ in range(300):
        point = b"\x21" + struct.pack("<d", pick.choice([1, -0.0, 1e308, 5e-324, math.inf, -math.inf, math.nan]))
        for _ in range(pick.randrange(4)):
            point += protobuf_field(7, protobuf_field(1, text()) + protobuf_field(2, protobuf_field(1, text())))
        gauges += protobuf_field(2, protobuf_field(1, text()) + protobuf_field(5, protobuf_field(1, point)))
    return protobuf_field(1, protobuf_field(2, gauges))


@SUITE.case
def no_client_breaks_the_page(context: Context) -> None:
    """With generated names and values from a client, `promtool check metrics` and a scrape accept the page."""
    port = free_port()
    broker = context.own_broker({"ottla.http.listener": f"127.0.0.1:{port}", "ottla.http.password": PAGE_PASSWORD,
                                 "ottla.client.metrics.enable": "true"})
    with wire.Connection(broker.bootstrap) as connection:
        connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [
            {"resource_type": 16, "resource_name": "all", "configs": [{"name": "metrics", "config_operation": 0, "value": "*"}]}]})
        for seed in range(5):
            known = connection.call(schema.GET_TELEMETRY_SUBSCRIPTIONS, 0, {"client_instance_id": wire.NO_UUID})
            pushed = connection.call(schema.PUSH_TELEMETRY, 0, {
                "client_instance_id": known["client_instance_id"], "subscription_id": known["subscription_id"],
                "metrics": pushed_metrics(seed)})
            assert pushed["error_code"] == 0, pushed
    login = base64.b64encode(f"ottla:{PAGE_PASSWORD}".encode()).decode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}/metrics", headers={"Authorization": f"Basic {login}"})
    with urllib.request.urlopen(request, timeout=10) as answer:
        page = answer.read().decode()
    code, output = promtool("check", "metrics", page=page)
    assert code in (0, 3) and not re.search(r"(?m)^ottla_client_metric .*label$", output), output[:1000]
    written = page.count("\nottla_client_metric{")
    prometheus = Prometheus(Path(tempfile.mkdtemp(dir=context.temp())) / "prometheus", [f"127.0.0.1:{port}"])
    context.on_close(prometheus.close)
    prometheus.wait_for_data()
    scraped = prometheus.query("ottla_client_metric")
    assert len(scraped) == written > 1000, (len(scraped), written)


@SUITE.case
def rules_are_right(_context: Context) -> None:
    """`promtool check rules` and the unit tests of the rules. Each alert has a test in which it fires."""
    for arguments in (("check", "rules", RULES), ("test", "rules", HERE / "alerts.test.yml")):
        code, output = promtool(*arguments)
        assert code == 0, output
    assert not situations.untested_alerts(), situations.untested_alerts()


@SUITE.case
def panels_have_incidents(_context: Context) -> None:
    """A case raises each panel that is green or 0 in a healthy cluster."""
    assert not situations.untested_panels(), situations.untested_panels()


@SUITE.case
def dashboards_are_uniform(_context: Context) -> None:
    """Each has a uid of its own; each panel has a title, a description, a unit, the chosen data source, and a place of its own."""
    assert DASHBOARDS
    dashboards = [Dashboard(file) for file in DASHBOARDS]
    assert len({one.content["uid"] for one in dashboards}) == len(dashboards), "two dashboards have the same uid"
    for dashboard in dashboards:
        places: dict[int, dict[str, int]] = {}
        for panel in dashboard.panels():
            name = f"{dashboard.name}: {panel['title']}"
            assert panel["description"].endswith("."), f"{name} has no description"
            assert panel["type"] == "table" or panel["fieldConfig"]["defaults"]["unit"], f"{name} has no unit"
            # A range query would show its last sample, however old that is.
            assert panel["type"] == "timeseries" or all(one.get("instant") for one in panel["targets"]), f"{name} is not an instant query"
            for one in (panel, *panel["targets"]):
                assert one["datasource"] == {"type": "prometheus", "uid": "${datasource}"}, f"{name} has its own data source"
            assert panel["id"] not in places, f"{name}: another panel has its id"
            places[panel["id"]] = panel["gridPos"]
        for one, other in combinations(places.values(), 2):
            beside = any(a[start] + a[size] <= b[start] for a, b in ((one, other), (other, one)) for start, size in (("x", "w"), ("y", "h")))
            assert beside, f"{dashboard.name}: panels overlap at {one} and {other}"


@SUITE.case
def dashboards_have_data(context: Context) -> None:
    """Every variable has values, and every query of every panel has data."""
    prometheus = live(context)
    dashboards = [Dashboard(file) for file in DASHBOARDS]
    variables = [variable for dashboard in dashboards for variable in dashboard.variables()]

    def has_choices(variable: Variable) -> str:
        return "" if prometheus.get(f"label/{variable.label}/values", **{"match[]": variable.selector}) else "no values"
    queries = [query for dashboard in dashboards for query in dashboard.queries()]
    assert len(queries) > len(dashboards), "no queries found"
    faults = wait_for(has_choices, variables) + wait_for(lambda query: has_values(prometheus, query), queries)
    assert not faults, f"{len(faults)} of {len(queries)}: {'; '.join(faults)}"


@SUITE.case
def faults_of_queries_are_found(context: Context) -> None:
    """A wrong metric, label, function or selector."""
    prometheus = live(context)
    up = Query("right", "up", "{{job}}")
    assert not wait_for(lambda query: has_values(prometheus, query), [up])
    for expression, legend, fault in (("upp", "", "no data"), ("up", "{{topic}}", "no label topic"), ("rates(up[1m])", "", "refused"),
                                      ("up * 0", "", "only 0"), ("up * 0 / 0", "", "only nan")):
        found = has_values(prometheus, Query("wrong", expression, legend))
        assert found.startswith(fault), f"{expression} {legend}: {found!r}, expected {fault!r}"


@SUITE.case
def stock_dashboards_have_data(context: Context) -> None:
    """Each series that dashboards made for Apache Kafka select is there after a scrape, with the labels that they name."""
    prometheus = live(context)
    selectors = [line for line in STOCK.read_text().splitlines() if line and not line.startswith("#")]
    assert len(selectors) > 100
    doubled = [selector for selector, times in Counter(selectors).items() if times > 1]
    assert not doubled, doubled
    faults = wait_for(lambda selector: "" if prometheus.query(selector) else "no data", selectors)
    assert not faults, f"{len(faults)} of {len(selectors)}: {'; '.join(faults)}"


@SUITE.case
def rules_are_evaluated(context: Context) -> None:
    """Each recording rule has data, and no alert fires on a broker that only has difficult clients."""
    prometheus = live(context)

    def rules() -> list[dict[str, Any]]:
        return [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    faults = wait_for(lambda _: "; ".join(rule.get("lastError", rule["health"]) for rule in rules() if rule["health"] != "ok"), ["rules"])
    assert not faults, faults
    recorded = [rule["name"] for rule in rules() if rule["type"] == "recording"]
    faults = wait_for(lambda name: "" if prometheus.query(name) else "no data", recorded)
    assert recorded and not faults, faults
    firing = [one["labels"] for one in prometheus.get("alerts")["alerts"] if one["state"] == "firing"]
    assert not firing, firing
