"""Three nodes of `$KONTIKI_BIN` on free loopback ports."""

import contextlib
import http.client
import os
import random
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from checks import equal, require

NODES = (1, 2, 3)
LISTENERS = ("client", "peer", "http", "kafka", "sqs", "amqp", "kurrentdb")
# Below the ephemeral range, so that no connection takes the port of a stopped node.
PORT_BLOCKS = range(21_000, 22_000, 25)
# Each of these counts a bug.
COUNTERS = (
    "kontiki_process_accounting_underflows_total",
    "kontiki_process_panics_total",
)
SETTINGS = (
    "cluster.founding_wait_ms=0",
    # Background work must happen within the few seconds that a seed takes.
    "broker.compaction.check_ms=100",
    "broker.timers.retention_check_ms=200",
    "broker.timers.topics_check_ms=200",
    # A client must not bring back a topic that the test has deleted.
    "kafka.create_topics=false",
)


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def reserve_ports() -> tuple[socket.socket, range]:
    """Returns free ports, and a socket that keeps other runs of the test off them."""
    for first in random.sample(PORT_BLOCKS, len(PORT_BLOCKS)):
        ports = range(first + 1, first + PORT_BLOCKS.step)
        if all(map(is_free, ports)):
            with contextlib.suppress(OSError):
                return socket.create_server(("127.0.0.1", first)), ports
    raise OSError(f"no free block of ports in {PORT_BLOCKS}")


class Cluster:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.binary = os.environ["KONTIKI_BIN"]
        self.environment = {
            name: value for name, value in os.environ.items() if not name.startswith("KONTIKI_")
        }
        self.reservation, ports = reserve_ports()
        free = iter(ports)
        self.ports = {(it, node): next(free) for it in LISTENERS for node in NODES}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def address(self, listener: str, node: int) -> str:
        return f"127.0.0.1:{self.ports[listener, node]}"

    def addresses(self, listener: str, first: int = 1) -> str:
        nodes = sorted(NODES, key=lambda node: node != first)
        return ",".join(self.address(listener, node) for node in nodes)

    def command(self, *arguments: str, node: int = 1) -> str:
        bootstrap = f"--bootstrap={self.address('client', node)}"
        done = subprocess.run(
            [self.binary, bootstrap, *arguments],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        detail = f"kontiki {' '.join(arguments)}: {done.stderr or done.stdout}"
        require(done.returncode == 0, "command", detail)
        return done.stdout

    def start(self) -> None:
        """Starts the stopped nodes, and waits until every node reports health."""
        members = ",".join(f"{node}={self.address('peer', node)}" for node in NODES)
        for node in set(NODES) - set(self.processes):
            command = [
                self.binary,
                "server",
                f"--node-id={node}",
                f"--data-dir={self.directory}/data/{node}",
                *(f"--{it}-listen={self.address(it, node)}" for it in LISTENERS),
                "--management-listen=off",
                "--registry-listen=off",
                f"--initial-members={members}",
                f"--parent-pid={os.getpid()}",
                *(f"--set={setting}" for setting in SETTINGS),
            ]
            with open(self.directory / f"node-{node}.log", "ab") as log:
                self.processes[node] = subprocess.Popen(
                    command,
                    env=self.environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        for node in NODES:
            self.command("cluster", "health", "--wait=60s", "--nodes=3", node=node)

    def stop(self, node: int, graceful: bool = False) -> None:
        process = self.processes.pop(node)
        if graceful:
            process.terminate()
        else:
            process.kill()
        status = process.wait()
        require(not graceful or status == 0, "exit", f"node {node}: status {status}")

    def destroy(self) -> None:
        for node in list(self.processes):
            self.stop(node)
        shutil.rmtree(self.directory / "data", ignore_errors=True)

    @contextlib.contextmanager
    def slowing(self, node: int) -> Iterator[None]:
        """Pauses a node repeatedly, during the first 0.8 seconds of the block."""
        process, ended = self.processes[node], threading.Event()

        def pause() -> None:
            for _ in range(20):
                process.send_signal(signal.SIGSTOP)
                has_ended = ended.wait(0.04)
                process.send_signal(signal.SIGCONT)
                if has_ended:
                    return
                time.sleep(0.001)

        thread = threading.Thread(target=pause)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()
        self.wait_until_healthy()

    def check_counters(self) -> None:
        """Call this before a node stops, because that resets its counters."""
        for node in self.processes:
            connection = http.client.HTTPConnection(self.address("http", node))
            with contextlib.closing(connection):
                connection.request("GET", "/metrics")
                lines = connection.getresponse().read().decode().splitlines()
            for name in COUNTERS:
                counts = [it.split()[-1] for it in lines if it.startswith(name)]
                equal("counter", f"{name} of node {node}", counts, ["0"])

    def check_running(self) -> None:
        for node, process in self.processes.items():
            if (status := process.poll()) is not None:
                log = (self.directory / f"node-{node}.log").read_text()[-2000:]
                require(False, "exit", f"node {node}: status {status}\n{log}")
