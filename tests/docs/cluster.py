"""A `kontiki dev` cluster on free ports, which stand in for the default ones."""

import os
import re
from pathlib import Path

from harness import PORTS_PER_NODE, DevCluster

# The default ports of the first node, in the order in which they follow `--base-port`.
NATIVE_PORTS = (9640, 9641, 9642)
GATEWAY_PORTS = (9092, 9324, 5672, 15672, 2113, 8081)
START_SECONDS = 180


def clean_environment() -> dict[str, str]:
    """Returns the environment without the user's clusters, credentials and proxies."""
    excluded = re.compile(r"(KONTIKI|AWS|OTEL|XDG)_.*|.*_PROXY", re.IGNORECASE)
    return {key: value for key, value in os.environ.items() if not excluded.fullmatch(key)}


class Cluster(DevCluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.environment = clean_environment() | {"HOME": str(folder)}
        self.ports: dict[str, str] = {}
        for node in range(len(self.listeners)):
            defaults = [port + PORTS_PER_NODE * node for port in NATIVE_PORTS]
            defaults += [port + node for port in GATEWAY_PORTS]
            for port, default in enumerate(defaults, self.base_port + PORTS_PER_NODE * node):
                self.ports[str(default)] = str(port)

    def rewrite_ports(self, text: str) -> str:
        return re.sub(r"\b\d{4,5}\b", lambda found: self.ports.get(found[0], found[0]), text)

    def rewrite_pids(self, text: str) -> str:
        for node, pid in self.pids().items():
            text = text.replace(f"NODE_{node}_PID", str(pid))
        return text

    def ensure_running(self) -> None:
        """Starts the cluster, or restarts it with its data if a node has exited."""
        if not self.program or " exited: " in self.program.output():
            self.close()
            self.start()
            self.command("cluster", "health", f"--wait={START_SECONDS}s", node=1)
