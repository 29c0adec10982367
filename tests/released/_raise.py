"""The raise to the floor survives crashes, waits for all members, and loses nothing."""

import json
import re
import shutil
from pathlib import Path

from _lagging import FLOOR, SPARED_BODIES, SPARED_QUEUES, SPARED_TOPIC, TIMEOUT_S, StoredCluster
from harness import Failure, wait_until

# The only release below level 3, whose raise must spare messages.
RELEASE = "e62d41a"
WAITING = "waiting to raise the feature level"
# The log line of each step, by the name of its check.
STEPS = {
    "kill-waiting": WAITING,
    "kill-raising": "raising the feature level",
    "kill-shard-raised": "raised a shard",
    "kill-cluster-raised": "raised the cluster",
}
# An exit status of the command line.
INVALID_ARGUMENTS = 2
NAMES_NODE_3 = r"\b(nodes?|members?) (\d+(, | and ))*3\b"


def wait_for_log(cluster: StoredCluster, pattern: str) -> int:
    """Returns the first node that logs the pattern. It polls often, because steps are short."""

    def logging_node() -> int | None:
        cluster.check_running()
        programs = cluster.running.items()
        return next((node for node, it in programs if re.search(pattern, it.output())), None)

    return wait_until(logging_node, f'the log line "{pattern}"', TIMEOUT_S, pause_s=0.002)


def receive_all(cluster: StoredCluster, queue: str) -> list[str]:
    bodies: list[str] = []
    while len(bodies) < len(SPARED_BODIES):
        flags = "--count=100", "--wait=10s", "--ack", "--output=json"
        output = cluster.command("queue", "receive", queue, *flags)
        if not (received := re.findall(r'"body": *"([^"]*)"', output)):
            break
        bodies += received
    return bodies


def check_finished(cluster: StoredCluster) -> None:
    cluster.wait_until_healthy()
    if (level := cluster.level()) != FLOOR:
        raise Failure(f"the level is {level} instead of {FLOOR}")
    found = {queue: receive_all(cluster, queue) for queue in SPARED_QUEUES}
    flags = ["--from=earliest", "--until-end", "--output=json"]
    records = cluster.command("consume", SPARED_TOPIC, *flags).splitlines()
    found[SPARED_TOPIC] = [json.loads(it)["value"] for it in records]
    for name, bodies in found.items():
        if bodies != SPARED_BODIES:
            raise Failure(f"{name} has {bodies} instead of all {len(SPARED_BODIES)} messages")


def check_kill(folder: Path, line: str) -> None:
    with StoredCluster(folder, RELEASE) as cluster:
        for node in (1, 2) if line == WAITING else (1, 2, 3):
            cluster.start_node(node)
        cluster.kill(wait_for_log(cluster, line))
        cluster.start()
        check_finished(cluster)


def check_missing_member(folder: Path) -> None:
    with StoredCluster(folder, RELEASE) as cluster:
        shutil.rmtree(cluster.data / "3")
        cluster.start_node(1)
        cluster.start_node(2)
        wait_for_log(cluster, f"{WAITING}.*{NAMES_NODE_3}")
        health = cluster.run("cluster", "health", node=1)
        is_named = re.search(f"old data is upgraded.*{NAMES_NODE_3}", health.stdout)
        if health.returncode == 0 or not is_named:
            raise Failure(f"`cluster health` does not name node 3: {health.stdout}{health.stderr}")
        # If this message were stored, the queue would later have other contents.
        queue = next(iter(SPARED_QUEUES))
        sent = cluster.run("queue", "send", queue, "early", "--timeout=2s", node=1)
        if sent.returncode in (0, INVALID_ARGUMENTS):
            raise Failure(f"the cluster did not refuse a send: {sent.stdout}{sent.stderr}")
        for node, program in cluster.running.items():
            if (status := cluster.get(node, "/readyz")[0]) != 503:
                raise Failure(f"/readyz of node {node} returned {status} without node 3")
            if STEPS["kill-shard-raised"] in program.output():
                raise Failure(f"node {node} raised a shard without node 3")
        cluster.start_node(3)
        check_finished(cluster)
