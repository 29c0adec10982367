"""Writes each input line to a topic. Retries are idempotent.

Usage: python producer.py 127.0.0.1:9640,127.0.0.1:9650 notes < notes.txt
"""

import sys
import time
from collections import deque

import grpc

from kontiki.v1 import errors_pb2 as errors
from kontiki.v1 import log_pb2 as log
from kontiki.v1.log_pb2_grpc import LogStub

# Retryable errors. After UNKNOWN, DEADLINE_EXCEEDED, or UNAVAILABLE from a broken
# connection, the records may or may not have been stored.
RETRIED_STATUS = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
}
RETRIED_KINDS = {
    errors.ERROR_KIND_NOT_LEADER,
    errors.ERROR_KIND_UNAVAILABLE,
    errors.ERROR_KIND_UNKNOWN,
    errors.ERROR_KIND_THROTTLED,
}


class Producer:
    """Producer for one partition; each partition has its own sequence numbers."""

    def __init__(self, addresses: list[str], topic: str, partition: int = 0) -> None:
        self.nodes = deque(LogStub(grpc.insecure_channel(a)) for a in addresses)
        self.topic = topic
        self.partition = partition
        self.identity: log.InitProducerResponse | None = None
        self.sequence = 0

    def send(self, values: list[bytes]) -> int:
        """Stores the values as one batch, and returns the offset of the first one."""
        while True:
            try:
                result = self.attempt(values)
                if not result.HasField("error"):
                    # Advance only on success: the cluster detects a retry by its
                    # unchanged sequence number. The sequence counts records.
                    self.sequence = (self.sequence + len(values)) % 2**31
                    return result.base_offset
                reason = result.error.message
                retry = result.error.kind in RETRIED_KINDS
            except grpc.RpcError as error:
                reason = error.details() or str(error.code())
                retry = error.code() in RETRIED_STATUS
            if not retry:
                raise RuntimeError(reason)
            print(f"trying the next node: {reason}", file=sys.stderr)
            self.nodes.rotate(-1)
            time.sleep(0.2)

    def attempt(self, values: list[bytes]) -> log.ProduceResult:
        node = self.nodes[0]
        if self.identity is None:
            self.identity = node.InitProducer(log.InitProducerRequest(), timeout=10)
        producer = log.ProducerSequence(
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.producer_epoch,
            base_sequence=self.sequence,
        )
        records = [log.Record(value=value) for value in values]
        batch = log.PartitionRecords(
            topic=self.topic,
            partition=self.partition,
            records=log.RecordSet(records=records, producer=producer),
        )
        request = log.ProduceRequest(partitions=[batch])
        return node.Produce(request, timeout=10).results[0]


if __name__ == "__main__":
    producer = Producer(sys.argv[1].split(","), topic=sys.argv[2])
    for line in sys.stdin.buffer:
        # One record per batch keeps this simple; larger batches are much faster.
        print(producer.send([line.rstrip(b"\n")]), flush=True)
