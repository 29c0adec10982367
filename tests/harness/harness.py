"""Ports, processes, polling, and clusters of $KONTIKI_BIN, for all tests that are not in Rust.

It needs only the standard library. Tests in other languages use serve.py.
"""

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import losses

HOST = "127.0.0.1"
KONTIKI = os.path.abspath(shutil.which(os.environ["KONTIKI_BIN"]) or os.environ["KONTIKI_BIN"])
# The caller's variables may name another cluster, account or collector.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("KONTIKI_", "AWS_", "OTEL_", "SPRING_"))
} | {"AWS_EC2_METADATA_DISABLED": "true"}
# Only ends a start or a command that hangs, so it is far above the usual durations.
TIMEOUT_S = 300
# In the order of a node's ports in `kontiki dev`.
LISTENERS = tuple("client peer http kafka sqs amqp management kurrentdb registry".split())
PORTS_PER_NODE = 10
PORT_COUNT = 40
# Below the ephemeral range, so that no connection takes the port of a stopped node. The gap has
# examples/orders, the Rust tests, and the peer addresses that are stored in released data.
PORT_BLOCKS: list[int] = [*range(10_000, 13_000, PORT_COUNT), *range(30_000, 32_720, PORT_COUNT)]

T = TypeVar("T")
C = TypeVar("C", bound="Cluster")
Word = str | Path

# UDP sockets that act as locks on blocks of TCP ports, even while a node is stopped.
_reservations: deque[socket.socket] = deque()
_RESERVATIONS_MAX = 24


class Failure(AssertionError):
    """A failure whose message is sufficient without a traceback."""


def wait_until(
    condition: Callable[[], T | None],
    what: str = "a condition",
    timeout_s: float = 90,
    pause_s: float = 0.05,
    retry_on: tuple[type[Exception], ...] = (),
) -> T:
    """Returns the first true result of `condition`. The pauses between calls grow to `pause_s`.

    An exception in `retry_on` counts as a false result, and is raised only after the timeout.
    """
    deadline, next_pause_s = time.monotonic() + timeout_s, min(0.005, pause_s)
    while True:
        try:
            if result := condition():
                return result
        except retry_on:
            if time.monotonic() > deadline:
                raise
        else:
            if time.monotonic() > deadline:
                raise Failure(f"waited {timeout_s} s for {what}")
        time.sleep(next_pause_s)
        next_pause_s = min(2 * next_pause_s, pause_s)


def is_free(port: int) -> bool:
    with suppress(OSError), socket.create_server((HOST, port)):
        return True
    return False


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def reserve_ports() -> int:
    """Returns the first of PORT_COUNT free ports. A process's latest blocks stay reserved."""
    if len(_reservations) >= _RESERVATIONS_MAX:
        _reservations.popleft().close()
    for first in random.Random().sample(PORT_BLOCKS, len(PORT_BLOCKS)):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        with suppress(OSError):
            reservation.bind((HOST, first))
            if all(map(is_free, range(first, first + PORT_COUNT))):
                _reservations.append(reservation)
                return first
        reservation.close()
    raise Failure(f"found no {PORT_COUNT} consecutive free ports")


def log_tails(folder: Path, count: int) -> list[str]:
    """Returns the last lines of each log under `folder`."""
    return [
        f"{log.name}: {line[:300]}"
        for log in sorted(folder.rglob("*.log"))
        # RocksDB's write-ahead logs have the same extension.
        if not log.stem.isdigit()
        for line in log.read_text(errors="replace").splitlines()[-count:]
    ]


class Program:
    """A background process in the directory of `log`, which gets both of its outputs."""

    def __init__(
        self, log: Path, *command: Word, env: Mapping[str, str] | None = None, append: bool = False
    ) -> None:
        self.log = log
        env = {**ENVIRONMENT, **(env or {})}
        with log.open("ab" if append else "wb") as file:
            self.process = subprocess.Popen(
                command, env=env, cwd=log.parent, stdin=subprocess.PIPE, stdout=file, stderr=file
            )

    def __enter__(self) -> "Program":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def lines(self) -> list[str]:
        return self.output().splitlines()

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for a condition, and fails at once if the program exits without it."""

        def is_met() -> bool:
            status = self.process.poll()
            if not (result := condition()) and status is not None:
                raise Failure(f"exited with status {status} before {what}")
            return bool(result)

        try:
            wait_until(is_met, what, TIMEOUT_S, pause_s=0.1)
        except Failure as failure:
            raise Failure(f"{self.log.stem}: {failure}\n{self.output()[-2000:]}") from None

    def expect(self, start: str) -> None:
        """Waits for a line of output that begins with `start`."""
        self.until(f'the line "{start}"', lambda: f"\n{start}" in f"\n{self.output()}")

    def tell(self, line: str = "") -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()

    def wait(self, logs: Path | None = None) -> int:
        """Returns the exit status.

        If the program hangs, the failure has its output, and the ends of the logs under `logs`.
        """
        try:
            return self.process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            lines, tails = self.lines(), log_tails(logs, 10) if logs else []
            # The scripts report the last line of a failure as its summary.
            problem = f"{self.log.stem}: no exit within {TIMEOUT_S} s; last output: {lines[-2:]}"
            raise Failure("\n".join([*lines, *tails, problem])) from None

    def finish(self) -> None:
        """Waits until the program exits, which it must do with status 0."""
        if status := self.wait():
            raise Failure(f"{self.log.stem} exited with status {status}")

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit status."""
        self.process.terminate()
        try:
            return self.wait()
        finally:
            self.kill()

    def kill(self) -> None:
        with self.process:
            self.process.kill()


class Cluster:
    """Nodes that are numbered from 1, and run during a `with` block. Their data outlasts it.

    Unless the test has stopped a node, the block fails if it ends with an undeclared loss.
    """

    checks_losses = True

    def __init__(self, folder: Path, flags: Iterable[str]) -> None:
        folder.mkdir(exist_ok=True)
        self.folder, self.data = folder, folder / "data"
        self.binary = KONTIKI
        self.flags = list(flags)
        self.environment = dict(ENVIRONMENT)
        # The variables with which commands authenticate.
        self.login: dict[str, str] = {}
        self.listeners: dict[int, dict[str, str]] = {}
        self.has_fault = False

    def __enter__(self: C) -> C:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *error: object) -> None:
        try:
            if self.checks_losses and not any(error) and self.is_intact():
                self.check_losses()
        finally:
            self.close()

    def check_losses(self) -> None:
        if problem := losses.unexpected(self.run(*losses.DIAGNOSE)):
            raise Failure(problem)

    def is_intact(self) -> bool:
        """Whether all nodes run, and the test has not ended one."""
        raise NotImplementedError

    def start(self) -> None:
        raise NotImplementedError

    def close(self) -> None:
        raise NotImplementedError

    def destroy(self) -> None:
        """Stops the nodes, and deletes their data."""
        self.close()
        shutil.rmtree(self.data, ignore_errors=True)

    def add_node(self, first_port: int, host: str = HOST) -> None:
        addresses = {it: f"{host}:{port}" for port, it in enumerate(LISTENERS, first_port)}
        self.listeners[len(self.listeners) + 1] = addresses

    def address(self, listener: str, node: int = 1) -> str:
        return self.listeners[node][listener]

    def port(self, listener: str, node: int = 1) -> int:
        return int(self.address(listener, node).partition(":")[2])

    def addresses(self, listener: str, first: int = 1) -> str:
        nodes = sorted(self.listeners, key=lambda node: node != first)
        return ",".join(self.address(listener, node) for node in nodes)

    def client_environment(self, node: int | None = None) -> dict[str, str]:
        bootstrap = self.address("client", node) if node else self.addresses("client")
        return self.environment | self.login | {"KONTIKI_BOOTSTRAP": bootstrap}

    def run(
        self,
        *words: Word,
        node: int | None = None,
        data: str = "",
        env: Mapping[str, str] | None = None,
        timeout_s: float = TIMEOUT_S,
    ) -> subprocess.CompletedProcess[str]:
        """Runs a `kontiki` command, which may fail. It connects to `node`, or to any."""
        return subprocess.run(
            [self.binary, *words],
            env={**self.client_environment(node), **(env or {})},
            cwd=self.folder,
            input=data,
            capture_output=True,
            encoding="utf-8",
            timeout=timeout_s,
        )

    def command(self, *words: Word, node: int | None = None, data: str = "") -> str:
        """Returns the output of a `kontiki` command that must succeed."""
        done = self.run(*words, node=node, data=data)
        if done.returncode != 0:
            line, output = " ".join(map(str, words)), done.stderr + done.stdout[-2000:]
            raise Failure(f"`kontiki {line}` exited with status {done.returncode}: {output}")
        return done.stdout


class DevCluster(Cluster):
    """`kontiki dev`. An `administrator`, as NAME:PASSWORD, enables access control."""

    def __init__(
        self, folder: Path, *flags: str, nodes: int = 3, administrator: str = "", base_port: int = 0
    ) -> None:
        super().__init__(folder, flags)
        assert nodes * PORTS_PER_NODE <= PORT_COUNT, "the nodes must fit in one block of ports"
        self.base_port = base_port or reserve_ports()
        for index in range(nodes):
            self.add_node(self.base_port + PORTS_PER_NODE * index)
        self.log = folder / "dev.log"
        self.program: Program | None = None
        self.authority = self.data / "tls/authority.crt"
        if "--tls" in flags:
            self.login["KONTIKI_TLS_CA"] = str(self.authority)
        if administrator:
            file = folder / "administrator"
            file.touch(0o600)
            file.write_text(administrator)
            self.flags += ["--set=access.enabled=true", f"--set=access.administrator_file={file}"]
            self.login["KONTIKI_USER"], self.login["KONTIKI_PASSWORD"] = administrator.split(":", 1)

    def start(self) -> None:
        """Starts the nodes with the existing data, if any, and waits until they are ready."""
        command = [self.binary, "dev", f"--nodes={len(self.listeners)}", *self.flags]
        command += [f"--data-dir={self.data}", f"--base-port={self.base_port}"]
        self.program = Program(self.log, *command, env=self.environment)
        self.program.until("readiness", self._is_ready)

    def _is_ready(self) -> bool:
        output = self.log.read_text()
        # The program continues without a node that has exited, or a gateway whose port is in use.
        if problem := re.search(r"^(node \d+ exited|note): .*", output, re.MULTILINE):
            raise Failure("\n".join([problem[0], *log_tails(self.data, 4)]))
        return "\nready" in output

    def close(self) -> None:
        if self.program:
            self.program.stop()

    def is_intact(self) -> bool:
        is_running = self.program is not None and self.program.process.poll() is None
        return is_running and not self.has_fault

    def pids(self) -> dict[int, int]:
        rows = re.findall(r"^(\d+) +(\d+) ", self.log.read_text(), re.MULTILINE)
        return {int(node): int(pid) for node, pid in rows}

    def kill(self, node: int) -> None:
        """Sends SIGKILL to a node. It stays down."""
        self.has_fault = True
        os.kill(self.pids()[node], signal.SIGKILL)

    def stop(self, node: int) -> None:
        """Stops a node cleanly, and waits until it has exited. It stays down."""
        self.has_fault = True
        os.kill(self.pids()[node], signal.SIGTERM)
        assert self.program
        self.program.expect(f"node {node} exited")


class ServerCluster(Cluster):
    """A `kontiki server` for each node, so that single nodes can restart or join."""

    def __init__(
        self, folder: Path, *settings: str, nodes: int = 3, off: Iterable[str] = ()
    ) -> None:
        super().__init__(folder, (f"--set={it}" for it in settings))
        self.off = dict.fromkeys(off, "off")
        self.running: dict[int, Program] = {}
        self.members = ""
        for _ in range(nodes):
            self.add_node(reserve_ports())

    def server_command(self, node: int) -> list[str]:
        return [self.binary, "server"]

    def start_node(self, node: int) -> None:
        # The nodes that exist at the first start found the cluster.
        peers = (f"{it}={self.address('peer', it)}" for it in self.listeners)
        self.members = self.members or ",".join(peers)
        self.running[node] = Program(
            self.folder / f"node-{node}.log",
            *self.server_command(node),
            f"--node-id={node}",
            f"--data-dir={self.data}/{node}",
            *(f"--{it}-listen={at}" for it, at in (self.listeners[node] | self.off).items()),
            f"--initial-members={self.members}",
            f"--parent-pid={os.getpid()}",
            *self.flags,
            env=self.environment,
            append=True,
        )

    def start(self) -> None:
        """Starts or resumes every node. It does not wait until they are ready."""
        for node in self.listeners:
            if node in self.running:
                self.running[node].process.send_signal(signal.SIGCONT)
            else:
                self.start_node(node)

    def close(self) -> None:
        for node in list(self.running):
            self.kill(node)

    def is_intact(self) -> bool:
        return bool(self.running) and not self.has_fault

    def kill(self, node: int) -> None:
        self.has_fault = True
        self.running.pop(node).kill()

    def pause(self, node: int) -> None:
        """Makes a node hang, with its connections open."""
        self.has_fault = True
        process = self.running[node].process
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)

    def check_running(self) -> None:
        for node, program in self.running.items():
            if (status := program.process.poll()) is not None:
                raise Failure(f"node {node} exited ({status}):\n{program.output()[-2000:]}")
