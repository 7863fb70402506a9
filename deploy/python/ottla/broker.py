"""The process of a broker or a cluster."""

import json
import os
import subprocess
import weakref
from collections.abc import Mapping
from dataclasses import dataclass
from importlib import metadata
from typing import IO, Any

STOP_TIMEOUT_S = 60

# A broker stops when its standard input is closed, so a forked process must not keep that open.
_inputs: weakref.WeakSet[IO[bytes]] = weakref.WeakSet()


def _close_inputs() -> None:
    for pipe in _inputs:
        pipe.close()


os.register_at_fork(after_in_child=_close_inputs)


def binary() -> str:
    """The path of the program `ottla` that was installed with this package."""
    recorded = [str(file.locate()) for file in metadata.files("ottla") or [] if file.parts[-2:] == ("bin", "ottla")]
    # After `pip install --target`, the recorded path is wrong.
    for path in (os.path.join(os.path.dirname(__file__), "..", "bin", "ottla"), *recorded):
        if os.path.isfile(path):
            return os.path.normpath(path)
    raise FileNotFoundError("the package ottla was installed without its program")


@dataclass(frozen=True)
class Node:
    """The addresses of one node."""

    id: int
    bootstrap_servers: str
    status_page: str | None
    schema_registry: str | None


class Broker:
    """A running broker on free ports of this machine. It removes its data when it stops, and it stops with this process.

    `settings` are keys of `server.properties`. With `nodes=3` it is a cluster of three.
    """

    _options: tuple[str, ...] = ()

    def __init__(self, settings: Mapping[str, object] | None = None, nodes: int = 1, schema_registry: bool = False) -> None:
        command = [binary(), "serve", "--ephemeral", "--stop-with-stdin", *self._options]
        if schema_registry:
            command.append("--schema-registry")
        for key, value in (settings or {}).items():
            command.append(f"--override={key}={value}")
        if nodes != 1:
            command.append(f"--nodes={nodes}")
        # The variables of the application under test are not meant for the broker.
        variables = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_") and name != "CLUSTER_ID"}
        # In a session of its own, so that it outlives Ctrl-C until the tests have cleaned up.
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, start_new_session=True)
        if self._process.stdin:
            _inputs.add(self._process.stdin)
        line = self._process.stdout.readline() if self._process.stdout else b""
        if not line:
            self.stop()
            raise RuntimeError(f"ottla has exited with {self._process.returncode}; the reason is on standard error")
        self._ready: dict[str, Any] = json.loads(line)
        self.bootstrap_servers: str = self._ready["bootstrap_servers"]
        self.nodes = [
            Node(node["node_id"], node["bootstrap_servers"], node["status_page"], node.get("schema_registry"))
            for node in self._ready.get("nodes", [self._ready])
        ]
        self.status_page = self.nodes[0].status_page
        self.schema_registry = self.nodes[0].schema_registry

    def stop(self) -> None:
        """Stops the broker, and waits for its end."""
        if self._process.returncode is None:
            self._process.terminate()
            try:
                self._process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
        self._process.__exit__(None, None, None)

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
