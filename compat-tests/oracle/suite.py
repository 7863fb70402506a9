"""Apache Kafka as the oracle: one script of raw requests to both brokers, answers compared field by field."""

from harness import schema
from harness.broker import ApacheKafka
from harness.context import Context
from harness.suite import Skip, Suite
from oracle.comparison import HERE, SETTINGS, Comparison, Script, advertised, differences_allowed, judge, load_scripts

SUITE = Suite("oracle", "Apache Kafka 4.4.0")
SUITES = [SUITE]
# Announced for librdkafka's sake and refused (KIP-896, KAFKA-18659): to be closed upon is their right answer.
REFUSED = {(schema.PRODUCE.key, version) for version in range(3)}
STATE: dict[str, Comparison] = {}


def setup(context: Context) -> None:
    """Both brokers with the same settings, and the differences that are allowed."""
    ours = context.brokers.external or context.own_broker(SETTINGS)
    oracle = context.brokers.adopt(ApacheKafka(SETTINGS)).start()
    STATE["comparison"] = Comparison(ours, oracle, differences_allowed(HERE / "allowed.toml"))


SUITE.prepare = setup


def compared(script: Script):
    def case(context: Context) -> None:
        judge(STATE["comparison"].play(script, context.prefix), context)
    return case


def every_advertised_version(context: Context) -> None:
    """Each announced version of each API got an answer that was compared, or was closed upon where that is right."""
    comparison = STATE["comparison"]
    if comparison.ours.name == ApacheKafka.name:
        raise Skip("holds for Ottla; Apache Kafka announces more than the scripts ask")
    announced = advertised(comparison.ours)
    reached = {(key, version) for key, version, is_decoded in comparison.compared if is_decoded or (key, version) in REFUSED}
    missing: dict[str, list[str]] = {}
    for key, version in sorted(announced - reached):
        missing.setdefault(schema.NAMES.get(key, f"API key {key}"), []).append(str(version))
    count = len({key for key, _ in announced})
    context.note(f"{count} APIs in {len(announced)} versions are announced, {len(announced & reached)} were compared "
                 f"in {comparison.requests} requests")
    assert not missing, "never compared: " + "; ".join(f"{name} v{','.join(those)}" for name, those in missing.items())


def every_allowed_difference(context: Context) -> None:
    """Each entry of allowed.toml has a reason, and was needed in this run."""
    comparison = STATE["comparison"]
    if comparison.ours.name != "ottla":
        raise Skip("the list is of Ottla's differences")
    wrong = [(index, entry) for index, entry in enumerate(comparison.allowed)
             if index not in comparison.used or not entry.get("reason", "").strip()]
    assert not wrong, "without need or reason: " + "; ".join(
        f"entry {index + 1}, {entry['script']} {entry['steps']} {entry['field']}" for index, entry in wrong)


for one_script in load_scripts():
    SUITE.cases.append((one_script.__name__.replace("_", "-"), compared(one_script)))
# These judge what the scripts before them have done. That of too many quotas adds no version and no difference.
SUITE.needs = dict.fromkeys(("every-advertised-version", "every-allowed-difference"), "!too-many-client-quotas")
SUITE.case(every_advertised_version)
SUITE.case(every_allowed_difference)
