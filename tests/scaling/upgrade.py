"""Kafka, AMQP and SQS clients while nodes change their release or their architecture."""

import re
import subprocess
from argparse import Namespace
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from _cluster import TIMEOUT_S, Cluster
from _flows import Flow, account, progress, running
from checks import equal, require
from client_checks import create_flows
from harness import KONTIKI, wait_until
from network import Skipped

# The exit status of a node that cannot use its data directory.
CANNOT_OPEN = 12


class MixedCluster(Cluster):
    """Each node runs its own binary. Commands use `binary`, by default the current one."""

    def __init__(self, directory: Path, earlier: str) -> None:
        super().__init__(directory)
        self.binaries = dict.fromkeys((1, 2, 3), earlier)

    def server_command(self, node: int) -> list[str]:
        return [self.binaries[node], "server"]

    def level(self) -> int:
        return int(self.json("cluster describe")["feature_level"])

    def wait_until_ready(self, node: int) -> None:
        """A node of a cluster below the floor is ready only after it has raised the level."""

        def is_ready() -> bool:
            self.check_running()
            with closing(HTTPConnection(self.address("http", node), timeout=TIMEOUT_S)) as http:
                http.request("GET", "/readyz")
                return http.getresponse().status == 200

        wait_until(is_ready, f"node {node} to be ready", TIMEOUT_S, 0.2, retry_on=(OSError,))

    def replace(self, node: int, binary: str, flows: Sequence[Flow]) -> None:
        """Restarts a node as the manual says, with traffic while it is down and afterwards."""
        program = self.running.pop(node)
        equal("upgrade", f"the exit status of node {node}", program.stop(), 0)
        progress(flows)
        self.binaries[node] = binary
        self.start_node(node)
        self.wait_until_ready(node)
        self.wait_until_healthy()
        # Each release must also lead while the other follows.
        self.rebalance()
        progress(flows, 40)


def version(binary: str) -> str:
    return subprocess.check_output([binary, "version"], text=True)


def newest_level(binary: str) -> int:
    """A release that only fixes bugs has the same level as the one before it."""
    [level] = re.findall(r"^feature levels \d+ to (\d+)$", version(binary), re.MULTILINE)
    return int(level)


def upgrade_with_rollback(cluster: MixedCluster, earlier: str, flows: Sequence[Flow]) -> None:
    floor = newest_level(earlier)
    for step, binary in ("upgrade", KONTIKI), ("rollback", earlier), ("upgrade", KONTIKI):
        for node in cluster.binaries:
            cluster.replace(node, binary, flows)
            equal(step, f"the level after node {node}", cluster.level(), floor)
            if earlier in cluster.binaries.values():
                cluster.run("cluster", "raise-feature-level")
                equal(step, "the level after a premature raise", cluster.level(), floor)
        print(f"  finished the {step}")
    level = cluster.json("cluster raise-feature-level")["feature_level"]
    equal("raise", "the level", level, newest_level(KONTIKI))
    print(f"  raised the level from {floor} to {level}")
    # Each node also starts from data of the new level.
    for node in cluster.binaries:
        cluster.replace(node, KONTIKI, flows)


def check_upgrade(directory: Path, options: Namespace) -> None:
    if not options.earlier:
        raise Skipped("needs --earlier, the binary of an earlier release")
    earlier = str(options.earlier.resolve())
    require(version(earlier) != version(KONTIKI), "start", "both binaries have the same version")
    with MixedCluster(directory, earlier) as cluster:
        cluster.add_nodes(3)
        flows = create_flows(cluster)
        equal("start", "the level", cluster.level(), newest_level(earlier))
        with running(flows):
            upgrade_with_rollback(cluster, earlier, flows)
        account(flows)


def check_old_level(directory: Path, options: Namespace) -> None:
    """The earlier release has taken over a cluster, and nobody has raised its level."""
    if not (options.earlier and options.oldest):
        raise Skipped("needs --earlier, and --oldest, the binary of the release before that")
    earlier, oldest = str(options.earlier.resolve()), str(options.oldest.resolve())
    old_level = newest_level(oldest)
    require(old_level < newest_level(earlier), "start", "--oldest has the level of --earlier")
    with MixedCluster(directory, oldest) as cluster:
        # The current command line does not support the oldest servers.
        cluster.binary = earlier
        cluster.add_nodes(3)
        flows = create_flows(cluster)
        with running(flows):
            for node in cluster.binaries:
                cluster.replace(node, earlier, flows)
            equal("takeover", "the level", cluster.level(), old_level)
            cluster.binary = KONTIKI
            # The first new node raises the level to the floor, which the earlier release supports.
            upgrade_with_rollback(cluster, earlier, flows)
        account(flows)


def check_older_peers(directory: Path, options: Namespace) -> None:
    """A node that skips a release exits beside running peers, and leaves its data usable."""
    if not options.oldest:
        raise Skipped("needs --oldest, the binary of a release before the previous one")
    oldest = str(options.oldest.resolve())
    with MixedCluster(directory, oldest) as cluster:
        cluster.binary = oldest
        cluster.add_nodes(3)
        level, flows = cluster.level(), create_flows(cluster)
        with running(flows):
            progress(flows, 40)
            equal("upgrade", "the exit status of the old node", cluster.running.pop(3).stop(), 0)
            cluster.binaries[3] = KONTIKI
            cluster.start_node(3)
            with cluster.running.pop(3) as refused:
                status = refused.wait()
            equal("upgrade", "the exit status of the new node", status, CANNOT_OPEN)
            output = refused.output()
            require("stop all nodes" in output, "upgrade", f"no advice in: {output[-2000:]}")
            cluster.binaries[3] = oldest
            cluster.start_node(3)
            cluster.wait_until_healthy()
            # Without node 1, every write needs node 3.
            cluster.replace(1, oldest, flows)
            equal("rollback", "the level", cluster.level(), level)
        account(flows)


def check_architectures(directory: Path, options: Namespace) -> None:
    """Each architecture opens the other's data, leads it, and follows it."""
    if not options.foreign:
        raise Skipped("needs --foreign, a binary for another architecture")
    foreign = str(options.foreign.resolve())
    with MixedCluster(directory, KONTIKI) as cluster:
        cluster.add_nodes(3)
        flows = create_flows(cluster)
        with running(flows):
            progress(flows, 40)
            for node in cluster.binaries:
                cluster.replace(node, foreign, flows)
                print(f"  node {node} has changed its architecture")
            killed = cluster.leader(1)
            cluster.kill(killed)
            progress(flows, 40)
            cluster.binaries[killed] = KONTIKI
            cluster.start_node(killed)
            cluster.wait_until_healthy()
            cluster.rebalance()
            progress(flows, 40)
            print(f"  node {killed} was killed, and has recovered on the first architecture")
        account(flows)
