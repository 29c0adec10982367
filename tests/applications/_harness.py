"""Clusters of $KONTIKI_BIN with default settings, and the programs that use them."""

import functools
import os
import random
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = Path(os.environ["KONTIKI_CACHE"])
KONTIKI = os.path.abspath(os.environ["KONTIKI_BIN"])
HOST = "127.0.0.1"
# The password of every user.
PASSWORD = "only-for-this-test"
# Limits only end a test that hangs, so they are far above the usual durations.
TIMEOUT_S = 300
INSTALL_TIMEOUT_S = 1800
# In the order of a node's ports in `kontiki dev`. Each node has ten ports.
LISTENERS = "client peer http kafka sqs amqp management kurrentdb registry".split()
PORT_COUNT = 40
# The caller's variables may name another cluster or account.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("KONTIKI_", "AWS_", "SPRING_"))
}

Word = str | Path


def run(
    *command: Word,
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    data: str = "",
    timeout_s: int = TIMEOUT_S,
) -> str:
    """Returns the standard output of a command that must succeed."""
    result = subprocess.run(
        command,
        env={**ENVIRONMENT, **(env or {})},
        cwd=cwd,
        input=data,
        capture_output=True,
        encoding="utf-8",
        timeout=timeout_s,
    )
    if result.returncode != 0:
        tail = result.stdout.splitlines()[-40:] + result.stderr.splitlines()[-40:]
        summary = f"{Path(command[0]).name} exited with status {result.returncode}"
        raise AssertionError("\n".join([summary, *tail]))
    return result.stdout


@functools.cache
def script(name: str, *words: str) -> str:
    """Returns the output of an installer in scripts/."""
    path, env = ROOT / "scripts" / name, {"KONTIKI_CACHE": str(CACHE)}
    return run(path, *words, env=env, timeout_s=INSTALL_TIMEOUT_S).strip()


def tool(name: str) -> Path:
    """Returns the directory of a program, and installs it if necessary."""
    return Path(script("tool", name))


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"waited {TIMEOUT_S} s for {what}"
        time.sleep(0.2)


def equal(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r}, found {found!r}"


class Program:
    """A background process. Both of its outputs are in the file `log`."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self.process = process
        self.log = log

    def lines(self) -> list[str]:
        return self.log.read_text(errors="replace").splitlines()

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for a condition, and fails at once if the program exits without it."""

        def is_met() -> bool:
            status = self.process.poll()
            if condition():
                return True
            assert status is None, f"{self.log.stem} exited ({status}) before {what}"
            return False

        until(what, is_met)

    def expect(self, start: str) -> None:
        """Waits for a line of output that begins with `start`."""
        self.until(
            f'the line "{start}"',
            lambda: any(line.startswith(start) for line in self.lines()),
        )

    def tell(self, line: str = "") -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()

    def finish(self) -> None:
        """Waits until the program exits, which it must do with status 0."""
        status = self.process.wait(TIMEOUT_S)
        assert status == 0, f"{self.log.stem} exited with status {status}"


@contextmanager
def background(
    log: Path, *command: Word, env: Mapping[str, str] | None = None
) -> Iterator[Program]:
    """Runs a command until the block ends. A failure prints the end of each *.log."""
    with log.open("wb") as file:
        process = subprocess.Popen(
            command,
            env={**ENVIRONMENT, **(env or {})},
            cwd=log.parent,
            stdin=subprocess.PIPE,
            stdout=file,
            stderr=file,
        )
    with process:
        try:
            yield Program(process, log)
        finally:
            process.terminate()
            try:
                process.wait(60)
            finally:
                process.kill()


def free_ports() -> int:
    """Returns the first of PORT_COUNT consecutive free ports."""
    # Below the ephemeral range, so that no connection takes the port of a stopped node.
    low, high = map(int, os.environ.get("APPLICATIONS_PORTS", "16000-16999").split("-"))
    blocks = range(low, high + 2 - PORT_COUNT, PORT_COUNT)
    for first in random.sample(blocks, len(blocks)):
        try:
            for port in range(first, first + PORT_COUNT):
                socket.create_server((HOST, port)).close()
        except OSError:
            continue
        return first
    raise AssertionError(f"no {PORT_COUNT} consecutive free ports in {low}-{high}")


class Cluster:
    """`kontiki dev`, as a context manager. `secure` adds TLS and access control."""

    def __init__(self, folder: Path, nodes: int = 3, secure: bool = False) -> None:
        self.folder = folder
        self.nodes = range(1, nodes + 1)
        self.secure = secure
        self.data = folder / "data"
        # The CA certificate in PEM format, if `secure`.
        self.authority = self.data / "tls/authority.crt"
        self.base_port = free_ports()
        # For a server that belongs to the application.
        self.spare_port = self.base_port + PORT_COUNT - 1
        self.stack = ExitStack()

    def __enter__(self) -> "Cluster":
        command = [KONTIKI, "dev", f"--nodes={len(self.nodes)}"]
        command += [f"--data-dir={self.data}", f"--base-port={self.base_port}"]
        if self.secure:
            (self.folder / "administrator").write_text(f"admin:{PASSWORD}")
            command += ["--tls", "--set=access.enabled=true"]
            command += [f"--set=access.administrator_file={self.folder}/administrator"]
        with ExitStack() as stack:
            self.dev = stack.enter_context(background(self.folder / "dev.log", *command))
            self.dev.expect("ready")
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def port(self, listener: str, node: int = 1) -> int:
        return self.base_port + 10 * (node - 1) + LISTENERS.index(listener)

    def address(self, listener: str, node: int = 1) -> str:
        return f"{HOST}:{self.port(listener, node)}"

    def addresses(self, listener: str) -> str:
        return ",".join(self.address(listener, node) for node in self.nodes)

    def command(self, *words: Word, data: str = "") -> str:
        """Returns the output of a `kontiki` command, run as the administrator."""
        env = {"KONTIKI_BOOTSTRAP": self.addresses("client")}
        if self.secure:
            env |= {"KONTIKI_USER": "admin", "KONTIKI_PASSWORD": PASSWORD}
            env |= {"KONTIKI_TLS_CA": str(self.authority)}
        return run(KONTIKI, *words, env=env, data=data)

    def create_user(self, name: str, *rules: str) -> None:
        """Creates a user with PASSWORD, and rules such as "read,write topic orders"."""
        file = self.folder / "password"
        file.write_text(PASSWORD)
        for rule in rules:
            self.command("rule", "allow", name, *rule.split())
        self.command("user", "create", name, f"--new-password-file={file}")

    def pid(self, node: int) -> int:
        rows = [line.split() for line in self.dev.lines()]
        return int(next(row[1] for row in rows if row[:1] == [str(node)]))

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL. It stays down."""
        os.kill(self.pid(node), signal.SIGKILL)

    def stop(self, node: int) -> None:
        """Stops a node cleanly, and waits until it has exited. It stays down."""
        pid = self.pid(node)
        os.kill(pid, signal.SIGTERM)
        until(f"the exit of node {node}", lambda: not Path(f"/proc/{pid}").exists())

    def back_up(self) -> None:
        self.command("backup", "create", self.folder / "backup")

    def restore(self) -> None:
        """Replaces the cluster with a restored one at the same addresses."""
        self.stack.close()
        shutil.rmtree(self.data)
        self.__enter__()
        self.command("backup", "restore", self.folder / "backup")
