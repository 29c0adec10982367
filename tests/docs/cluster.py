"""A `kontiki dev` cluster on free ports, which stand in for the default ones."""

import contextlib
import os
import re
import socket
import subprocess
import time
from pathlib import Path

HOST = "127.0.0.1"
NODES = range(3)
PORTS_PER_NODE = 10
PORT_COUNT = PORTS_PER_NODE * len(NODES)
# Below the ephemeral range, and apart from the other test suites.
BASE_PORTS = range(15_000, 15_600, PORT_COUNT)
# The default ports of the first node, in the order in which they follow `--base-port`.
NATIVE_PORTS = (9640, 9641, 9642)
GATEWAY_PORTS = (9092, 9324, 5672, 15672, 2113, 8081)
START_SECONDS = 180


def clean_environment() -> dict[str, str]:
    """Returns the environment without the user's clusters, credentials and proxies."""
    excluded = re.compile(r"(KONTIKI|AWS|OTEL|XDG)_.*|.*_PROXY", re.IGNORECASE)
    return {key: value for key, value in os.environ.items() if not excluded.fullmatch(key)}


def reserve_ports() -> socket.socket:
    """Returns a UDP socket that reserves PORT_COUNT TCP ports, from its own number on."""
    for base in BASE_PORTS:
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        with contextlib.suppress(OSError):
            reservation.bind((HOST, base))
            for port in range(base, base + PORT_COUNT):
                socket.create_server((HOST, port)).close()
            return reservation
        reservation.close()
    raise SystemExit(f"FAILED no free ports from {BASE_PORTS.start} to {BASE_PORTS.stop}")


class Cluster:
    def __init__(self, binary: Path, folder: Path) -> None:
        self.binary = binary
        self.log = folder / "dev.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.reservation = reserve_ports()
        self.base_port: int = self.reservation.getsockname()[1]
        self.ports: dict[str, str] = {}
        for node in NODES:
            defaults = [port + PORTS_PER_NODE * node for port in NATIVE_PORTS]
            defaults += [port + node for port in GATEWAY_PORTS]
            for port, default in enumerate(defaults, self.base_port + PORTS_PER_NODE * node):
                self.ports[str(default)] = str(port)

    def rewrite_ports(self, text: str) -> str:
        return re.sub(r"\b\d{4,5}\b", lambda found: self.ports.get(found[0], found[0]), text)

    def rewrite_pids(self, text: str) -> str:
        for node, pid in re.findall(r"^(\d) +(\d+) ", self.log.read_text(), re.MULTILINE):
            text = text.replace(f"NODE_{node}_PID", pid)
        return text

    def ensure_running(self) -> None:
        """Starts the cluster, or restarts it with its data if a node has exited."""
        if self.process and " exited: " not in self.log.read_text():
            return
        self.stop()
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [self.binary, "dev", f"--base-port={self.base_port}"],
                cwd=self.log.parent,
                env=clean_environment(),
                stdout=log,
                stderr=log,
            )
        deadline = time.monotonic() + START_SECONDS
        while "\nready" not in (output := self.log.read_text()):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"FAILED the cluster did not start:\n{output}")
            time.sleep(0.1)
        options = [f"--bootstrap={HOST}:{self.base_port}", f"--wait={START_SECONDS}s"]
        subprocess.check_output(
            [self.binary, "cluster", "health", *options],
            env=clean_environment() | {"HOME": str(self.log.parent)},
        )

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()
