"""With each client: three members, one is killed, no record is lost or read twice.

The same holds while a group changes its protocol member by member, in both directions.

A member prints `has N` for its partitions, and `read VALUE` for each record.
"""

import asyncio
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import wait_until

SERVERS = sys.argv[1]
PARTITIONS = 6
RECORDS = 300
OPTIONS = {"bootstrap_servers": SERVERS, "auto_offset_reset": "earliest"}


def kafka_python(name: str) -> None:
    from kafka import KafkaConsumer

    consumer = KafkaConsumer(name, group_id=name, **OPTIONS)
    while True:
        batches = consumer.poll(500).values()
        say(consumer, [record.value for batch in batches for record in batch])


async def aiokafka(name: str) -> None:
    from aiokafka import AIOKafkaConsumer

    async with AIOKafkaConsumer(name, group_id=name, **OPTIONS) as consumer:
        while True:
            batches = (await consumer.getmany(timeout_ms=500)).values()
            say(consumer, [record.value for batch in batches for record in batch])


def confluent(name: str, **options: Any) -> None:
    from confluent_kafka import Consumer

    properties = {key.replace("_", "."): value for key, value in options.items()}
    consumer = Consumer({"group.id": name, **properties})
    consumer.subscribe([name])
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    while not stop.is_set():
        record = consumer.poll(0.5)
        say(consumer, [record.value()] if record and not record.error() else [])
    consumer.close()


def say(consumer: Any, values: list[Any]) -> None:
    for value in values:
        print("read", value.decode())
    print("has", len(consumer.assignment()), flush=True)


CLIENTS: dict[str, Callable[[str], None]] = {
    "kafka-python": kafka_python,
    "aiokafka": lambda name: asyncio.run(aiokafka(name)),
    "confluent": lambda name: confluent(name, **OPTIONS),
    "cooperative": lambda name: confluent(
        name, partition_assignment_strategy="cooperative-sticky", **OPTIONS
    ),
    "kip-848": lambda name: confluent(name, group_protocol="consumer", **OPTIONS),
}


class Member:
    def __init__(self, command: list[str], read: list[int]) -> None:
        self.partitions = 0
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.listen, args=[read], daemon=True).start()

    def listen(self, read: list[int]) -> None:
        assert self.process.stdout
        for word, number in map(str.split, self.process.stdout):
            if word == "has":
                self.partitions = int(number)
            else:
                read.append(int(number))


def check(name: str, command: list[str], successor: list[str] | None = None) -> None:
    """With a `successor`, members are also replaced by that program, and back."""
    from confluent_kafka import ConsumerGroupTopicPartitions, Producer
    from confluent_kafka.admin import AdminClient
    from confluent_kafka.cimpl import NewTopic

    admin = AdminClient({"bootstrap.servers": SERVERS})
    admin.create_topics([NewTopic(name, PARTITIONS)])[name].result(30)
    producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})
    read: list[int] = []

    def committed() -> int:
        asked = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)])
        return sum(one.offset for one in asked[name].result(30).topic_partitions)

    def pass_through(first: int, end: int) -> None:
        for number in range(first, end):
            producer.produce(name, b"%d" % number, partition=number % PARTITIONS)
        assert producer.flush(30) == 0
        wait_until(
            lambda: len(read) >= end and committed() == end, f"{name} reads {end}", pause_s=0.2
        )

    members = [Member(command, read) for _ in range(3)]
    try:
        wait_until(
            lambda: all(one.partitions == 2 for one in members), f"{name} shares", pause_s=0.2
        )
        pass_through(0, RECORDS)
        total = RECORDS
        for replacement in [successor, command] if successor else []:
            for index, member in enumerate(members):
                member.process.terminate()
                member.process.wait(60)
                members[index] = Member(replacement, read)
                wait_until(
                    lambda: all(one.partitions == 2 for one in members),
                    f"{name} shares",
                    pause_s=0.2,
                )
                pass_through(total, total + RECORDS)
                total += RECORDS
        members[0].process.kill()
        pass_through(total, total + RECORDS)
    finally:
        for member in members:
            member.process.kill()
    assert sorted(read) == list(range(total + RECORDS)), name
    admin.delete_topics([name])[name].result(30)
    print(f"{name}: {len(read)} records, each once")


def check_client(client: str) -> None:
    def command(kind: str) -> list[str]:
        return [sys.executable, __file__, SERVERS, kind, client]

    migrates = client in ("confluent", "cooperative")
    check(client, command(client), command("kip-848") if migrates else None)


if __name__ == "__main__":
    if len(sys.argv) > 2:
        CLIENTS[sys.argv[2]](sys.argv[3])
    else:
        with ThreadPoolExecutor(len(CLIENTS)) as pool:
            list(pool.map(check_client, CLIENTS))
