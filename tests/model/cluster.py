"""Nodes of `$KONTIKI_BIN` on free loopback ports."""

import base64
import contextlib
import http.client
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from checks import equal, require
from harness import Failure, ServerCluster, Word

import kontiki

NODES = (1, 2, 3)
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


class Cluster(ServerCluster):
    def __init__(self, folder: Path, *settings: str, nodes: int = len(NODES)) -> None:
        super().__init__(folder, *SETTINGS, *settings, nodes=nodes, off=["management", "registry"])
        self.ca_file: Path | None = None

    def user(self) -> tuple[str, str] | None:
        """Returns the name and password of the clients, if the nodes have access control."""
        return (self.login["KONTIKI_USER"], self.login["KONTIKI_PASSWORD"]) if self.login else None

    def connect(self, node: int = 1) -> kontiki.Client:
        user, password = self.user() or (None, None)
        security = kontiki.Security(user=user, password=password)
        return kontiki.Client(self.addresses("client", node), security=security)

    def now_ms(self) -> int:
        return int(time.time() * 1000)

    def command(self, *words: Word, node: int | None = 1, data: str = "") -> str:
        done = self.run(*words, node=node, data=data)
        detail = f"kontiki {' '.join(map(str, words))}: {done.stderr or done.stdout}"
        require(done.returncode == 0, "command", detail)
        return done.stdout

    def start(self) -> None:
        """Starts the stopped nodes, and waits until every node reports health."""
        super().start()
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        count = len(self.listeners)
        for node in self.listeners:
            self.command("cluster", "health", "--wait=60s", f"--nodes={count}", node=node)

    def stop(self, node: int, graceful: bool = False) -> None:
        status = self.running[node].stop() if graceful else 0
        self.kill(node)
        require(status == 0, "exit", f"node {node}: status {status}")

    @contextlib.contextmanager
    def slowing(self, node: int) -> Iterator[None]:
        """Pauses a node repeatedly, during the first 0.8 seconds of the block."""
        process, ended = self.running[node].process, threading.Event()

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

    def get(self, path: str, node: int) -> tuple[int, str]:
        connection = http.client.HTTPConnection(self.address("http", node))
        with contextlib.closing(connection):
            login = base64.b64encode(":".join(self.user() or ()).encode()).decode()
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def check_counters(self) -> None:
        """Call this before a node stops, because that resets its counters."""
        for node in self.running:
            lines = self.get("/metrics", node)[1].splitlines()
            for name in COUNTERS:
                counts = [it.split()[-1] for it in lines if it.startswith(name)]
                equal("counter", f"{name} of node {node}", counts, ["0"])

    def check_running(self) -> None:
        try:
            super().check_running()
        except Failure as failure:
            require(False, "exit", str(failure))
