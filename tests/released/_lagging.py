"""The nodes in a release's lagging.tar.gz, which write_lagging.py creates."""

import json
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from harness import HOST, LISTENERS, PORTS_PER_NODE, ServerCluster, reserve_ports, wait_until

ARCHIVE = "lagging.tar.gz"
FIXTURES = Path(__file__).resolve().parents[1] / "it" / "released"
# The feature level to which a cluster raises itself.
FLOOR = 11
SHARDS = 2
# Only ends a test that hangs.
TIMEOUT_S = 120

# Data below level 3 has these objects. Each queue has its settings at the time of the sends, and
# a later change that must spare the messages.
SPARED_QUEUES = {
    "lowered": ("overflow=drop-head", "length_max=3"),
    "outlived": ("", "time_to_live_ms=1000"),
}
SPARED_TOPIC = "letters"
SPARED_BODIES = [f"message-{number}" for number in range(10)]


def stored_port(node: int) -> int:
    """The first of the ports that a node had when the data was written."""
    return 21_800 + PORTS_PER_NODE * (node - 1)


def stored_peer(node: int) -> str:
    return f"{HOST}:{stored_port(node) + LISTENERS.index('peer')}"


class StoredCluster(ServerCluster):
    """Runs $KONTIKI_BIN on a copy of the data. The test starts the nodes.

    The nodes keep their peer addresses, as in a real upgrade, but listen and connect elsewhere,
    so that several copies can run at once.
    """

    # The workload drops messages on purpose.
    checks_losses = False

    def __init__(self, folder: Path, release: str) -> None:
        gateways = set(LISTENERS) - {"client", "peer", "http"}
        super().__init__(folder, nodes=0, off=gateways)
        subprocess.run(["tar", "-xzf", FIXTURES / release / ARCHIVE, "-C", folder], check=True)
        first_port = reserve_ports()
        for node in 1, 2, 3:
            self.add_node(first_port + PORTS_PER_NODE * (node - 1))
            self.flags.append(f"--dev-peer-proxy={stored_peer(node)}={self.address('peer', node)}")
        self.flags.append(f"--set=cluster.shards={SHARDS}")
        self.members = ",".join(f"{node}={stored_peer(node)}" for node in self.listeners)

    def __enter__(self) -> "StoredCluster":
        return self

    def server_command(self, node: int) -> list[str]:
        return [self.binary, "server", f"--peer-advertise={stored_peer(node)}"]

    def get(self, node: int, path: str) -> tuple[int, str]:
        """Returns the status and the body of a response, or 0 if the node does not listen."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.address('http', node)}{path}", None, TIMEOUT_S) as it:
                return it.status, it.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError as error:
            return 0, str(error)

    def is_ready(self, node: int) -> bool:
        self.check_running()
        return self.get(node, "/readyz")[0] == 200

    def wait_until_healthy(self) -> None:
        """Waits until all nodes are ready and all replicas have caught up."""
        wait_until(lambda: all(map(self.is_ready, self.listeners)), "readiness", TIMEOUT_S, 0.2)
        self.command("cluster", "health", f"--wait={TIMEOUT_S}s", "--nodes=3")

    def level(self) -> int:
        description = json.loads(self.command("cluster", "describe", "--output=json"))
        return int(description["feature_level"])
