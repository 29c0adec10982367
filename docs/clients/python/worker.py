"""Processes the messages of a queue sequentially.

Usage: python worker.py 127.0.0.1:9640,127.0.0.1:9650 tasks
"""

import sys
import time
from collections import deque
from collections.abc import Iterable
from queue import SimpleQueue

import grpc

from kontiki.v1 import queue_pb2 as queues
from kontiki.v1.queue_pb2_grpc import QueueStub

# Maximum number of unacknowledged messages. Their leases run concurrently, so all of
# them must be processed within the queue's `lease_ms` (30 seconds by default).
CREDIT = 10
OPTIONS = [
    # Keepalive pings detect a node that fails without closing its connections.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),  # Ping while the queue is empty.
    # A single message may be larger than the 4 MiB that gRPC accepts by default.
    ("grpc.max_receive_message_length", -1),
]


def work(message: queues.IncomingMessage) -> None:
    """Processes a message. It may be redelivered, for example after a crash."""
    print(message.body.decode(), flush=True)


def acknowledge(node: QueueStub, queue: str, receipts: Iterable[str]) -> None:
    """Acknowledges messages on any node, even if their leases have expired."""
    request = queues.AcknowledgeRequest(
        queue=queue, receipts=receipts, even_if_ended=True
    )
    node.Acknowledge(request, timeout=10)


def receive(node: QueueStub, queue: str, done: set[str]) -> None:
    """Runs until the stream fails. `done`: processed, possibly unacknowledged."""
    if done:
        acknowledge(node, queue, done)
        done.clear()
    requests = SimpleQueue[queues.StreamingReceiveRequest | None]()
    requests.put(queues.StreamingReceiveRequest(queue=queue, credit=CREDIT))
    try:
        for answer in node.StreamingReceive(iter(requests.get, None)):
            failed = [r.receipt for r in answer.results if r.HasField("error")]
            if failed:  # For example, the queue briefly had no leader.
                acknowledge(node, queue, failed)
            done.difference_update(result.receipt for result in answer.results)
            for message in answer.messages:
                work(message)
                done.add(message.receipt)
                settlement = queues.Settlement(
                    receipt=message.receipt,
                    acknowledge=queues.Settlement.Acknowledged(),
                )
                # Acknowledge this message and grant credit for the next.
                requests.put(
                    queues.StreamingReceiveRequest(credit=1, settlements=[settlement])
                )
    finally:
        requests.put(None)  # Ends the request stream and its gRPC thread.


def main(addresses: list[str], queue: str) -> None:
    nodes = deque(QueueStub(grpc.insecure_channel(a, OPTIONS)) for a in addresses)
    done: set[str] = set()
    while True:
        try:
            receive(nodes[0], queue, done)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.NOT_FOUND:
                sys.exit(error.details())
            print(f"trying the next node: {error.details()}", file=sys.stderr)
        nodes.rotate(-1)
        time.sleep(0.2)


if __name__ == "__main__":
    main(sys.argv[1].split(","), queue=sys.argv[2])
