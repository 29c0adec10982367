"""Writes to a topic or a queue while it validates values against a schema."""

import botocore.exceptions
import confluent_kafka
import pika
from checks import refused
from plan import Arguments, Draw, operation
from queue_writers import any_queue, apply_settings, get_queue, send
from topic_writers import alter_topic, any_topic, produce
from values import Item
from world import World

import kontiki

SUBJECT = "orders"
SCHEMA = kontiki.Schema("json", '{"type": "object", "required": ["order"]}')
REFUSALS = (
    kontiki.InvalidError,
    confluent_kafka.KafkaException,
    pika.exceptions.ChannelClosedByBroker,
    botocore.exceptions.ClientError,
)


def draw_items(draw: Draw, *valid_kinds: str) -> Arguments:
    number, _, key = draw.item()
    invalid = draw.item()[0], draw.one("tiny", "incompressible", "50kb"), key
    return {"valid": (number, draw.one(*valid_kinds), key), "invalid": invalid}


@operation(
    "topics",
    0.7,
    lambda draw: {
        "topic": any_topic(draw),
        "via": draw.feature("grpc", "kafka"),
        "codec": draw.one(*draw.codecs),
        **draw_items(draw, "json", "json", "null"),
    },
)
def produce_validated(
    world: World, topic: str, via: str, codec: str, valid: Item, invalid: Item
) -> None:
    world.clients.native.schemas().register(SUBJECT, SCHEMA)
    alter_topic(world, topic, {"schema_subject": SUBJECT})
    with refused("its schema", *REFUSALS):
        produce(world, topic, [invalid], via, codec)
    produce(world, topic, [valid], via, codec)
    alter_topic(world, topic, {"schema_subject": ""})


@operation(
    "queues",
    0.7,
    lambda draw: {
        "queue": any_queue(draw),
        "via": draw.feature("grpc", "amqp", "sqs", "sns"),
        **draw_items(draw, "json"),
    },
)
def send_validated(world: World, queue: str, via: str, valid: Item, invalid: Item) -> None:
    if (model := get_queue(world, queue)).is_limited:
        return
    world.clients.native.schemas().register(SUBJECT, SCHEMA)
    apply_settings(world, model, {"schema_subject": SUBJECT})
    with refused("its schema", *REFUSALS):
        send(world, queue, [invalid], via)
    send(world, queue, [valid], via)
    apply_settings(world, model, {"schema_subject": ""})
