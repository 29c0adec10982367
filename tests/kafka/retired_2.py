"""Versions that Kafka 4 has dropped are refused in a form that their clients read."""

import io
import socket
import struct
import sys

from kafka.protocol.commit import OffsetCommitRequest, OffsetFetchRequest
from kafka.protocol.fetch import FetchRequest
from kafka.protocol.offset import OffsetRequest
from kafka.protocol.produce import ProduceRequest

UNSUPPORTED_VERSION = 35


def topics(*fields: object) -> list[tuple[str, object]]:
    return [(name, [(3, *fields), (4, *fields)]) for name in ("one", "two")]


requests = [
    *(ProduceRequest[version](1, 1000, topics(b"records")) for version in range(3)),
    *(FetchRequest[version](-1, 100, 1, topics(0, 999)) for version in range(3)),
    FetchRequest[3](-1, 100, 1, 999, topics(0, 999)),
    OffsetRequest[0](-1, topics(-1, 1)),
    OffsetCommitRequest[0]("group", topics(7, "noted")),
    OffsetCommitRequest[1]("group", 1, "member", topics(7, 0, None)),
    OffsetFetchRequest[0]("group", [("one", [3, 4]), ("two", [3, 4])]),
]
host, port = sys.argv[1].split(",")[0].split(":")
connection = socket.create_connection((host, int(port)), timeout=30)
answers = connection.makefile("rb")
for number, request in enumerate(requests):
    header = struct.pack(">hhih", request.API_KEY, request.API_VERSION, number, -1)
    frame = header + request.encode()
    connection.sendall(struct.pack(">i", len(frame)) + frame)
    size, answered = struct.unpack(">ii", answers.read(8))
    body = io.BytesIO(answers.read(size - 4))
    answer = request.RESPONSE_TYPE.decode(body).to_object()
    assert answered == number and not body.read(), request
    partitions = [one for topic in answer["topics"] for one in topic["partitions"]]
    told = [(one["partition"], one["error_code"]) for one in partitions]
    assert told == [(3, UNSUPPORTED_VERSION), (4, UNSUPPORTED_VERSION)] * 2, answer
