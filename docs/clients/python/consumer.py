"""Prints a topic's records from the beginning, and resumes after a restart.

Usage: python consumer.py 127.0.0.1:9640,127.0.0.1:9650 notes
"""

import sys
import time
from collections import deque
from pathlib import Path

import grpc

from kontiki.v1 import errors_pb2 as errors
from kontiki.v1 import log_pb2 as log
from kontiki.v1.log_pb2_grpc import LogStub

PARTITION = 0
# A single record may be larger than the 4 MiB that gRPC accepts by default.
OPTIONS = [("grpc.max_receive_message_length", -1)]


def read(node: LogStub, topic: str, offset: int | None) -> log.FetchedPartition:
    """Waits up to 5 seconds for records at an offset, or at the log start."""
    if offset is None:
        # The log start offset is above 0 once retention has deleted records.
        query = log.ListOffsetsRequest.Query(
            topic=topic, partition=PARTITION, earliest=True
        )
        request = log.ListOffsetsRequest(queries=[query])
        first = node.ListOffsets(request, timeout=10).results[0]
        if first.HasField("error"):
            return log.FetchedPartition(error=first.error)
        offset = first.offset
    wanted = log.FetchPartition(topic=topic, partition=PARTITION, offset=offset)
    # The timeout exceeds the wait, so it expires only if the node is unresponsive.
    fetch = log.FetchRequest(partitions=[wanted], max_wait_ms=5_000)
    return node.Fetch(fetch, timeout=10).partitions[0]


def main(addresses: list[str], topic: str) -> None:
    nodes = deque(LogStub(grpc.insecure_channel(a, OPTIONS)) for a in addresses)
    # Without a consumer group, the application stores its own offset.
    position = Path(f"{topic}.offset")
    offset = int(position.read_text()) if position.exists() else None
    while True:
        try:
            fetched = read(nodes[0], topic, offset)
            if not fetched.HasField("error"):
                for record in fetched.records:
                    print(record.value.decode(), flush=True)
                # Save after processing: a crash may repeat records but loses none.
                offset = fetched.next_offset
                position.write_text(str(offset))
                continue
            reason = fetched.error.message
            if fetched.error.kind in (
                errors.ERROR_KIND_INVALID,
                errors.ERROR_KIND_NOT_FOUND,
            ):
                sys.exit(reason)
        except grpc.RpcError as error:
            reason = error.details() or str(error.code())
        # Offsets are the same on all nodes, so any node can resume the read.
        print(f"trying the next node: {reason}", file=sys.stderr)
        nodes.rotate(-1)
        time.sleep(0.2)


if __name__ == "__main__":
    main(sys.argv[1].split(","), topic=sys.argv[2])
