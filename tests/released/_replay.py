"""A replica that missed entries of a release must apply them as that release did."""

import json
import re
from pathlib import Path

from _lagging import FLOOR, TIMEOUT_S, StoredCluster
from harness import Failure, listens, wait_until

# The workload has more. This only guards against data in which node 3 does not lag.
MISSED_ENTRIES_MIN = 100
ATTEMPTS = 5
# `kontiki recover` wrote a backup, which may lack writes because it saw only one replica.
INCOMPLETE = 6


def recover(
    cluster: StoredCluster, node: int, name: str
) -> tuple[dict[int, int], dict[str, bytes]]:
    """Returns the last log index of each shard on a stopped node, and the files with its rows."""
    target = cluster.folder / f"{name}-{node}"
    done = cluster.run("recover", cluster.data / str(node), f"--to={target}", "--output=json")
    if done.returncode not in (0, INCOMPLETE):
        raise Failure(f"`kontiki recover` failed on node {node}: {done.stderr}")
    report = json.loads(done.stdout)
    indexes = {it["shard"]: it["source"]["last_index"] for it in report["shards"]}
    backup = target / report["backup"]
    files = {str(it.relative_to(backup)): it.read_bytes() for it in backup.glob("shard-*/*")}
    return indexes, files


def metric(cluster: StoredCluster, node: int, name: str) -> float:
    _, text = cluster.get(node, "/metrics")
    if not (found := re.search(rf"^{name} (\S+)$", text, re.MULTILINE)):
        raise Failure(f"node {node} has no metric {name}")
    return float(found[1])


def catch_up(cluster: StoredCluster) -> None:
    # The others may purge their logs while node 3 is unreachable.
    cluster.start_node(3)
    wait_until(lambda: listens(cluster.port("peer", 3)), "node 3", TIMEOUT_S)
    cluster.start()
    cluster.wait_until_healthy()

    def has_equal_indexes() -> bool:
        applied = {metric(cluster, it, "kontiki_raft_applied_entries") for it in cluster.listeners}
        return len(applied) == 1

    wait_until(has_equal_indexes, "equal applied indexes", TIMEOUT_S, 0.2)
    # A copy would replace the rows that node 3 has to compute.
    for node, program in cluster.running.items():
        if sent := metric(cluster, node, "kontiki_raft_copy_sent_bytes_total"):
            raise Failure(f"node {node} sent a copy of {sent:.0f} bytes")
        if "snapshot installed" in program.output():
            raise Failure(f"node {node} installed a snapshot")


def check(folder: Path, release: str) -> None:
    with StoredCluster(folder, release) as cluster:
        ahead, behind = (sum(recover(cluster, node, "stored")[0].values()) for node in (1, 3))
        if ahead - behind < MISSED_ENTRIES_MIN:
            raise Failure(f"node 3 has missed only {ahead - behind} entries")
        # A timer can append an entry while the nodes are being killed.
        for attempt in range(ATTEMPTS):
            catch_up(cluster)
            level = cluster.level()
            # An orderly stop would append entries, because it transfers the leaderships.
            cluster.close()
            indexes, expected = recover(cluster, 1, str(attempt))
            replayed_indexes, replayed = recover(cluster, 3, str(attempt))
            if indexes == replayed_indexes:
                break
        else:
            raise Failure(f"the logs still differ: {indexes} and {replayed_indexes}")
    if {it.partition("/")[0] for it in expected} != {f"shard-{it}" for it in indexes}:
        raise Failure(f"the backup of node 1 lacks a shard: {sorted(expected)}")
    if different := sorted(
        it for it in expected | replayed if expected.get(it) != replayed.get(it)
    ):
        raise Failure(f"nodes 1 and 3 have different rows in {', '.join(different)}")
    if level != FLOOR:
        raise Failure(f"the rows are equal, but the level is {level} instead of {FLOOR}")
