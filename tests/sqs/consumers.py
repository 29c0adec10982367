"""Consumers that are killed, and consumers of another protocol.

The command line at $KONTIKI_BIN speaks gRPC to the nodes at $KONTIKI_BOOTSTRAP.
"""

import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import IO

from _cluster import NODES, Queue, bodies, client, fifo, run, until


def kontiki(*arguments: str, lines: str = "") -> str:
    command = [os.environ["KONTIKI_BIN"], *arguments, "--output", "json"]
    return subprocess.check_output(command, input=lines, text=True)


@contextmanager
def victim(queue: Queue, node: int, visibility: int) -> Iterator[IO[str]]:
    """A process that receives once, prints the bodies, and gets SIGKILL."""
    command = [sys.executable, __file__, NODES[node], queue.url, str(visibility)]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            assert process.stdout
            yield process.stdout
        finally:
            process.kill()


def be_victim(url: str, visibility: str) -> None:
    got = client("sqs").receive_message(
        QueueUrl=url,
        WaitTimeSeconds=20,
        MaxNumberOfMessages=10,
        VisibilityTimeout=int(visibility),
    )
    print(json.dumps(bodies(got["Messages"])), flush=True)
    sys.stdin.read()


def check_a_killed_long_poll_takes_no_message() -> None:
    def waiting() -> int:
        return int(json.loads(kontiki("queue", "describe", queue.name))["consumers"])

    queue = Queue()
    # At the queue's leader, and at the nodes that forward to it.
    for node in range(len(NODES)):
        with victim(queue, node, 600):
            until(waiting)
        queue.send()
        message = queue.next()
        assert message["Attributes"]["ApproximateReceiveCount"] == "1"
        queue.delete(message)


def check_twenty_groups_keep_their_order_though_a_consumer_is_killed() -> None:
    def work(node: int) -> None:
        sqs = clients[node]
        while any(queue.counts()):
            got = sqs.receive_message(
                QueueUrl=queue.url,
                WaitTimeSeconds=1,
                MaxNumberOfMessages=10,
                AttributeNames=["All"],
            )
            for message in got.get("Messages", []):
                group, number = message["Body"].split()
                done[group].append(int(number))
                if message["Attributes"]["ApproximateReceiveCount"] != "1":
                    repeated.append(message["Body"])
                sqs.delete_message(QueueUrl=queue.url, ReceiptHandle=message["ReceiptHandle"])

    queue, groups = fifo(VisibilityTimeout="600"), [f"g{n}" for n in range(20)]
    clients = [client("sqs", node) for node in range(3)]
    done: dict[str, list[int]] = defaultdict(list)
    repeated: list[str] = []
    for number in range(15):
        entries = [
            {"Id": group, "MessageGroupId": group, "MessageBody": f"{group} {number}"}
            for group in groups
        ]
        queue.send_message_batch(Entries=entries[:10])
        queue.send_message_batch(Entries=entries[10:])
    with victim(queue, 0, 3) as printed:
        held = json.loads(printed.readline())
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, range(3)))
    assert done == {group: list(range(15)) for group in groups}, done
    assert sorted(repeated) == sorted(held) and len(held) == 10, (repeated, held)


def check_filled_over_sqs_and_emptied_over_grpc_and_back() -> None:
    queue, all_bodies = Queue(), [f"ü {n}" for n in range(100)]
    for body in all_bodies:
        queue.send(body)
    printed = kontiki("queue", "receive", queue.name, "--count", "100", "--ack")
    assert [message["body"] for message in json.loads(printed)] == all_bodies
    assert queue.counts() == [0, 0, 0]
    kontiki("publish", "", "--key", queue.name, lines="\n".join(all_bodies))
    messages = [message for _ in range(10) for message in queue.receive()]
    assert bodies(messages) == all_bodies
    for message in messages:
        queue.delete(message)
    assert queue.counts() == [0, 0, 0]


if sys.argv[2:]:
    be_victim(*sys.argv[2:])
else:
    run(sys.modules[__name__])
