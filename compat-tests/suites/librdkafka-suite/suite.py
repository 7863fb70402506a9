"""librdkafka's own test suite, in full mode, one process a test.

Quick mode is no proof: there a sub-test that is not quick returns at once and its test still says PASSED.
A test that fails beside others is run again alone, as many measure time; the result says so. What is about ACLs, SASL and
TLS has suites of its own, as each needs another broker.
"""

import concurrent.futures
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

from harness import certificates, tokens, tools
from harness.broker import free_port
from harness.cluster import Cluster
from harness.context import Context
from harness.relay import Relay
from harness.secured import PASSWORDS, Secured
from harness.suite import FAILED, PASSED, SKIPPED, Result, Skip

HERE = Path(__file__).resolve().parent
VERSION = "librdkafka 2.15"
# Debian's packages that the build needs; without rapidjson 0053, 0098 and 0110 would be skipped.
HEADERS = {"zstd.h": "libzstd-dev", "lz4.h": "liblz4-dev", "sasl/sasl.h": "libsasl2-dev", "zlib.h": "zlib1g-dev",
           "openssl/ssl.h": "libssl-dev", "rapidjson/document.h": "rapidjson-dev", "curl/curl.h": "libcurl4-openssl-dev"}
# What the tests expect of the broker: `tests/scenarios/default.json` and `noautocreate.json`. 0089 and 0113 count on
# Apache Kafka's default for the first rebalance of a group.
DEFAULT = {"num.partitions": "4", "auto.create.topics.enable": "true", "ottla.replication.factor.clamp": "true",
           "group.initial.rebalance.delay.ms": "3000"}
NO_AUTO_CREATE = {**DEFAULT, "auto.create.topics.enable": "false"}
# The tests take for granted that they may do everything until they make an ACL about it.
AUTHORIZER = {**DEFAULT, "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "allow.everyone.if.no.acl.found": "true"}
# Some take their own rights away, but not those of the broker.
SASL = {**AUTHORIZER, "super.users": "User:ANONYMOUS"}
# Tests of re-authentication last a little longer than this, some twice.
REAUTHENTICATION = {**SASL, "connections.max.reauth.ms": "10000"}
USER = "testuser"
# Every test that talks to a broker, is not about shares or security, and works without a second node.
# Left out besides: 0016 (verifies only over JMX), 0028 and 0047 (known issues of librdkafka), 0079 (fork), and 0092
# (wants message format 1, which Apache Kafka 4 no longer writes).
TESTS = """
    0001 0002 0003 0005 0007 0008 0011 0012 0013 0014 0015 0017 0018 0019 0020 0021 0022 0026 0029 0030 0031 0033 0034
    0035 0036 0038 0039 0040 0041 0042 0044 0048 0049 0050 0051 0052 0053 0054 0055 0056 0057 0059 0060 0061 0063
    0064 0065 0067 0068 0069 0070 0073 0075 0076 0077 0082 0083 0084 0085 0086 0088 0089 0090 0091 0093 0094 0098
    0099 0102 0103 0110 0112 0114 0118 0122 0123 0125 0127 0129 0130 0132 0137 0140
    """.split()
# The part of them that joins groups, once more with KIP-848.
GROUP_TESTS = """
    0018 0022 0026 0029 0030 0033 0034 0049 0050 0051 0056 0059
    0060 0061 0067 0069 0083 0084 0089 0091 0093
    0099 0102 0112 0118 0122 0129 0130 0132 0137 0140
    """.split()
# Here 0045 has these.
SUBSCRIPTION_TESTS = {f"0045-{name}": f"do_test_{name}:"
                      for name in ("regex", "resubscribe_with_regex", "subscribe_many_updates")}
# With the consumer protocol librdkafka forgets a subscription that is made while its leave is being answered, and asks
# for nothing more; so it does with Apache Kafka 4.1, three times of five, when `group.coordinator.append.linger.ms`, 5
# there, is 0.
HASTY = {"0045-subscribe_many_updates": "passes only where a heartbeat is answered after some milliseconds: librdkafka "
                                        "forgets what it subscribes to while it leaves; fails on Apache Kafka with "
                                        "group.coordinator.append.linger.ms=0, too"}
# 0113 takes eleven minutes, mostly of waiting, and now and then librdkafka hangs in it when a consumer is destroyed, with
# Apache Kafka as the broker, too: each of its parts is a case, the long ones each of their variations. Left out is
# o_java_interop, which never runs: it takes librdkafka's default for `sasl.mechanism` for a broker with SASL.
COOPERATIVE_TESTS = {f"0113-{name}": f"{name}:" for name in """
    a_assign_tests b_subscribe_with_cb_test c_subscribe_no_cb_test d_change_subscription_add_topic
    e_change_subscription_remove_topic f_assign_call_cooperative g_incremental_assign_call_eager h_delete_topic
    i_delete_topic_2 j_delete_topic_no_rb_callback k_add_partition l_unsubscribe m_unsubscribe_2 n_wildcard
    s_subscribe_when_rebalancing t_max_poll_interval_exceeded v_commit_during_rebalance x_incremental_rebalances
    """.split()}
CHANGES_TESTS = {f"0113-u_multiple_subscription_changes-{variation}{'-cb' * callback}":
                 f"use_rebalance_cb: {callback}, subscription_variation: {variation}"
                 for variation in range(3) for callback in (1, 0)}
# 0081 has sixty sub-tests and stops at the first that fails: each kind is a case.
ADMIN_TESTS = {f"0081-{name}": f"do_test_{name}:" for name in """
    CreateTopics DeleteTopics CreatePartitions AlterConfigs IncrementalAlterConfigs DescribeConfigs
    DescribeConfigs_groups DeleteRecords ListConsumerGroups DescribeConsumerGroups DescribeTopics DescribeCluster
    DeleteGroups DeleteConsumerGroupOffsets ListOffsets AlterConsumerGroupOffsets ListConsumerGroupOffsets
    unclean_destroy
    """.split()}
ACL_TESTS = {f"0081-{name}": f"do_test_{name}:" for name in ("CreateAcls", "DescribeAcls", "DeleteAcls")}
# The first two again, as they also change what their user may do, if they have one. Those for shares are left out of 0135
# and 0142.
SASL_TESTS = {
    **{f"0081-{name}": f"do_test_{name}:" for name in (
        "DescribeTopics", "DescribeCluster", "DescribeConsumerGroups_with_authorized_ops", "UserScramCredentials")},
    "0135-credentials": "do_test:"}
REAUTHENTICATION_TESTS = {f"0142-{name}": f"do_test_{name}:" for name in (
    "consumer", "producer", "txn_producer", "reauth_failure")}
# What librdkafka's own clusters of three brokers have (`tests/cluster_testing.py`), so that every topic has three replicas.
THREE_BROKERS = {
    "num.partitions": "4", "auto.create.topics.enable": "true", "group.initial.rebalance.delay.ms": "3000",
    "default.replication.factor": "3", "offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2", "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
# 0182, 0183 and 0186 have a broker of their own.
SHARE_TESTS = "0170 0171 0172 0173 0174 0175 0176 0177 0178 0179 0180 0181 0184 0185".split()
# 0173 has records locked for 3 s. Apache Kafka, too, accepts that only with this.
SHORT_LOCKS = {**DEFAULT, "group.share.min.record.lock.duration.ms": "1000"}
# How a client gets its token. The other grants are between client and identity provider.
TOKEN_TESTS = {"0126-client_credentials": "configuration: client_credentials", "0126-invalid": "failing with invalid JWT",
               "0126-expired": "failing with expired JWT", "0126-sub_claim": "Sub claim variation"}
# What is in the name of the sub-tests that are a case of their own.
PARTS = {**SUBSCRIPTION_TESTS, **COOPERATIVE_TESTS, **CHANGES_TESTS, **ADMIN_TESTS, **ACL_TESTS, **SASL_TESTS,
         **REAUTHENTICATION_TESTS, **TOKEN_TESTS}
NO_AUTO_CREATE_TESTS = ["0045", "0107", "0111"]
SUMMARY = re.compile(r"(\d{4}_\w+)\s*\|\s*(PASSED|FAILED|SKIPPED|RUNNING)\s*\|\s*[\d.]+s\s*\|(.*)")
SUB_TEST = re.compile(r"\[ (\w+:\d+.*)")
FAILURE = re.compile(r"### Test \"\d{4}_\w+ ?(.*) ###\n(.*)")
# Why a test that talks to no broker is skipped here.
LOCAL = "negative test flags"
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
OUTCOMES = {"PASSED": PASSED, "SKIPPED": SKIPPED}
# These take minutes, mostly of waiting for session timeouts, on Apache Kafka too; they begin first.
SLOW = {"0098", "0081-ListConsumerGroups", "0113-t_max_poll_interval_exceeded", *CHANGES_TESTS}
LIMIT_S = 600
# The least time between the beginning of a TLS handshake and its answer: of one that fails before librdkafka has come back
# from its first call it tells that the network failed, and 0097 does not expect that.
ANSWER_S = 0.05


@dataclass
class RunnerSuite:
    """Cases that are tests of librdkafka's `test-runner`."""

    name: str
    tests: list
    version: str = VERSION
    properties: dict = field(default_factory=lambda: DEFAULT)
    # Where the tests connect.
    listener: str = "PLAINTEXT"
    scenario: str = "default"
    protocol: str = "classic"
    # What the tests are told of the broker; from 4.2 on they take it for one with share groups.
    kafka: str = "4.1.0"
    waiting: dict = field(default_factory=dict)
    brokers: int = 1

    def names(self):
        return [*self.tests, *self.waiting]

    def only(self, names: set[str]) -> RunnerSuite:
        return replace(self, tests=[test for test in self.tests if test in names],
                       waiting={test: reason for test, reason in self.waiting.items() if test in names})

    def run(self, context):
        """Yields a `Result` a test, in the order in which they end."""
        folder, kafka = built(), kafka_path(context)
        runner = Runner(self, context, folder, kafka, self.site(context))
        again = []
        pool = concurrent.futures.ThreadPoolExecutor(context.options.jobs)
        try:
            ordered = sorted(self.tests, key=lambda test: test not in SLOW)
            running = [pool.submit(runner.run, test) for test in ordered]
            for done in concurrent.futures.as_completed(running):
                result = done.result()
                if result.outcome == FAILED and context.options.jobs > 1:
                    again.append(result)
                else:
                    yield result
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            runner.stop()
            pool.shutdown()
        for first in again:
            # What a test has left behind when it failed may fail it again.
            result = Runner(self, context, folder, kafka, self.fresh_site(context)).run(first.case)
            if result.outcome == PASSED:
                result.reason = f"alone; beside other tests: {first.reason}"
            yield result
        for test in self.waiting:
            yield Result(test, SKIPPED, self.waiting[test])

    def site(self, context: Context) -> Site:
        """The broker that the tests share."""
        is_usual = self.listener == "PLAINTEXT" and self.brokers == 1
        return Site(context.broker(self.properties).bootstrap) if is_usual else self.fresh_site(context)

    def fresh_site(self, context: Context) -> Site:
        """A broker that no test has used, where this run starts the brokers."""
        if self.brokers > 1:
            return cluster_site(context, self.properties, self.brokers)
        if self.listener == "OAUTHBEARER":
            return token_site(context, self.properties)
        if self.listener != "PLAINTEXT":
            return secured_site(context, self.properties, self.listener)
        try:
            return Site(context.own_broker(self.properties).bootstrap)
        except Skip:
            return Site(context.broker(self.properties).bootstrap)


@dataclass
class Site:
    """A broker, as the tests are told of it: by lines of their `test.conf`, and by their environment."""

    bootstrap: str
    settings: dict[str, str] = field(default_factory=dict)
    environ: dict[str, str] = field(default_factory=dict)


def cluster_site(context: Context, properties: dict[str, str], size: int) -> Site:
    """A fresh cluster. Each broker has a rack of its own, whose name 0101 knows."""
    if context.brokers.external:
        raise Skip("starts its own brokers")
    cluster = Cluster(context, 1)
    brokers = [cluster.broker(node, {**properties, "broker.rack": f"RACK{node}"}).start() for node in range(1, size + 1)]
    return Site(",".join(broker.bootstrap for broker in brokers))


def secured_site(context: Context, properties: dict[str, str], listener: str) -> Site:
    """A fresh broker whose `listener` has TLS or SASL."""
    secured = Secured(Path(tempfile.mkdtemp(dir=context.temp())), [USER])
    properties = {**secured.properties(), **properties}
    if listener == "SASL_PLAINTEXT":
        context.own_broker(properties)
        return Site(secured.address(listener), {"security.protocol": listener, "sasl.mechanisms": "PLAIN", "sasl.username": USER,
                                "sasl.password": PASSWORDS["PLAIN"]})
    relay = Relay(secured.ports[listener], ANSWER_S)
    context.on_close(relay.close)
    bootstrap = f"127.0.0.1:{relay.port}"
    context.own_broker({**properties, "advertised.listeners": f"PLAINTEXT://{secured.address('PLAINTEXT')},{listener}://{bootstrap}"})
    pem = secured.authority.issue("client", certificates.RSA, "clientAuth")
    certificate, key, authority = pem.with_suffix(".crt"), pem.with_suffix(".key"), secured.authority.certificate
    settings = {"security.protocol": listener, "ssl.ca.location": authority, "ssl.certificate.location": certificate,
                "ssl.key.location": key, "ssl.key.password": certificates.PASSWORD}
    environ = {"SSL_client_auth": properties["ssl.client.auth"], "SSL_password": certificates.PASSWORD, "SSL_pkcs": secured.authority.store(pem),
               "SSL_pub_pem": certificate, "SSL_priv_pem": key, "SSL_all_cas_pem": authority,
               "SSL_pub_der": certificates.der(certificate), "SSL_ca_der": certificates.der(authority)}
    return Site(bootstrap, *({name: str(value) for name, value in one.items()} for one in (settings, environ)))


def token_site(context: Context, properties: dict[str, str]) -> Site:
    """A fresh broker that takes the tokens of an identity provider."""
    provider, package = tokens.Provider(context.temp(), "oidc"), "org.apache.kafka.common.security.oauthbearer.OAuthBearer"
    now = int(time.time())
    claims = {"sub": USER, "client_id": USER, "iat": now - 7200, "exp": now + 7200}
    endpoint = tokens.Endpoint({"/valid": provider.sign({}, claims), "/expired": provider.sign({}, claims | {"exp": now - 3600}),
                                "/invalid": "no token"})
    context.on_close(endpoint.close)
    address = f"127.0.0.1:{free_port()}"
    context.own_broker({
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://{address}", "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": provider.jwks.as_uri(),
        "sasl.oauthbearer.allow.unverified.issuer": "true", "sasl.oauthbearer.allow.unverified.audience": "true",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": f"{package}LoginModule required;",
        "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class": f"{package}ValidatorCallbackHandler",
        **properties})
    urls = {name: endpoint.url(path) for name, path in (
        ("VALID_OIDC_URL", "/valid"), ("INVALID_OIDC_URL", "/invalid"), ("EXPIRED_TOKEN_OIDC_URL", "/expired"))}
    return Site(address, {
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.method": "OIDC",
        "sasl.oauthbearer.client.id": USER, "sasl.oauthbearer.client.secret": "secret",
        "sasl.oauthbearer.token.endpoint.url": urls["VALID_OIDC_URL"]}, urls)


class Runner:
    """Runs single tests of a built suite against one broker."""

    def __init__(self, suite: RunnerSuite, context: Context, folder: Path, kafka: Path, site: Site) -> None:
        self.context, self.folder, self.running = context, folder / "tests", set()
        conf = Path(tempfile.mkdtemp(dir=context.temp())) / "test.conf"
        settings = {"metadata.broker.list": site.bootstrap, "test.timeout.multiplier": "2", "test.topic.random": "true",
                    **site.settings}
        conf.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        self.environ = {
            **{key: value for key, value in os.environ.items() if key != "CI"},
            "LD_LIBRARY_PATH": f"{folder / 'src'}:{folder / 'src-cpp'}", "RDKAFKA_TEST_CONF": str(conf),
            "TEST_SCENARIO": suite.scenario, "BROKERS": site.bootstrap,
            "TEST_CONSUMER_GROUP_PROTOCOL": suite.protocol, "KAFKA_PATH": str(kafka),
            "TEST_KAFKA_VERSION": suite.kafka, **site.environ,
        }

    def run(self, test):
        """One test in a process of its own, which is killed when its time is up."""
        log = self.context.temp() / f"{test}.log"
        number, part = test.partition("-")[0], PARTS.get(test, "")
        environ = {**self.environ, "TESTS": number}
        if part:
            environ["SUBTESTS"] = part
        started = time.monotonic()
        with open(log, "wb") as output:
            process = subprocess.Popen(["./test-runner", "-L", "-K", "-p1"], cwd=self.folder, stdin=subprocess.DEVNULL,
                                       env=environ, stdout=output, stderr=subprocess.STDOUT, start_new_session=True)
            self.running.add(process)
            try:
                code = process.wait(LIMIT_S)
            except subprocess.TimeoutExpired:
                code = f"killed after {LIMIT_S} s"
            finally:
                self.running.discard(process)
                kill_group(process)
        result = judged(test, part, code, COLOUR.sub("", log.read_text(errors="replace")))
        result.seconds = time.monotonic() - started
        if result.outcome == FAILED:
            self.keep(log)
        return result

    def stop(self):
        """Ends the tests that still run, as the run itself is being ended."""
        for process in list(self.running):
            kill_group(process)

    def keep(self, log):
        """The end of a failed test's output goes to the notes, all of it to a folder if one was asked for."""
        self.context.note(f"--- {log.stem}\n" + "\n".join(log.read_text(errors="replace").splitlines()[-60:]))
        if self.context.options.logs:
            self.context.options.logs.mkdir(parents=True, exist_ok=True)
            shutil.copy(log, self.context.options.logs)


def kill_group(process):
    """Ends the process and the programs that the test started."""
    try:
        os.killpg(process.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass
    process.wait()


def judged(test, part, code, output):
    """The result by what the runner prints at its end: the worst of the tests with this number."""
    number = test.partition("-")[0]
    tests = [found.groups() for found in SUMMARY.finditer(output) if found[1].startswith(number)]
    if code != 0 or not tests or any(state not in OUTCOMES for _, state, _ in tests):
        causes = [f"{found[1]}: {found[2]}" for found in FAILURE.finditer(output)]
        return Result(test, FAILED, f"exit {code}: {' | '.join(causes)[:400] or output[-200:]}")
    if part:
        return judged_part(test, part, output)
    told = [f"{name}: {reason.strip()}" for name, state, reason in tests if state == "SKIPPED" and LOCAL not in reason]
    if all(state == "SKIPPED" for _, state, _ in tests):
        return Result(test, SKIPPED, "; ".join(told))
    return Result(test, PASSED, f"skipped {'; '.join(told)}" if told else "")


def judged_part(test, part, output):
    """The result of a part of a test that did not fail: it may have passed itself over, or be none at all."""
    told = [found[1] for found in SUB_TEST.finditer(output) if part in found[1]]
    if not told:
        return Result(test, FAILED, "the test has no such part")
    skips = [line.partition(": SKIP: ")[2].rstrip(" ]") for line in told if ": SKIP: " in line]
    is_skipped = skips and not any(": PASS (" in line for line in told)
    return Result(test, SKIPPED, skips[0]) if is_skipped else Result(test, PASSED)


def built():
    """The folder of librdkafka with its tests, built."""
    lock = HERE / "source.sha256"
    compiler, make, npm = tools.program("g++", "g++"), tools.program("make", "make"), tools.program("npm", "npm")
    for header, package in HEADERS.items():
        tools.header(header, package)

    def build(target):
        archive = tools.npm_archive(npm, lock, target)
        source = target / "librdkafka"
        tools.run(["tar", "xzf", archive, "-C", target, "--strip-components=2", "package/deps/librdkafka"], "tar")
        environ = {**os.environ, "CXX": compiler}
        tools.run(["./configure", "--disable-debug-symbols"], "configure of librdkafka", cwd=source, env=environ)
        jobs = f"-j{os.cpu_count()}"
        tools.run([make, jobs, "libs"], "make of librdkafka", cwd=source, env=environ)
        tools.run([make, jobs, "-C", "tests", "build"], "make of librdkafka's tests", cwd=source, env=environ)
    return tools.installed("librdkafka-tests", [lock], build) / "librdkafka"


def kafka_path(context):
    """A folder like that of Apache Kafka's distribution: the tests call its scripts and compile against its jars."""
    class_path = tools.maven(tools.ROOT / "apache-kafka")
    folder = context.temp() / "kafka"
    (folder / "bin").mkdir(parents=True)
    (folder / "libs").symlink_to(Path(class_path).parent)
    java = f'exec {tools.java()} -Xmx256m -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp'
    scripts = {"kafka-topics.sh": f"{java} '{class_path}' org.apache.kafka.tools.TopicCommand \"$@\"",
               "kafka-acls.sh": f"{java} '{class_path}' org.apache.kafka.tools.AclCommand \"$@\"",
               "kafka-run-class.sh": f"{java} \"$CLASSPATH:{class_path}\" \"$@\""}
    for name, line in scripts.items():
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{line}\n")
        (folder / "bin" / name).chmod(0o755)
    return folder


SUITES = [
    RunnerSuite("librdkafka-suite", [*TESTS, *SUBSCRIPTION_TESTS, *COOPERATIVE_TESTS, *CHANGES_TESTS, *ADMIN_TESTS]),
    RunnerSuite("librdkafka-suite-noauto", NO_AUTO_CREATE_TESTS, properties=NO_AUTO_CREATE, scenario="noautocreate"),
    RunnerSuite("librdkafka-suite-848",
                [*GROUP_TESTS, *sorted(SUBSCRIPTION_TESTS.keys() - HASTY), *COOPERATIVE_TESTS, *CHANGES_TESTS],
                protocol="consumer", waiting=HASTY),
    RunnerSuite("librdkafka-suite-share", SHARE_TESTS, kafka="4.4.0", properties=SHORT_LOCKS),
    RunnerSuite("librdkafka-suite-acls", ["0109", "0115", "0119", *ACL_TESTS], properties=AUTHORIZER),
    RunnerSuite("librdkafka-suite-sasl", [*SASL_TESTS], properties=SASL, listener="SASL_PLAINTEXT"),
    RunnerSuite("librdkafka-suite-reauthentication", [*REAUTHENTICATION_TESTS], properties=REAUTHENTICATION,
                listener="SASL_PLAINTEXT"),
    RunnerSuite("librdkafka-suite-tokens", [*TOKEN_TESTS], listener="OAUTHBEARER"),
    RunnerSuite("librdkafka-suite-cluster", ["0101", *TESTS, *ADMIN_TESTS], properties=THREE_BROKERS, brokers=3),
    # Clients need no certificate here: where one is required 0097 fails on Apache Kafka, too, as with TLS 1.3 librdkafka
    # hears of a refusal only when it has begun to read.
    RunnerSuite("librdkafka-suite-ssl", ["0097"], listener="SSL"),
]
