"""A stateful Quix Streams count in exactly-once mode, on a cluster of its own.

The count must stay exact while its worker and a node are killed with SIGKILL.
"""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from harness import DevCluster
from quixstreams import Application

KEYS = [f"word {number}" for number in range(12)]
COUNT = 200
TOTAL = len(KEYS) * COUNT
PARTITIONS = 3
# The run takes about three minutes: each worker has a new transactional id, so it waits
# until the transaction of a killed one times out. This limit only ends a hang.
TIMEOUT_S = 300
deadline = time.monotonic() + TIMEOUT_S


def count(_: object, state: Any) -> dict[str, int]:
    # The delay spreads the records over ten of the default commit intervals of 5 s.
    time.sleep(0.02)
    total = state.get("total", 0) + 1
    state.set("total", total)
    return {"total": total}


def work(servers: str, state_dir: str) -> None:
    app = Application(
        broker_address=servers,
        consumer_group="counters",
        auto_offset_reset="earliest",
        processing_guarantee="exactly-once",
        state_dir=state_dir,
        loglevel="WARNING",
    )
    words = app.dataframe(app.topic("words"))
    words.apply(count, stateful=True).to_topic(app.topic("counts"))
    app.run()


class Worker:
    """The worker process, which is restarted whenever it has exited."""

    def __init__(self, servers: str, state_dir: Path) -> None:
        self.command = [sys.executable, __file__, "worker", servers, str(state_dir)]
        self.process = subprocess.Popen(self.command)
        self.group = Consumer(
            {
                "bootstrap.servers": servers,
                "group.id": "counters",
                "isolation.level": "read_uncommitted",
            }
        )

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def run_until(self, records: int) -> None:
        """Returns once the offsets of this many records are committed."""
        partitions = [TopicPartition("words", at) for at in range(PARTITIONS)]
        done = 0
        while True:
            # The request can fail while the killed node's shards elect leaders.
            with suppress(KafkaException):
                found = self.group.committed(partitions, 10)
                done = sum(max(one.offset, 0) for one in found)
            if done >= records:
                return
            assert time.monotonic() < deadline, f"{done} of {records} are committed"
            if self.process.poll() is not None:
                self.process = subprocess.Popen(self.command)
            time.sleep(0.3)


def read_counts(servers: str) -> dict[str, list[int]]:
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    consumer.assign([TopicPartition("counts", at, 0) for at in range(PARTITIONS)])
    counts: dict[str, list[int]] = {key: [] for key in KEYS}
    at_end: set[int | None] = set()
    while len(at_end) < PARTITIONS or sum(map(len, counts.values())) < TOTAL:
        assert time.monotonic() < deadline, f"results are missing: {counts}"
        if (message := consumer.poll(1)) is None:
            continue
        if error := message.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            at_end.add(message.partition())
            continue
        at_end.discard(message.partition())
        key, value = message.key(), message.value()
        assert key and value
        counts[key.decode()].append(json.loads(value)["total"])
    consumer.close()
    return counts


def test(stack: ExitStack) -> None:
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    cluster = stack.enter_context(DevCluster(Path(folder)))
    servers = cluster.addresses("kafka")
    for topic in "words", "counts":
        cluster.command("topic", "create", topic, f"--partitions={PARTITIONS}")
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for key in KEYS * COUNT:
        producer.produce("words", b"{}", key)
    assert producer.flush(60) == 0
    del producer

    state_dir = Path(folder, "state")
    worker = Worker(servers, state_dir)
    stack.callback(worker.group.close)
    stack.callback(worker.kill)
    worker.run_until(TOTAL // 5)
    worker.kill()
    worker.run_until(TOTAL * 2 // 5)
    cluster.kill(1)
    worker.run_until(TOTAL * 3 // 5)
    worker.kill()
    # The next worker must restore the counts from the changelog topic.
    shutil.rmtree(state_dir)
    worker.run_until(TOTAL)
    for key, totals in read_counts(servers).items():
        assert totals == list(range(1, COUNT + 1)), f"{key!r} was counted as {totals}"


if sys.argv[1:2] == ["worker"]:
    work(*sys.argv[2:])
else:
    with ExitStack() as stack:
        test(stack)
