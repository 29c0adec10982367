"""Commits, aborts, fencing, timeouts and offsets with each transactional client."""

import asyncio
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

import aiokafka
import confluent_kafka
import kafka
from harness import wait_until
from kafka.structs import OffsetAndMetadata

SERVERS = sys.argv[1]
TIMEOUT_S = 60
PARTITIONS = range(3)

admin = kafka.KafkaAdminClient(bootstrap_servers=SERVERS)
loop = asyncio.new_event_loop()


class Client(Protocol):
    """A transactional producer, whose id, topic and group have the same name."""

    def begin(self) -> None: ...
    def send(self, partition: int, value: bytes) -> None: ...
    def send_offset(self, offset: int) -> None: ...
    def commit(self) -> None: ...
    def abort(self) -> None: ...
    def close(self) -> None: ...


def confluent_consumer(group: str) -> confluent_kafka.Consumer:
    settings: dict[str, Any] = {"bootstrap.servers": SERVERS, "group.id": group}
    settings |= {"enable.auto.commit": False}
    return confluent_kafka.Consumer({**settings, "isolation.level": "read_committed"})


class Confluent:
    def __init__(self, name: str, timeout_ms: int) -> None:
        self.name = name
        self.producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": SERVERS,
                "transactional.id": name,
                "transaction.timeout.ms": timeout_ms,
            }
        )
        self.producer.init_transactions(TIMEOUT_S)

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send(self, partition: int, value: bytes) -> None:
        self.producer.produce(self.name, value, partition=partition)
        assert self.producer.flush(TIMEOUT_S) == 0

    def send_offset(self, offset: int) -> None:
        consumer = confluent_consumer(self.name)
        offsets = [confluent_kafka.TopicPartition(self.name, 0, offset)]
        group = consumer.consumer_group_metadata()
        self.producer.send_offsets_to_transaction(offsets, group, TIMEOUT_S)
        consumer.close()

    def commit(self) -> None:
        self.producer.commit_transaction(TIMEOUT_S)

    def abort(self) -> None:
        self.producer.abort_transaction(TIMEOUT_S)

    def close(self) -> None:
        del self.producer


class KafkaPython:
    def __init__(self, name: str, timeout_ms: int) -> None:
        self.name = name
        self.producer = kafka.KafkaProducer(
            bootstrap_servers=SERVERS,
            transactional_id=name,
            transaction_timeout_ms=timeout_ms,
        )
        self.producer.init_transactions()

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send(self, partition: int, value: bytes) -> None:
        self.producer.send(self.name, value, partition=partition).get(TIMEOUT_S)

    def send_offset(self, offset: int) -> None:
        at = kafka.TopicPartition(self.name, 0)
        offsets = {at: OffsetAndMetadata(offset, "", -1)}
        self.producer.send_offsets_to_transaction(offsets, self.name)

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def close(self) -> None:
        self.producer.close(timeout=1)


def wait(call: Any) -> Any:
    return loop.run_until_complete(asyncio.wait_for(call, TIMEOUT_S))


class Aiokafka:
    def __init__(self, name: str, timeout_ms: int) -> None:
        # The constructor needs a running event loop.
        async def create() -> Any:
            return aiokafka.AIOKafkaProducer(
                bootstrap_servers=SERVERS,
                transactional_id=name,
                transaction_timeout_ms=timeout_ms,
            )

        self.name = name
        self.producer = wait(create())
        wait(self.producer.start())

    def begin(self) -> None:
        wait(self.producer.begin_transaction())

    def send(self, partition: int, value: bytes) -> None:
        wait(self.producer.send_and_wait(self.name, value, partition=partition))

    def send_offset(self, offset: int) -> None:
        offsets = {aiokafka.TopicPartition(self.name, 0): offset}
        wait(self.producer.send_offsets_to_transaction(offsets, self.name))

    def commit(self) -> None:
        wait(self.producer.commit_transaction())

    def abort(self) -> None:
        wait(self.producer.abort_transaction())

    def close(self) -> None:
        # A fenced producer raises its error again.
        with suppress(aiokafka.errors.ProducerFenced):
            wait(self.producer.stop())


# Each reader returns a partition's committed values, up to and including b"end".
def read_with_confluent(topic: str, partition: int) -> list[bytes | None]:
    consumer = confluent_consumer("readers of transactions")
    consumer.assign([confluent_kafka.TopicPartition(topic, partition, 0)])
    values: list[bytes | None] = []
    while b"end" not in values:
        message = consumer.poll(TIMEOUT_S)
        assert message is not None and not message.error(), values
        values.append(message.value())
    consumer.close()
    return values


def read_with_kafka_python(topic: str, partition: int) -> list[bytes | None]:
    consumer = kafka.KafkaConsumer(
        bootstrap_servers=SERVERS,
        isolation_level="read_committed",
        auto_offset_reset="earliest",
        consumer_timeout_ms=TIMEOUT_S * 1000,
    )
    consumer.assign([kafka.TopicPartition(topic, partition)])
    values: list[bytes | None] = []
    while b"end" not in values:
        values.append(next(consumer).value)
    consumer.close()
    return values


def read_with_aiokafka(topic: str, partition: int) -> list[bytes | None]:
    async def read() -> list[bytes | None]:
        values: list[bytes | None] = []
        async with aiokafka.AIOKafkaConsumer(
            bootstrap_servers=SERVERS,
            isolation_level="read_committed",
            auto_offset_reset="earliest",
        ) as consumer:
            consumer.assign([aiokafka.TopicPartition(topic, partition)])
            while b"end" not in values:
                values.append((await consumer.getone()).value)
        return values

    values: list[bytes | None] = wait(read())
    return values


def committed_offset(name: str) -> int:
    found = admin.list_group_offsets([name])[name].get(kafka.TopicPartition(name, 0))
    return int(found.offset) if found else -1


def await_state(name: str, state: str) -> None:
    wait_until(lambda: admin.describe_transactions([name])[name].state == state, state, TIMEOUT_S)


def write(client: Client, value: bytes, offset: int) -> None:
    client.begin()
    for partition in PARTITIONS:
        client.send(partition, value)
    client.send_offset(offset)


def assert_fenced(client: Client) -> None:
    try:
        client.commit()
    except confluent_kafka.KafkaException as error:
        assert error.args[0].code() == confluent_kafka.KafkaError._FENCED, error
    except (aiokafka.errors.ProducerFenced, kafka.errors.ProducerFencedError):
        pass
    else:
        raise AssertionError("a fenced producer has committed")
    client.close()


def test(
    name: str,
    connect: Callable[[str, int], Client],
    read: Callable[[str, int], list[bytes | None]],
) -> None:
    admin.create_topics({name: {"num_partitions": len(PARTITIONS)}})
    first = connect(name, 600_000)
    write(first, b"committed", 1)
    assert committed_offset(name) == -1
    first.commit()
    assert committed_offset(name) == 1

    write(first, b"aborted", 2)
    listed = admin.list_transactions(state_filters=["Ongoing"]).values()
    assert [one.transactional_id for node in listed for one in node] == [name], listed
    first.abort()

    write(first, b"fenced", 3)
    second = connect(name, 5_000)
    assert_fenced(first)
    second.begin()
    second.send(0, b"timed out")
    await_state(name, "CompleteAbort")
    assert_fenced(second)
    assert committed_offset(name) == 1

    third = connect(name, 600_000)
    write(third, b"end", 4)
    third.commit()
    third.close()
    assert committed_offset(name) == 4
    for partition in PARTITIONS:
        values = read(name, partition)
        assert values == [b"committed", b"end"], (name, partition, values)
    admin.delete_groups([name])
    admin.delete_topics([name])


test("transactions-confluent", Confluent, read_with_confluent)
test("transactions-kafka-python", KafkaPython, read_with_kafka_python)
test("transactions-aiokafka", Aiokafka, read_with_aiokafka)
admin.close()
loop.close()
