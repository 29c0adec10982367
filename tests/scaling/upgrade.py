"""Kafka, AMQP and SQS clients during a rolling upgrade, its rollback, and the raise."""

from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

from _cluster import Cluster, Skipped
from _flows import Flow, account, progress, running
from checks import equal, require
from client_checks import create_flows
from harness import KONTIKI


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


def check_upgrade(directory: Path, options: Namespace) -> None:
    if not options.earlier:
        raise Skipped("needs --earlier, the binary of an earlier release")
    earlier = str(options.earlier.resolve())
    with MixedCluster(directory, earlier) as cluster:
        cluster.add_nodes(3)
        first_level, flows = cluster.level(), create_flows(cluster)
        with running(flows):
            for step, binary in ("upgrade", KONTIKI), ("rollback", earlier), ("upgrade", KONTIKI):
                for node in cluster.binaries:
                    cluster.replace(node, binary, flows)
                    if earlier in cluster.binaries.values():
                        cluster.run("cluster", "raise-feature-level")
                    equal(step, f"the level after node {node}", cluster.level(), first_level)
                print(f"  finished the {step}")
            level = cluster.json("cluster raise-feature-level")["feature_level"]
            require(level > first_level, "raise", f"both binaries have level {level}")
            print(f"  raised the level from {first_level} to {level}")
            # Each node also starts from data of the new level.
            for node in cluster.binaries:
                cluster.replace(node, KONTIKI, flows)
        account(flows)
