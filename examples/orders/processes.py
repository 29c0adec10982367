"""Starts a local cluster and the services as child processes. An application needs none of this."""

import contextlib
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

BUILT_BY_MAKE = Path.home() / ".cache/kontiki/target/bin/kontiki"


@dataclass(frozen=True)
class DevCluster:
    bootstrap: str
    node_pids: list[int]


@contextlib.contextmanager
def dev_cluster() -> Iterator[DevCluster]:
    """Runs three nodes on free ports, with their data in a temporary directory."""
    binary = os.environ.get("KONTIKI_BIN") or shutil.which("kontiki") or str(BUILT_BY_MAKE)
    if not shutil.which(binary):
        sys.exit(f"{binary} not found: run `make build`, or set KONTIKI_BIN or --bootstrap")
    environment = {k: v for k, v in os.environ.items() if not k.startswith("KONTIKI_")}
    with tempfile.TemporaryDirectory(prefix="kontiki-orders-") as directory:
        command = [binary, "dev", f"--data-dir={directory}", f"--base-port={free_ports(30)}"]
        with subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, text=True, start_new_session=True
        ) as process:
            try:
                yield wait_until_ready(process)
            finally:
                process.terminate()


def wait_until_ready(process: "subprocess.Popen[str]") -> DevCluster:
    nodes = {}
    for line in process.stdout or ():
        # A row of the table of nodes: id, process id and client address.
        if row := re.match(r"\d+ +(\d+) +(\S+)", line):
            nodes[row[2]] = int(row[1])
        if line.startswith("ready"):
            return DevCluster(",".join(nodes), list(nodes.values()))
    sys.exit("`kontiki dev` failed to start")


def free_ports(count: int) -> int:
    """Returns the first of `count` consecutive free ports, below the ephemeral range."""
    for first in random.sample(range(13_000, 13_970, count), 30):
        with contextlib.suppress(OSError):
            for port in range(first, first + count):
                socket.create_server(("127.0.0.1", port)).close()
            return first
    sys.exit("found no free ports on 127.0.0.1")


class Services:
    """The processes of services.py. They are killed at the end of the `with` block."""

    def __init__(self, bootstrap: str, names: list[str]) -> None:
        self.environment = {**os.environ, "KONTIKI_BOOTSTRAP": bootstrap}
        self.running = [(name, self.start(name)) for name in names]

    def __enter__(self) -> "Services":
        return self

    def __exit__(self, *_: object) -> None:
        for _name, process in self.running:
            process.kill()
            process.wait()

    def start(self, name: str) -> "subprocess.Popen[bytes]":
        command = [sys.executable, str(Path(__file__).with_name("services.py")), name]
        return subprocess.Popen(command, env=self.environment)
