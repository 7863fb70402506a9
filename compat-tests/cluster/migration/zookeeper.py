"""A cluster that began on ZooKeeper migrates to Ottla and back, by each method of docs/migration.md."""

import json
from datetime import UTC, datetime

from harness.apart import Apart
from harness.context import Context
from harness.waiting import wait_until

from .in_place import in_use, progresses, roll_back_by_image
from .machines import PATIENCE_S, lines_of
from .zookeeper_site import FINALIZED, USER, Migrated

SUITE = Apart("migration-zookeeper", "Apache Kafka 3.9.1, ZooKeeper 3.8.4")


@SUITE.case
def exchange(context: Context) -> None:
    """Ottla replaces the brokers one at a time, Apache Kafka takes them back, and one is replaced a second time."""
    serve, _status = lines_of("rolling-replacement")
    site = Migrated(context)
    with in_use(context, site, all_stop=False) as clients:
        for successor, brokers in ((serve, site.brokers), ("", site.brokers), (serve, site.brokers[:1])):
            if successor:
                site.check_move("exchange")
            for broker in brokers:
                site.stop([broker])
                site.start([broker], successor)
            site.has_its_history()
            progresses(*clients)


@SUITE.case
def one_stop(context: Context) -> None:
    """Ottla replaces all nodes three times. The second rollback first tries to do without `ottla metadata rollback`."""
    serve, _status = lines_of("offline-cutover")
    [hand_back] = lines_of("rollback-after-a-cutover")
    site = Migrated(context)
    first = site.brokers[0]
    with in_use(context, site, all_stop=True) as clients:
        def migrate() -> None:
            site.check_move("exchange")
            site.stop_in_order()
            site.start(site.machines, serve)
            site.has_its_history()
            progresses(*clients)

        migrate()
        first.ottla("ottla topic create of-ottla --config ottla.retention.mode=strict")
        site.stop_in_order()
        printed = "".join(machine.ottla(hand_back) for machine in site.machines)
        assert "ottla.retention.mode of of-ottla" in printed, printed
        assert site.migration_state() == FINALIZED
        site.start(site.machines)
        first.ottla("ottla topic alter of-ottla --delete-config ottla.retention.mode --config retention.ms=1d")
        site.has_its_history()
        progresses(*clients)

        migrate()
        site.stop_in_order()
        roll_back_by_image(site)
        first.ottla("ottla topic create of-kafka")
        site.has_its_history()
        progresses(*clients)

        migrate()
        assert {"of-ottla", "of-kafka"} <= set(first.ottla("ottla topic list").split())


@SUITE.case
def mirror(context: Context) -> None:
    """Mirrors copy the records, offsets and ACLs to a new cluster. What is written there is copied back. The plan names the
    topic with the old message format, which no mirror can copy."""
    site = Migrated(context)
    old = site.brokers[0]
    site.has_its_history()
    source = context.temp() / "old.properties"
    source.write_text(f"{site.admin.read_text()}bootstrap.servers={site.secured}\n")
    new = context.own_broker({
        "ottla.mirror.old.config": str(source), "auto.create.topics.enable": "false", "super.users": "User:ANONYMOUS",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
    plain = context.temp() / "new.properties"
    plain.touch()
    at_new = f"-b {new.bootstrap} --command-config {plain}"
    plan = old.run(f"ottla mirror plan old --acls {at_new}")
    assert USER in plan.stdout and "it would stop" in plan.stdout, plan
    old.ottla(f"ottla mirror start old old-orders --acls {at_new}")
    wait_until(lambda: old.run(f"ottla mirror verify old {at_new}").returncode == 0, "equal records", PATIENCE_S, pause_s=1)
    old.ottla(f"ottla mirror promote old old-orders {at_new}")
    settings = {"bootstrap.servers": new.bootstrap}
    site.has_records_and_offsets("old-orders", settings=settings)
    assert set(old.ottla(f"ottla acl list --json {at_new}").splitlines()) == {line for line in site.listed if "permission" in line}

    promoted = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    site.application("write", str(site.rounds + 1), settings=settings)
    written = ""

    def is_committed() -> bool:
        nonlocal written
        written = old.ottla(f"ottla consume old-orders --from {promoted} --json {at_new}")
        return len(written.splitlines()) == 3
    wait_until(is_committed, "the new records", PATIENCE_S, pause_s=1)
    old.ottla("ottla produce old-orders --json", written)
    here, there = (json.loads(site.application("read", "old-orders", settings=one))["old-orders"] for one in (None, settings))
    assert here == there, (here, there)
