"""Writes lagging.tar.gz: three nodes of a release, of which node 3 has missed a workload.

    export KONTIKI_BIN=RELEASED_BINARY PYTHONPATH=tests/harness
    python3 tests/released/write_lagging.py tests/it/released/RELEASE

The tests compare replicas with each other, so messages and leases may expire later. Only those in
SPARED_QUEUES and SPARED_TOPIC must last for ever.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from _lagging import ARCHIVE, SHARDS, SPARED_BODIES, SPARED_QUEUES, SPARED_TOPIC, stored_port
from harness import Program, ServerCluster, wait_until

SHORT_MS = 300
YEARS_MS = 3650 * 86_400_000
# The names that the first releases have for these flags.
FORMER_FLAGS = {
    "--count": "--max",
    "--delay": "--delay-ms",
    "--lease": "--lease-ms",
    "--time-to-live": "--time-to-live-ms",
    "--wait": "--wait-ms",
}


class Release(ServerCluster):
    """Uses only what the command line of every release has."""

    checks_losses = False

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, f"cluster.shards={SHARDS}", nodes=0)
        for node in 1, 2, 3:
            self.add_node(stored_port(node))
        known = self.command("server", "--help")
        for node in self.listeners:
            listeners = self.listeners[node].items()
            self.listeners[node] = {it: at for it, at in listeners if f"--{it}-listen" in known}
        self.has_former_flags = "--max " in self.command("queue", "receive", "--help")

    def start_node(self, node: int) -> None:
        command = [self.binary, "server", f"--node-id={node}", f"--data-dir={self.data}/{node}"]
        command += [f"--{it}-listen={at}" for it, at in self.listeners[node].items()]
        members = ",".join(f"{it}={self.address('peer', it)}" for it in self.listeners)
        command += [f"--initial-members={members}", *self.flags]
        self.running[node] = Program(self.folder / f"node-{node}.log", *command)

    def call(self, line: str, data: str = "") -> str:
        """Runs a command. Durations of flags are written as 300ms."""
        words = []
        for word in line.split():
            flag, _, value = word.partition("=")
            is_former = self.has_former_flags and flag in FORMER_FLAGS
            words.append(f"{FORMER_FLAGS[flag]}={value.removesuffix('ms')}" if is_former else word)
        return self.command(*words, "--output=json", node=1, data=data)

    def create(self, queue: str, settings: str = "") -> None:
        self.call(f"queue create {queue}" + "".join(f" --set={it}" for it in settings.split()))

    def alter(self, queue: str, settings: str) -> None:
        self.call(f"queue alter {queue}" + "".join(f" --set={it}" for it in settings.split()))

    def send(self, queue: str, count: int, flags: str = "") -> None:
        for number in range(count):
            self.call(f"queue send {queue} {queue}-{number}-{'x' * 7 * number} {flags}")

    def receive(self, queue: str, count: int = 1, flags: str = "") -> list[str]:
        output = self.call(f"queue receive {queue} --count={count} --wait=5000ms {flags}")
        return re.findall(r'"receipt": *"([^"]+)"', output)

    def settle(self, verb: str, queue: str, count: int = 1, flags: str = "") -> None:
        self.call(f"queue {verb} {queue} {' '.join(self.receive(queue, count))} {flags}")


def let_expire() -> None:
    time.sleep(4 * SHORT_MS / 1000)


def write_spared(cluster: Release) -> None:
    """Below level 3, these changes of settings do not apply to the stored messages."""
    for queue, (settings, changed) in SPARED_QUEUES.items():
        cluster.create(queue, settings)
        for body in SPARED_BODIES:
            cluster.call(f"queue send {queue} {body}")
        if "time_to_live_ms" in changed:
            # It would still apply to messages that have never been delivered.
            cluster.settle("release", queue, len(SPARED_BODIES))
        cluster.alter(queue, changed)
    cluster.call(f"topic create {SPARED_TOPIC} --set=retention_ms=-1")
    cluster.call(f"produce {SPARED_TOPIC}", "\n".join(SPARED_BODIES) + "\n")


def reach_limits(cluster: Release) -> None:
    for queue, settings in {
        "dropping": "length_max=4 overflow=drop-head",
        "moving": "length_max=3 overflow=dead-letter-head dead_letter=dead",
        "sized": "bytes_max=400 overflow=drop-head",
    }.items():
        cluster.create(queue, settings)
        cluster.send(queue, 3)
        cluster.receive(queue)
        cluster.send(queue, 6)
    cluster.create("refusing", "length_max=2")
    cluster.send("refusing", 2)
    refused = cluster.run("queue", "send", "refusing", "refused", "--timeout=1", node=1)
    assert refused.returncode != 0, "the full queue accepted a message"
    # The messages of one batch are counted differently before level 8.
    cluster.create("batched", "bytes_max=2000 length_max=8 overflow=drop-head")
    lines = "".join(f"{number:0100}\n" for number in range(6))
    for _ in range(3):
        cluster.command("publish", "", "--key=batched", node=1, data=lines)
    cluster.settle("ack", "batched", 2)


def pass_time(cluster: Release) -> None:
    cluster.create("expiring", f"time_to_live_ms={SHORT_MS} dead_letter=dead")
    cluster.send("expiring", 3)
    cluster.create("retaining", f"retention_ms={SHORT_MS}")
    cluster.send("retaining", 2)
    cluster.create("timed", f"time_to_live_ms={YEARS_MS} dead_letter=dead")
    cluster.send("timed", 2)
    cluster.send("timed", 2, f"--time-to-live={SHORT_MS}ms")
    cluster.send("timed", 2, f"--delay={SHORT_MS}ms")
    cluster.send("timed", 1, f"--delay={SHORT_MS}ms --time-to-live={2 * SHORT_MS}ms")
    cluster.create("delayed", f"delay_ms={SHORT_MS}")
    cluster.send("delayed", 3)
    cluster.receive("delayed", 2, f"--lease={SHORT_MS}ms")
    let_expire()
    cluster.settle("ack", "delayed")
    cluster.settle("ack", "timed")


def fail_deliveries(cluster: Release) -> None:
    cluster.create("failing", "attempts_max=2 dead_letter=dead")
    cluster.send("failing", 6)
    for _ in range(3):
        cluster.settle("release", "failing", 2, "--failed --error=broken")
    cluster.settle("reject", "failing")
    cluster.settle("release", "failing", 1, f"--delay={SHORT_MS}ms")
    cluster.settle("extend", "failing", 1, "--lease=60000ms")
    # Rejected messages without a target, and with a target that is full.
    cluster.create("full", "length_max=1")
    for queue, settings in ("discarding", "attempts_max=1"), ("blocked", "dead_letter=full"):
        cluster.create(queue, settings)
        cluster.send(queue, 5)
        cluster.settle("reject", queue, 3)
        cluster.settle("release", queue, 1, "--failed")
    cluster.call("queue purge blocked")
    cluster.call("queue redrive dead --to=discarding --count=2")


def order_messages(cluster: Release) -> None:
    cluster.create("ordered", f"fifo=true deduplication_window_ms={SHORT_MS}")
    for number in 0, 1, 1, 2, 3, 4, 5:
        cluster.send("ordered", 1, f"--group=g{number % 2} --deduplication-id=d{number}")
    cluster.settle("ack", "ordered")
    cluster.settle("release", "ordered", 2)
    cluster.create("ranked", "priority_max=3 in_flight_max=2")
    cluster.send("ranked", 2)
    cluster.settle("release", "ranked", 2)
    cluster.send("ranked", 2, "--priority=3")
    cluster.settle("ack", "ranked", 2)
    cluster.create("single", "single_active_consumer=true")
    cluster.send("single", 3)
    cluster.receive("single", 1, "--consumer=worker --ack")


def change_settings(cluster: Release) -> None:
    for queue, settings, changed in [
        ("shortened", "overflow=drop-head", "length_max=2"),
        ("shrunk", "overflow=drop-head", "bytes_max=200"),
        ("aged", "dead_letter=dead", f"time_to_live_ms={SHORT_MS}"),
        ("prolonged", f"time_to_live_ms={YEARS_MS}", "time_to_live_ms=-1"),
        ("strict", "dead_letter=dead", "attempts_max=1"),
    ]:
        cluster.create(queue, settings)
        cluster.send(queue, 4)
        cluster.settle("release", queue, 1, "--failed")
        cluster.alter(queue, changed)
        cluster.send(queue, 1)
    let_expire()
    cluster.create("deleted", "dead_letter=dead")
    cluster.send("deleted", 2)
    cluster.settle("reject", "deleted")
    cluster.call("queue delete deleted")


def write_topics(cluster: Release) -> None:
    cluster.call("topic create kept --partitions=2 --set=retention_ms=-1")
    cluster.call("topic create trimmed --set=retention_ms=-1 --set=retention_bytes=300")
    for number in range(6):
        for topic in "kept", "trimmed":
            cluster.call(f"produce {topic}", f"{number:050}\n" * 3)
    # Retention is checked every 5 s.
    time.sleep(6)


def write(folder: Path) -> int:
    with Release(folder) as cluster:
        wait_until(lambda: cluster.run("queue", "create", "dead").returncode == 0, "the cluster")
        level: int = json.loads(cluster.call("cluster describe"))["feature_level"]
        # Node 3 must have a replica of every shard before it is killed.
        time.sleep(5)
        cluster.kill(3)
        if level < 3:
            write_spared(cluster)
        reach_limits(cluster)
        pass_time(cluster)
        fail_deliveries(cluster)
        order_messages(cluster)
        change_settings(cluster)
        write_topics(cluster)
        cluster.check_running()
    return level


def main() -> None:
    archive = Path(sys.argv[1], ARCHIVE).resolve()
    with tempfile.TemporaryDirectory(prefix="kontiki-released.") as name:
        folder = Path(name)
        level = write(folder / "written")
        # Most of the data is preallocated zeros.
        subprocess.run(["cp", "-a", "--sparse=always", folder / "written/data", folder], check=True)
        subprocess.run(["tar", "--sparse", "-czf", archive, "-C", folder, "data"], check=True)
    print(f"wrote {archive}: level {level}, {archive.stat().st_size} bytes")


if __name__ == "__main__":
    main()
