"""Kafka, AMQP and SQS clients while nodes change their release or their architecture."""

import re
import subprocess
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

from _cluster import Cluster
from _flows import Flow, account, progress, running
from checks import equal, require
from client_checks import create_flows
from harness import KONTIKI
from network import Skipped


class MixedCluster(Cluster):
    """Each node runs its own binary. Commands use the current one."""

    def __init__(self, directory: Path, earlier: str) -> None:
        super().__init__(directory)
        self.binaries = dict.fromkeys((1, 2, 3), earlier)

    def server_command(self, node: int) -> list[str]:
        return [self.binaries[node], "server"]

    def level(self) -> int:
        return int(self.json("cluster describe")["feature_level"])

    def replace(self, node: int, binary: str, flows: Sequence[Flow]) -> None:
        """Restarts a node as the manual says, with traffic while it is down and afterwards."""
        program = self.running.pop(node)
        equal("upgrade", f"the exit status of node {node}", program.stop(), 0)
        progress(flows)
        self.binaries[node] = binary
        self.start_node(node)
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


def check_upgrade(directory: Path, options: Namespace) -> None:
    if not options.earlier:
        raise Skipped("needs --earlier, the binary of an earlier release")
    earlier = str(options.earlier.resolve())
    require(version(earlier) != version(KONTIKI), "start", "both binaries have the same version")
    with MixedCluster(directory, earlier) as cluster:
        cluster.add_nodes(3)
        first_level, flows = cluster.level(), create_flows(cluster)
        equal("start", "the level", first_level, newest_level(earlier))
        with running(flows):
            for step, binary in ("upgrade", KONTIKI), ("rollback", earlier), ("upgrade", KONTIKI):
                for node in cluster.binaries:
                    cluster.replace(node, binary, flows)
                    if earlier in cluster.binaries.values():
                        cluster.run("cluster", "raise-feature-level")
                    equal(step, f"the level after node {node}", cluster.level(), first_level)
                print(f"  finished the {step}")
            level = cluster.json("cluster raise-feature-level")["feature_level"]
            equal("raise", "the level", level, newest_level(KONTIKI))
            print(f"  raised the level from {first_level} to {level}")
            # Each node also starts from data of the new level.
            for node in cluster.binaries:
                cluster.replace(node, KONTIKI, flows)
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
