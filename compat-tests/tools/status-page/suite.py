"""The status page as people see it: in headless Chromium, beside real clients."""

import http.client
import json
import re
import shutil
import signal
import subprocess
import tempfile
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from harness import registry, session, tools, wire
from harness.broker import Ottla, Started, free_port
from harness.browser import Browser
from harness.context import Context
from harness.kcat import kcat
from harness.suite import Suite
from harness.voters import PATIENCE_S, REPLICATED, VOTERS, Voters
from harness.waiting import assert_eventually, retrying

SUITE = Suite("status-page", "Chromium", needs={"*": "!all-nodes-agree"})
SUITES = [SUITE]
CLIENT = "<script>document.title='wrong'</script>"
GROUP = "<img src=/ onerror=document.title='wrong'>/../&amp;\"'"
LONG = "x" * 249
RECORDS, READ = 100, 10
# Its records are, from offset 0: markup, JSON of 1 MB, and bytes.
ODD = "odd"
MARKUP = f"</pre></article>{CLIENT}{GROUP}"


@dataclass
class Scene:
    """A broker with traffic, and a browser."""

    broker: Ottla
    url: str
    topic: str
    browser: Browser


SCENES: dict[int, Scene] = {}


def scene(context: Context) -> Scene:
    """Made for the first case. A group with a hostile name has read some records, and has a member."""
    if id(context) in SCENES:
        return SCENES[id(context)]
    port, topic = free_port(), context.topic("orders")
    broker = context.own_broker({"ottla.http.listener": f"127.0.0.1:{port}"})
    with wire.Connection(broker.bootstrap) as connection:
        for name in (topic, LONG, ODD):
            session.create_topic(connection, name)
    produce(broker, topic)
    large = json.dumps({"items": [{"number": number} for number in range(47_000)], "end": "the last word"})
    kcat("-b", broker.bootstrap, "-P", "-t", ODD, "-p", "0", "-K", "|", "-H", f"<script>={GROUP}",
         input=f"{MARKUP}|{MARKUP}\n{LONG}|{large}\n".encode() + b"\xff|" + bytes(range(11, 124)) + b"\n")
    options = ["-b", broker.bootstrap, "-X", f"client.id={CLIENT}", "-X", "auto.offset.reset=earliest"]
    # Commits what it has read, and leaves.
    kcat(*options, "-G", GROUP, "-c", str(READ), topic, stdout=subprocess.DEVNULL)
    # A member that reads another topic, so that the lag in the first one stays.
    reader = subprocess.Popen([tools.program("kcat", "kcat"), *options, "-G", GROUP, LONG],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    context.on_close(lambda: (reader.kill(), reader.wait()))
    browser = Browser()
    context.on_close(browser.close)
    log_in(browser, broker)
    context.on_close(lambda: SCENES.pop(id(context)))
    SCENES[id(context)] = made = Scene(broker, f"http://127.0.0.1:{port}", topic, browser)
    return made


def log_in(browser: Browser, broker: Started) -> None:
    """Opens the URL that the broker has printed."""
    assert_eventually(broker.page_token, "the token")
    browser.open(f"http://{broker.properties['ottla.http.listener']}/?token={broker.page_token()}")


def produce(broker: Started, topic: str) -> None:
    kcat("-b", broker.bootstrap, "-P", "-t", topic, input=b"record\n" * RECORDS)


def pages(shown: Scene) -> list[str]:
    """Every kind of page."""
    group = urllib.parse.quote(GROUP, safe="")
    paths = ["/", "/topics", "/groups", "/clients", "/events", f"/topics/{shown.topic}", f"/topics/{LONG}", f"/groups/{group}",
             f"/groups/{urllib.parse.quote(CLIENT, safe='')}", f"/topics/{LONG}/records", f"/topics/{ODD}/records",
             f"/topics/{ODD}/records?partition=0&offset=0", f"/topics/{ODD}/records?text={group}&key={group}&from={group}"]
    return [shown.url + path for path in paths]


@SUITE.case
def lag_is_shown(context: Context) -> None:
    """A group that has read some records is on the first page with the rest, and grows while the page is open."""
    shown = scene(context)
    browser = shown.browser
    browser.screen(1280, 900)
    browser.open(f"{shown.url}/")
    lag = "[...document.querySelectorAll('td[data-title=Lag]')].map(cell => cell.innerText).join()"
    browser.wait("the consumer is a member", "document.querySelector('td[data-title=Members]')?.innerText === '1'")
    assert browser.value(lag) == str(RECORDS - READ), browser.text()
    browser.value("window.isSame = true")
    produce(shown.broker, shown.topic)
    browser.wait("the lag has grown", f"{lag} === '{2 * RECORDS - READ}'")
    assert browser.value("window.isSame"), "the page was loaded again, not updated"


@SUITE.case
def names_stay_text(context: Context) -> None:
    """Markup in the names of clients and groups is shown as it is, and nothing of it runs."""
    shown = scene(context)
    browser = shown.browser
    for url in pages(shown):
        browser.open(url)
        found = browser.value("document.querySelectorAll('img, script:not([src=\"/status.js\"])').length")
        assert found == 0 and browser.value("document.title").endswith(" · Ottla node 1"), url
    for path, name in (("/clients", CLIENT), ("/groups", GROUP)):
        browser.open(shown.url + path)
        assert name in browser.text(), browser.text()
    browser.follow("td a")
    assert browser.value("document.querySelector('h1').innerText") == GROUP
    assert CLIENT in browser.text(), "the member's client id"


@SUITE.case
def records_stay_text(context: Context) -> None:
    """Markup is shown as it is, bytes in hex, and a record of 1 MB in part, and in full on its own page."""
    shown = scene(context)
    browser = shown.browser
    browser.open(f"{shown.url}/topics/{ODD}")
    browser.follow(".title a")
    values = browser.value("[...document.querySelectorAll('.record pre')].map(block => block.textContent)")
    assert values[0].startswith("000000  0b 0c 0d") and values[2] == MARKUP, values
    assert values[1].startswith('{\n  "items": [\n    {\n      "number": 0') and len(values[1]) < 1000, values[1]
    browser.value("document.querySelectorAll('.entry summary').forEach(row => row.click())")
    assert f"key {MARKUP}" in browser.text(), browser.text()
    cells = browser.value("[...document.querySelector('table.headers').querySelectorAll('th, td')].map(cell => cell.textContent)")
    assert cells == ["<script>", GROUP], cells
    browser.follow(".record .note a")
    assert browser.value("JSON.parse(document.querySelector('.record pre').textContent).end") == "the last word"


@SUITE.case
def a_record_is_found(context: Context) -> None:
    """The form finds a text among many records, and at the end of a large one."""
    shown = scene(context)
    browser, topic = shown.browser, "many"
    kcat("-b", shown.broker.bootstrap, "-P", "-t", topic, "-z", "lz4", input=b"".join(b"order %d.\n" % n for n in range(100_000)))
    for name, text in ((topic, "order 4711."), (ODD, "the last word")):
        browser.open(f"{shown.url}/topics/{name}/records")
        browser.value(f"document.querySelector('[name=text]').value = {json.dumps(text.upper())}")
        browser.follow("form button")
        while browser.value("!document.querySelector('.record') && !!document.querySelector('#further')"):
            browser.follow("#further")
        assert browser.value("[...document.querySelectorAll('[open] .record mark')].map(mark => mark.textContent)") == [text], browser.text()


@SUITE.case
def records_are_rows_that_follow(context: Context) -> None:
    """A committed offset leads to its record. A list has a row for each record, and follows new ones unless one is open."""
    shown = scene(context)
    browser = shown.browser
    browser.screen(1280, 900)
    browser.open(f"{shown.url}/groups/{urllib.parse.quote(GROUP, safe='')}")
    assert f"{CLIENT}\" at 127.0.0.1 (member" in browser.text(), "the last rebalances"
    browser.follow("td[data-title=Committed] a")
    assert browser.value("[...document.querySelectorAll('[open] .about a')].map(link => link.innerText)") == [f"offset {READ}"]

    def write(value: bytes) -> None:
        kcat("-b", shown.broker.bootstrap, "-P", "-t", "followed", input=value)

    write(b"old\n" * 30)
    browser.open(f"{shown.url}/topics/followed/records")
    assert browser.value("[...document.querySelectorAll('.entry')].filter(row => row.getBoundingClientRect().bottom < 900).length") >= 20
    browser.follow("#follow")
    write(b"new\n")
    browser.wait("the new record is first", "document.querySelector('.entry summary').innerText.endsWith('new')")
    browser.value("document.querySelector('.entry summary').click()")
    write(b"newer\n")
    browser.value("update().then(() => window.isUpdated = true)")
    browser.wait("an update", "window.isUpdated")
    assert browser.value("document.querySelector('.entry pre').innerText") == "new" and "newer" not in browser.text()
    browser.value("document.querySelector('.entry summary').click()")
    browser.wait("the list goes on", "document.querySelector('.entry summary').innerText.endsWith('newer')")


@SUITE.case
def a_record_leads_to_its_schema(context: Context) -> None:
    """The page of a schema shows the versions of its subject, and what has changed between them."""
    browser, address = scene(context).browser, f"127.0.0.1:{free_port()}"
    broker = registry.broker_with_registry(context, {"ottla.http.listener": address})
    fields = [{"name": "id", "type": "int"}, {"name": "note", "type": "string", "default": CLIENT}]
    ids = [registry.Registry(broker).register("typed-value", {"type": "record", "name": "Order", "fields": fields[:count]}) for count in (1, 2)]
    kcat("-b", broker.bootstrap, "-P", "-t", "typed", input=b"\0" + ids[0].to_bytes(4) + b"\x0e\n")
    log_in(browser, broker)
    browser.open(f"http://{address}/topics/typed/records")
    browser.follow(".about .tag a")
    added = browser.value("[...document.querySelectorAll('ins')].map(line => line.innerText).join()")
    assert '"name": "note"' in added and CLIENT in added and not browser.value("document.querySelectorAll('del').length"), browser.text()
    assert browser.value("document.querySelector('article:has([open]) a').innerText") == "Version 1"
    browser.open(f"http://{address}/events")
    assert f"registered schema {ids[1]} as version 2 of subject typed-value" in browser.text()


@SUITE.case
def a_deleted_topic_is_explained(context: Context) -> None:
    """The first page and the address of the topic say who has deleted it."""
    shown = scene(context)
    with wire.Connection(shown.broker.bootstrap) as connection:
        session.create_topic(connection, "doomed")
    subprocess.run([shown.broker.binary, "topic", "delete", "doomed", "-b", shown.broker.bootstrap], check=True, capture_output=True)
    for path in ("/", "/topics/doomed"):
        shown.browser.open(shown.url + path)
        assert re.search("deleted topic doomed .* User:ANONYMOUS with ottla at 127.0.0.1", shown.browser.text()), shown.browser.text()


@SUITE.case
def records_are_not_for_everybody(context: Context) -> None:
    """Only with the token, and if the broker has ACLs, only with a password that is meant for records."""
    def status(url: str, path: str, **headers: str) -> int:
        connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=30)
        try:
            connection.request("GET", path, headers=headers)
            return connection.getresponse().status
        finally:
            connection.close()

    url, path = scene(context).url, f"/topics/{ODD}/records"
    token = f"?token={scene(context).broker.page_token()}"
    assert (status(url, path + token), status(url, path), status(url, f"{path}?token=")) == (200, 403, 403)
    assert (status(url, f"/schemas/1{token}"), status(url, "/schemas/1")) == (404, 403)
    for other in (f"/topics/{ODD}%2Frecords", f"/topics/{ODD}/%72ecords", f"{path}/"):
        assert status(url, other) == 404, other
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    password = {"ottla.http.password": "x"}
    for login, expected in (({}, (403, 403)), (password, (401, 403)), ({**password, "ottla.http.records.enable": "true"}, (401, 200))):
        address = f"127.0.0.1:{free_port()}"
        produce(context.own_broker({"ottla.http.listener": address, **acls, **login}), ODD)
        assert (status(address, path), status(address, path, Authorization="Basic b3R0bGE6eA==")) == expected


@SUITE.case
def old_data_is_marked(context: Context) -> None:
    """A proxy answers in the place of the broker, with an error or with its own login page. Then the broker is back."""
    shown = scene(context)
    for status in (502, 200):
        shown.browser.open(shown.url)
        shown.browser.value(f"void (window.real = fetch, window.fetch = async () => new Response('proxy', {{status: {status}}}))")
        shown.browser.wait("the notice is shown", "!document.getElementById('stale').hidden")
    shown.browser.value("void (window.fetch = window.real)")
    shown.browser.wait("the notice is gone", "document.getElementById('stale').hidden")


@SUITE.case
def fits_a_phone(context: Context) -> None:
    """No page scrolls sideways on a screen of 375 pixels."""
    shown = scene(context)
    shown.browser.screen(375, 667)
    for url in pages(shown):
        shown.browser.open(url)
        width = shown.browser.value("document.documentElement.scrollWidth")
        assert width <= 375, f"{url} is {width} pixels wide"


@SUITE.case
def works_without_javascript(context: Context) -> None:
    """Figures, filter and order need no script."""
    shown = scene(context)
    browser = shown.browser
    browser.screen(1280, 900)
    browser.call("Emulation.setScriptExecutionDisabled", value=True)
    try:
        browser.open(f"{shown.url}/topics?q={shown.topic[:8].upper()}&sort=size")
        assert browser.value("document.querySelectorAll('tbody tr').length") == 1, browser.text()
        assert shown.topic in browser.text()
    finally:
        browser.call("Emulation.setScriptExecutionDisabled", value=False)


# What a page says, by table and column. Rates and times are not compared: each page reads them at another moment.
SAID = """(() => {
  const texts = selector => [...document.querySelectorAll(selector)].map(one => one.textContent.replace(/\\s+/g, ' ').trim());
  const column = (table, title) => texts(`${table} td[data-title="${title}"]`);
  return {
    verdict: texts('p.state, .state strong'),
    consequences: texts('.state details p'),
    brokers: column('#brokers', 'State'), voters: column('#voters', 'State').sort(),
    groups: column('', 'Group'), lags: column('', 'Lag'), sizes: column('', 'Size'), counts: column('', 'Records'),
    records: texts('.record pre').sort(),
    flows: column('#rows', 'Records in').map(rate => /^[1-9]|^0\\./.test(rate)),
  };
})()"""
GROUPS = ["a", "b", "c", "d"]
# The page warns of a disk with less free space than this share.
LOW_DISK = 0.1


def ottla(cluster: Voters, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
    node = cluster.nodes[VOTERS[0]]
    return subprocess.run([node.binary, *arguments, "-b", node.bootstrap], input=text, capture_output=True, text=True,
                          check=arguments[0] != "cluster", timeout=PATIENCE_S)


def agreed(browser: Browser, urls: list[str], path: str, is_right: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
    """Waits until the page at `path` says the same on all nodes, and that is right."""
    said: list[dict[str, Any]] = []
    for _ in retrying(PATIENCE_S / 2, 0.5):
        said = []
        for url in urls:
            browser.open(url + path)
            said.append(browser.value(SAID))
            if path == "/":
                # The list has the topic under load.
                del said[-1]["sizes"]
        if all(one == said[0] for one in said) and is_right(said[0]):
            return said[0]
    raise AssertionError(f"{path} says {said}")


def is_well(verdict: list[str]) -> bool:
    """Whether the verdict is that of healthy nodes on this machine. If its disk is almost full, each node says so."""
    disk = shutil.disk_usage(tempfile.gettempdir())
    if disk.free >= disk.total * LOW_DISK:
        return verdict == ["Clients can read and write. Everything works."]
    return verdict[0] == "Clients can read and write." and ["is almost full" in line for line in verdict[1:]] == [True] * len(VOTERS)


@SUITE.case
def all_nodes_agree(context: Context) -> None:
    """Three nodes with both roles show the same cluster under load, and two of them while the third hangs."""
    browser = scene(context).browser
    browser.screen(1280, 900)
    settings = {**REPLICATED, "offsets.topic.num.partitions": "6", "offsets.topic.replication.factor": "3"}
    cluster = Voters(context, dict.fromkeys(VOTERS, settings), short_sessions=False).start()
    urls = [f"http://{node.properties['ottla.http.listener']}" for node in cluster.nodes.values()]
    for node in cluster.nodes.values():
        log_in(browser, node)
    ottla(cluster, "topic", "create", "busy", "-p", "3")
    lines = subprocess.Popen(["sh", "-c", "while echo load; do sleep 0.05; done"], stdout=subprocess.PIPE)
    load = subprocess.Popen([cluster.nodes[1].binary, "produce", "busy", "-b", cluster.nodes[1].bootstrap], stdin=lines.stdout,
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    context.on_close(lambda: [(process.kill(), process.wait()) for process in (lines, load)])
    well = agreed(browser, urls, "/", lambda said: is_well(said["verdict"]))
    assert (well["brokers"], well["voters"]) == (["running"] * 3, ["active", "standby", "standby"]), well
    browser.follow("#brokers a")
    assert browser.value("document.title") == "Overview · Ottla node 1"

    # Each node has one partition of this topic, and no copy of the others.
    ottla(cluster, "topic", "create", "orders", "-p", "3", "-r", "1")
    values = [f"order {partition}.{number}" for partition in range(3) for number in range(5)]
    for partition in range(3):
        ottla(cluster, "produce", "orders", "-p", str(partition), text="\n".join(values[5 * partition:][:5]))
    for group in GROUPS:
        ottla(cluster, "group", "reset-offsets", group, "--topic", "orders", "--to", "2", "--execute")
    agreed(browser, urls, "/groups", lambda said: (said["groups"], said["lags"]) == (GROUPS, ["9"] * 4))
    agreed(browser, urls, "/groups/a", lambda said: said["lags"] == ["3"] * 3)
    agreed(browser, urls, "/topics/orders", lambda said: said["counts"] == ["5"] * 3 and "unknown" not in said["sizes"])
    agreed(browser, urls, "/topics/orders/records", lambda said: (said["records"], said["verdict"]) == (values, []))
    agreed(browser, urls, "/topics/orders/records?from=-1", lambda said: said["records"] == values[4::5])
    for url in urls:
        browser.open(f"{url}/topics?q=busy")
        browser.wait("the load is shown", f"{SAID}.flows[0]")
    browser.screen(375, 667)
    browser.open(urls[0])
    assert browser.value("document.documentElement.scrollWidth") <= 375, "the tables of the nodes are too wide for a phone"
    browser.screen(1280, 900)

    cluster.nodes[3].process.send_signal(signal.SIGSTOP)
    context.on_close(cluster.nodes[3].kill)
    browser.open(urls[0])
    assert "Everything works" not in browser.text(), browser.text()

    def is_as_the_command(said: dict[str, Any]) -> bool:
        if said["brokers"] != ["running", "running", "down"] or "behind" not in said["voters"]:
            return False
        status = json.loads(ottla(cluster, "cluster", "status", "--json").stdout)
        found = [line.replace("`", "").lower() + "." for line in [status["impact"], *(one["cause"] for one in status["causes"])]]
        return found == [line.lower() for line in said["verdict"][:len(found)]]

    ill = agreed(browser, urls[:2], "/", is_as_the_command)
    stopped = "Broker 3 is not running or not reachable."
    assert ill["verdict"][:2] == ["Clients can neither read nor write 1 partition (orders).", stopped], ill
    assert "orders (1 of 3); ottla cluster replicate" in ill["verdict"][2], ill
    assert any("Topic orders has no leader" in line for line in ill["consequences"]), ill
    assert browser.value("document.querySelectorAll('li.bad').length") == 1 and "has no leader in" not in browser.text()
    agreed(browser, urls[:2], "/groups", lambda said: (said["groups"], said["lags"]) == (GROUPS, ["at least 6"] * 4))
    agreed(browser, urls[:2], "/topics/orders", lambda said: sorted(said["counts"]) == ["5", "5", "unknown"])
    agreed(browser, urls[:2], "/topics/orders/records", lambda said: len(said["records"]) == 10 and "left out" in said["verdict"][0])


@SUITE.case
def console_is_empty(context: Context) -> None:
    """The browser has found no fault in any page so far."""
    errors = scene(context).browser.errors
    # Chromium reports each page that does not exist, which is one of them on purpose.
    errors = [error for error in errors if "404" not in error]
    assert not errors, errors[:3]
