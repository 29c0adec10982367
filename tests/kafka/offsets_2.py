"""Every node returns a group's offsets, not only its coordinator.

librdkafka's admin client caches the coordinator, and crashes on `NOT_COORDINATOR`.
"""

import socket
import struct
import sys

from kafka import KafkaConsumer, OffsetAndMetadata, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic
from kafka.protocol.commit import OffsetFetchRequest

NAME = "bookmarks"

KafkaAdminClient(bootstrap_servers=sys.argv[1]).create_topics([NewTopic(NAME, 1, 3)])
consumer = KafkaConsumer(bootstrap_servers=sys.argv[1], group_id=NAME)
consumer.commit({TopicPartition(NAME, 0): OffsetAndMetadata(7, "noted")})
consumer.close()

request = OffsetFetchRequest[2](NAME, None)
header = struct.pack(">hhih", request.API_KEY, request.API_VERSION, 0, -1)
frame = header + request.encode()
for address in sys.argv[1].split(","):
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection:
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        responses = connection.makefile("rb")
        # The size and the correlation id.
        responses.read(8)
        response = request.RESPONSE_TYPE.decode(responses)
    found = response.error_code, response.topics
    assert found == (0, [(NAME, [(0, 7, "noted", 0)])]), (address, found)
