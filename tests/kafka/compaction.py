"""Writes and reads compacted topics with confluent-kafka and kafka-python."""

import sys
import time
from typing import Any

import kafka.errors as errors
from confluent_kafka import Consumer, KafkaError, Message, Producer
from confluent_kafka import TopicPartition as Position
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

# A record's offset, key and value.
Record = tuple[int | None, bytes | None, bytes | None]

TIMEOUT_S = 60
SETTINGS = {
    "cleanup.policy": "compact",
    "max.compaction.lag.ms": "1000",
    "delete.retention.ms": "1000",
}
# The keys of each batch. "-" marks a tombstone, and "=" an empty value. Compaction
# removes records at the start, middle and end of a batch, and the whole second batch.
BATCHES = ["a b c d e f", "a c f", "a g c- f e-", "h= g i"]

batches: list[list[tuple[bytes, bytes | None]]] = []
latest: dict[bytes, Record] = {}
end = 0
for words in BATCHES:
    batches.append([])
    for word in words.split():
        key = word[0].encode()
        value = {"": b"value %d " % end * 50, "-": None, "=": b""}[word[1:]]
        batches[-1].append((key, value))
        latest[key] = (end, key, value)
        end += 1
expected = sorted(record for record in latest.values() if record[2] is not None)

servers: dict[str, Any] = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(servers)
# The consumers seek over 100 times, and each seek waits for the previous fetch.
confluent_consumer = Consumer(
    {
        **servers,
        "group.id": "compaction",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "check.crcs": True,
        "fetch.wait.max.ms": 10,
    }
)
python_consumer = KafkaConsumer(
    bootstrap_servers=sys.argv[1], auto_offset_reset="none", fetch_max_wait_ms=10
)


def write_with_confluent(topic: str, codec: str) -> None:
    producer = Producer({**servers, "compression.type": codec, "linger.ms": 1000})
    failures: list[KafkaError] = []

    def on_delivery(error: KafkaError | None, _: Message) -> None:
        if error is not None:
            failures.append(error)

    for batch in batches:
        for key, value in batch:
            producer.produce(topic, value, key, partition=0, on_delivery=on_delivery)
        assert producer.flush(TIMEOUT_S) == 0 and not failures, failures
    producer.produce(topic, b"no key", partition=0, on_delivery=on_delivery)
    assert producer.flush(TIMEOUT_S) == 0
    assert [error.code() for error in failures] == [KafkaError.INVALID_RECORD], failures


def write_with_kafka_python(topic: str) -> None:
    producer = KafkaProducer(bootstrap_servers=sys.argv[1], compression_type="gzip", linger_ms=1000)
    for batch in batches:
        futures = [producer.send(topic, value=value, key=key) for key, value in batch]
        producer.flush()
        for future in futures:
            future.get(TIMEOUT_S)
    try:
        producer.send(topic, value=b"no key").get(TIMEOUT_S)
        raise AssertionError("a record without a key was accepted")
    except errors.InvalidRecordError:
        pass
    producer.close()


def read_with_confluent(topic: str, start: int) -> list[Record]:
    confluent_consumer.assign([Position(topic, 0, start)])
    records: list[Record] = []
    while not records or records[-1][0] != end - 1:
        message = confluent_consumer.poll(TIMEOUT_S)
        assert message is not None, f"{topic} from {start}: stopped after {records}"
        assert message.error() is None, message.error()
        records.append((message.offset(), message.key(), message.value()))
    return records


def read_with_kafka_python(topic: str, start: int) -> list[Record]:
    partition = TopicPartition(topic, 0)
    python_consumer.assign([partition])
    python_consumer.seek(partition, start)
    records: list[Record] = []
    deadline = time.monotonic() + TIMEOUT_S
    while not records or records[-1][0] != end - 1:
        assert time.monotonic() < deadline, f"{topic} from {start}: read {records}"
        polled = python_consumer.poll(timeout_ms=100).get(partition, [])
        records += [(record.offset, record.key, record.value) for record in polled]
    return records


def check_every_offset(topic: str) -> None:
    readers = [read_with_confluent]
    # kafka-python needs additional packages for the other codecs.
    if topic.endswith(("none", "gzip")):
        readers.append(read_with_kafka_python)
    for read in readers:
        for start in range(end):
            records = read(topic, start)
            remaining = [record for record in expected if (record[0] or 0) >= start]
            assert records == remaining, (read.__name__, topic, start, records)


codecs = {f"compacted-{codec}": codec for codec in ["none", "gzip", "snappy", "lz4", "zstd"]}
python_topic = "compacted-python-gzip"
topics = [*codecs, python_topic]
created = admin.create_topics([NewTopic(name, 1, config=SETTINGS) for name in topics])
for future in created.values():
    future.result(TIMEOUT_S)
for topic, codec in codecs.items():
    write_with_confluent(topic, codec)
write_with_kafka_python(python_topic)

for topic in topics:
    deadline = time.monotonic() + TIMEOUT_S
    while (records := read_with_confluent(topic, 0)) != expected:
        assert time.monotonic() < deadline, f"{topic} was not compacted: {records}"
        time.sleep(0.2)
    check_every_offset(topic)

# The gaps remain readable after compaction is switched off.
entry = ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET)
resource = ConfigResource("topic", python_topic, incremental_configs=[entry])
for future in admin.incremental_alter_configs([resource]).values():
    future.result(TIMEOUT_S)
check_every_offset(python_topic)

confluent_consumer.close()
python_consumer.close()
for future in admin.delete_topics(topics).values():
    future.result(TIMEOUT_S)
