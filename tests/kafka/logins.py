"""TLS, SASL and rights with each client, on a node of its own."""

import asyncio
import ssl
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import aiokafka
import confluent_kafka
import kafka
from harness import DevCluster

PASSWORD = "correct horse"
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]


def administer(words: str) -> None:
    node.command(*words.split())


def options(mechanism: str) -> dict[str, Any]:
    return {
        "bootstrap_servers": node.address("kafka"),
        "security_protocol": "SASL_SSL",
        "ssl_context": ssl.create_default_context(cafile=authority),
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "ann",
        "sasl_plain_password": PASSWORD,
    }


def properties(mechanism: str, password: str = PASSWORD) -> dict[str, Any]:
    return {
        "bootstrap.servers": node.address("kafka"),
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": authority,
        "sasl.mechanism": mechanism,
        "sasl.username": "ann",
        "sasl.password": password,
    }


async def send_with_aiokafka(mechanism: str) -> None:
    async with aiokafka.AIOKafkaProducer(**options(mechanism)) as producer:
        await producer.send_and_wait("hers", b"aiokafka")


def send_with_confluent(mechanism: str, topic: str, password: str = PASSWORD) -> str | None:
    """Returns the name of the first error, or None."""
    told: list[confluent_kafka.KafkaError | None] = []
    producer = confluent_kafka.Producer(properties(mechanism, password), error_cb=told.append)
    producer.produce(topic, b"confluent", on_delivery=lambda error, _: told.append(error))
    while not told:
        producer.poll(0.1)
    return told[0].name() if told[0] else None


def read(mechanism: str, group: str, count: int) -> list[str | bytes | None]:
    own = {"group.id": group, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer({**properties(mechanism), **own})
    consumer.subscribe(["hers"])
    records = consumer.consume(count, 60)
    consumer.close()
    return [error.name() if (error := one.error()) else one.value() for one in records]


with ExitStack() as stack:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    node = DevCluster(folder, "--tls", nodes=1, administrator=f"admin:{PASSWORD}")
    stack.enter_context(node)
    authority = str(node.authority)
    (folder / "password").write_text(PASSWORD)
    administer("topic create hers")
    administer("topic create others")
    administer("rule allow ann read,write topic hers")
    administer("rule allow ann read group hers")
    administer(f"user create ann --new-password-file={folder}/password")
    for mechanism in MECHANISMS:
        with kafka.KafkaProducer(**options(mechanism)) as producer:
            producer.send("hers", b"kafka-python").get(30)
        asyncio.run(send_with_aiokafka(mechanism))
        assert send_with_confluent(mechanism, "hers") is None
        kcat = ["kcat", "-P", "-t", "hers"]
        kcat += [f"-X{name}={value}" for name, value in properties(mechanism).items()]
        subprocess.run(kcat, input=b"kcat", check=True, timeout=60)
        found = read(mechanism, "hers", 4)
        assert found == [b"kafka-python", b"aiokafka", b"confluent", b"kcat"], found
    assert send_with_confluent("PLAIN", "others") == "TOPIC_AUTHORIZATION_FAILED"
    assert read("PLAIN", "others", 1) == ["GROUP_AUTHORIZATION_FAILED"]
    for mechanism in MECHANISMS:
        assert send_with_confluent(mechanism, "hers", "wrong") == "_AUTHENTICATION"
