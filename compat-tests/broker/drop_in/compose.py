"""Each project of `projects.py` works with the drop-in image, or fails with a message that names the cause."""

import json
from functools import partial

from harness.container import Container
from harness.context import Context
from harness.suite import Suite
from harness.waiting import wait_until

from .projects import PROJECTS, Project
from .site import PATIENCE_S, Site, wait_for_line

SUITE = Suite("drop-in-compose", "set-ups of public Compose files")


def with_files(container: Container, project: Project) -> Container:
    for path, content in project.files.items():
        container.write(path, content)
    return container


def wait_until_healthy(broker: Container, project: Project) -> None:
    if project.check:
        wait_until(lambda: broker.run("sh", "-c", project.check).returncode == 0, "the health check passes", PATIENCE_S,
                   pause_s=0.1, check=broker.check_running)
    else:
        wait_for_line(broker, "Kafka Server started")


def works(project: Project, context: Context) -> None:
    """The health check passes, the topics exist, and a volume keeps a record."""
    with Site(context, project.names) as site:
        volumes = {path: site.volume() for path in project.volumes}
        broker = with_files(site.container(project.names[0], project.environment, volumes), project)
        # Without a health check, Compose starts the second container at once.
        second = with_files(site.container("second"), project) if project.second else None
        if second and not project.check:
            second.start(project.second)
        broker.start(project.command)
        if project.refusal and not second:
            assert broker.process.wait(PATIENCE_S) != 0 and project.refusal in broker.output()
            return
        wait_until_healthy(broker, project)
        wait_for_line(broker, project.warning)
        if second:
            status = (second if second.process else second.start(project.second)).process.wait(PATIENCE_S)
            if project.refusal:
                assert status != 0 and project.refusal in second.output()
                return
            assert status == 0 and "ottla: kafka-" not in second.output()
        client = ("-b", project.bootstrap, *project.login)
        listed = json.loads(site.kcat(*client, "-L", "-J"))["topics"]
        found = {topic["topic"]: len(topic["partitions"]) for topic in listed if topic["topic"] != "_schemas"}
        assert found == project.topics, found
        topic = next(iter(project.topics), "greetings")
        assert site.exchange(topic, *client) == ["hello"]
        if volumes:
            broker.close()
            again = with_files(site.container(project.names[0], project.environment, volumes), project).start(project.command)
            wait_until_healthy(again, project)
            assert site.exchange(topic, *client) == ["hello", "hello"]


SUITE.cases += [(name, partial(works, project)) for name, project in PROJECTS.items()]
