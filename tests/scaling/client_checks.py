"""Kafka, AMQP and SQS clients during moves, growth, crashes and the loss of a node."""

import os
import time
from argparse import Namespace
from functools import partial
from pathlib import Path

from _cluster import TIMEOUT_S, Cluster
from _flows import (
    Amqp,
    Flow,
    KafkaPlain,
    KafkaTransactional,
    Sqs,
    account,
    progress,
    running,
    sqs,
)
from checks import equal, eventually, require

COPY_BYTES_PER_SECOND = 1_000_000


def create_flows(cluster: Cluster) -> tuple[KafkaPlain, Flow, Flow, Flow, Flow]:
    return (
        KafkaPlain(cluster, "kafka-plain"),
        Amqp(cluster, "amqp"),
        KafkaTransactional(cluster, "kafka-transactional"),
        Sqs(cluster, "sqs"),
        Sqs(cluster, "sqs.fifo"),
    )


def move(cluster: Cluster, flow: Flow) -> None:
    target = cluster.other_shard(cluster.shard_of(flow.name))
    cluster.json(f"{flow.kind} move {flow.name} --to-shard={target}")

    def has_arrived() -> None:
        equal("move", f"the shard of {flow.name}", cluster.shard_of(flow.name), target)

    eventually(has_arrived, 10)


def check_moves(directory: Path, options: Namespace) -> None:
    """Without faults, no client may notice anything but a pause."""
    with Cluster(directory) as cluster:
        cluster.add_nodes(3)
        flows = create_flows(cluster)
        with running(flows):
            progress(flows, 40)
            for flow in flows * options.rounds:
                move(cluster, flow)
                progress([flow])
        print(f"  {len(flows) * options.rounds} moves")
        account(flows, ["duplicated", "redelivered", "reordered", "errors"])


def check_growth(directory: Path, _: Namespace) -> None:
    with Cluster(directory) as cluster:
        cluster.add_nodes(3)
        flows = create_flows(cluster)
        with running(flows):
            progress(flows, 40)
            # The plan then has to move most of these, and not only idle partitions.
            for flow in flows:
                cluster.json(f"{flow.kind} move {flow.name} --to-shard=1")
            cluster.grow(5)
            shards = {it.name: cluster.shard_of(it.name) for it in flows}
            require(max(shards.values()) > 4, "growth", f"no new shard is used: {shards}")
        account(flows)


def kill_during_move(cluster: Cluster, flows: list[Flow], role: str) -> None:
    """Moves all flows, and kills a leader while the first one is being copied."""
    name = flows[0].name
    source = cluster.shard_of(name)
    target = cluster.other_shard(source)
    victim = cluster.leader({"source": source, "target": target, "catalog": 0}[role])
    cluster.json(f"{flows[0].kind} move {name} --to-shard={target} --detach")

    def is_copying() -> str:
        moves = cluster.json("cluster describe")["partition_moves"] or []
        left = [
            (it["size_bytes"] or 0) - it["copied_bytes"]
            for it in moves
            if it["topic"] == name and it["state"] == "running" and it["copied_bytes"]
        ]
        detail = f"{name} has no copy with a second left; raise --backlog-mb: {moves}"
        require(left and left[0] > COPY_BYTES_PER_SECOND, "kill", detail)
        return f"{left[0] / 1e6:.1f} MB left"

    for flow in flows[1:]:
        cluster.json(f"{flow.kind} move {flow.name} --detach")
    left = eventually(is_copying, 20)
    cluster.kill(victim)
    print(f"  killed the {role}'s leader, node {victim}, with {left} of {name}")
    progress(flows)
    cluster.start_node(victim)

    def have_finished() -> None:
        moves = cluster.json("cluster describe")["partition_moves"]
        equal("move", "the list of unfinished moves", moves, [])

    eventually(have_finished, TIMEOUT_S)
    outcome = "moved" if cluster.shard_of(name) == target else "was canceled"
    print(f"    its move from shard {source} to {target}: {outcome}")
    cluster.wait_until_healthy()
    cluster.rebalance()


def check_kills(directory: Path, options: Namespace) -> None:
    setting = f"raft.copy_bytes_per_second={COPY_BYTES_PER_SECOND}"
    with Cluster(directory, setting) as cluster:
        cluster.add_nodes(3)
        topic, queue, *others = flows = create_flows(cluster)
        topic.fill(options.backlog_mb)
        # Delayed messages make the queue large, and no consumer takes them.
        client, delayed = sqs(cluster), options.backlog_mb * 10
        url = client.get_queue_url(QueueName=queue.name)["QueueUrl"]
        for _ in range(delayed):
            body = os.urandom(50_000).hex()
            client.send_message(QueueUrl=url, MessageBody=body, DelaySeconds=900)
        with running(flows):
            for role in ("source", "target", "catalog"):
                for large in (topic, queue):
                    kill_during_move(cluster, [large, *others], role)
        account(flows)
        described = cluster.json(f"queue describe {queue.name}")
        equal("messages", "the number of delayed ones", described["scheduled"], delayed)


def check_loss(directory: Path, _: Namespace) -> None:
    def is_repaired(cluster: Cluster, lost: int) -> None:
        shards = cluster.shards()
        for number, it in shards.items():
            is_whole = lost not in it["voters"] and len(it["voters"]) >= 3
            detail = f"node {lost} is lost, and shard {number} is {it}"
            require(is_whole and not it["moving"], "repair", detail)

    with Cluster(directory, "cluster.node_down_ms=5000") as cluster:
        cluster.add_nodes(5)
        flows = create_flows(cluster)
        with running(flows):
            progress(flows, 40)
            lost = cluster.leader(cluster.shard_of(flows[0].name))
            cluster.kill(lost)
            started = time.monotonic()
            eventually(partial(is_repaired, cluster, lost), TIMEOUT_S)
            print(f"  node {lost} was replaced in {time.monotonic() - started:.0f} s")
            for flow in flows:
                move(cluster, flow)
        account(flows)
