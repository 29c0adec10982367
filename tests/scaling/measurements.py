"""The scaling targets. A missed target is printed, and does not fail the check."""

import itertools
import os
import shutil
import statistics
import time
from argparse import Namespace
from collections.abc import Mapping
from pathlib import Path

from _cluster import Cluster, LimitedCluster
from _flows import Amqp, Flow, KafkaLoad, account, progress, running
from _processes import cpu_seconds
from checks import equal


def report(subject: str, ratio: float, target: float, at_least: bool = False) -> None:
    is_met = ratio >= target if at_least else ratio <= target
    bound = f"at {'least' if at_least else 'most'} {target}x"
    print(f"  {subject}: {ratio:.2f}x (target {bound}: {'met' if is_met else 'MISSED'})")


def peak_mb(cluster: Cluster) -> float:
    """Returns the largest peak RSS of a node since the previous call."""
    peaks = []
    for node in cluster.running.values():
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        peaks.append(int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6)
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    return max(peaks)


def cpu_shares(cluster: Cluster, seconds: float) -> dict[int, float]:
    """Waits, and returns the share of one core that each node has used meanwhile."""
    pids = {node: [it.process.pid] for node, it in cluster.running.items()}
    before = {node: cpu_seconds(it) for node, it in pids.items()}
    time.sleep(seconds)
    return {node: (cpu_seconds(it) - before[node]) / seconds for node, it in pids.items()}


def longest_pause_ms(load: KafkaLoad, start: float) -> float:
    """Returns the longest time without an acknowledgment since `start`."""
    progress([load], 100)
    times = [start, *(at for at, _, _ in load.timings if at > start)]
    return 1000 * max(b - a for a, b in itertools.pairwise(times))


def p99_ms(load: KafkaLoad, partitions: list[int], start: float, end: float) -> float:
    latencies = [
        latency
        for at, partition, latency in load.timings
        if partition in partitions and start <= at - latency <= end
    ]
    return 1000 * statistics.quantiles(latencies, n=100, method="inclusive")[98]


def move_under_load(directory: Path, megabytes: int, seconds: float) -> float:
    """Reports the pause and latency of one move, and returns its peak RSS."""
    with Cluster(directory) as cluster:
        cluster.add_nodes(3)
        moving = KafkaLoad(cluster, "moving", rate=100, partitions=1)
        others = KafkaLoad(cluster, "others", rate=200, partitions=4)
        source = cluster.shard_of("moving")
        target = cluster.other_shard(source)
        shards = [it["shard"] for it in cluster.partitions("others")]
        neighbors = [shards.index(source), shards.index(target)]
        moving.fill(megabytes)
        with running([moving, others]):
            # The background work of the fill must not inflate the baseline.
            time.sleep(seconds)
            peak_mb(cluster)
            baseline = time.monotonic()
            time.sleep(seconds)
            peak_before, start = peak_mb(cluster), time.monotonic()
            cluster.json(f"topic move moving --to-shard={target}", 3600)
            end, peak = time.monotonic(), peak_mb(cluster)
            pause = longest_pause_ms(moving, start)
            equal("move", "the partition's shard", cluster.shard_of("moving"), target)
            failovers = []
            for _ in range(3):
                leader, killed = cluster.leader(target), time.monotonic()
                cluster.kill(leader)
                failovers.append(round(longest_pause_ms(moving, killed)))
                cluster.start_node(leader)
                cluster.wait_until_healthy()
        print(f"  {megabytes} MB moved in {end - start:.1f} s, including the cleanup")
        print(f"  peak RSS: {peak:.0f} MB during the move, {peak_before:.0f} MB before")
        subject = f"write pause of {pause:.0f} ms to the median failover {failovers}"
        report(subject, pause / statistics.median(failovers), 5)
        before = p99_ms(others, neighbors, baseline, start)
        during = p99_ms(others, neighbors, start, max(end, start + 1))
        subject = f"p99 of other partitions, {during:.1f} ms to {before:.1f} ms before"
        report(subject, during / before, 2)
        account([moving, others])
    shutil.rmtree(directory / "data")
    return peak


def check_pause(directory: Path, options: Namespace) -> None:
    small, large = options.small_mb, options.large_mb
    small_peak = move_under_load(directory / "small", small, options.seconds)
    large_peak = move_under_load(directory / "large", large, options.seconds)
    report(f"peak RSS, {large} MB to {small} MB", large_peak / small_peak, 1.2)


def report_shares(subject: str, values: Mapping[int, float]) -> None:
    print(f"  {subject} by node: {', '.join(f'{it:.1f}' for it in values.values())}")
    ratio = max(values.values()) / statistics.mean(values.values())
    report("  busiest node to an even share", ratio, 1.3)


def check_balance(directory: Path, options: Namespace) -> None:
    with Cluster(directory) as cluster:
        cluster.add_nodes(3)
        topics = [KafkaLoad(cluster, f"topic-{n}", 100, n) for n in (12, 24, 36)]
        queues = [Amqp(cluster, f"queue-{n}", rate=4) for n in range(18)]
        flows: list[Flow] = [*topics, *queues]
        for topic in topics:
            topic.fill(options.small_mb / len(topics))
        with running(flows):
            cluster.grow(9)
        idle = cpu_shares(cluster, options.seconds / 2)
        # The clients connect again, and so use all nodes.
        with running(flows):
            busy = cpu_shares(cluster, 2 * options.seconds)
        stored = dict.fromkeys(cluster.running, 0.0)
        for partition in (it for flow in flows for it in cluster.partitions(flow.name)):
            for node in partition["replicas"]:
                stored[node] += partition["bytes"] / 1e6
        report_shares("stored MB", stored)
        report_shares("CPU %", {node: 100 * busy[node] for node in busy})
        above = {node: 100 * (busy[node] - idle[node]) for node in busy}
        report_shares("CPU % above idle", above)
        account(flows, ["duplicated"])


def check_throughput(directory: Path, options: Namespace) -> None:
    mbit, size = options.link_mbit, 8000

    def measure(cluster: LimitedCluster, load: KafkaLoad) -> float:
        nodes = len(cluster.running)
        # Each link has 0.2 s of records waiting, which keeps it busy.
        load.in_flight_max = max(1, round(0.2 * mbit * 1e6 / 8 / size * nodes / 3))
        with cluster.limited(mbit), running([load]):
            time.sleep(options.seconds / 3)
            start, before = time.monotonic(), len(load.acknowledged)
            cores = sum(cpu_shares(cluster, 2 * options.seconds).values())
            count = len(load.acknowledged) - before
            rate = count * size / 1e6 / (time.monotonic() - start)
        # Each record enters three nodes. If this is low, the links were not the limit.
        used = 3 * rate * 8 / (nodes * mbit)
        print(
            f"  {nodes} nodes: {rate:.2f} MB/s, {used:.0%} of the links' inbound rate,"
            f" {cores:.2f} of {os.cpu_count()} cores"
        )
        return rate

    # Two shards per node, as after the growth; four would load three nodes unevenly.
    with LimitedCluster(directory, "cluster.shards=6") as cluster:
        cluster.add_nodes(3)
        print(f"  tc tbf limits each node's link to {mbit} Mbit/s in each direction")
        load = KafkaLoad(cluster, "load", rate=1e6, partitions=36, size=size)
        three = measure(cluster, load)
        cluster.grow(9)
        nine = measure(cluster, load)
        report("nine nodes to three", nine / three, 2.4, at_least=True)
        account([load])
