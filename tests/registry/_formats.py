"""An order with a referenced type in each format, and its way through Kafka."""

import json
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

# Only ends a check that hangs.
TIMEOUT_S = 90


def unique() -> str:
    return uuid.uuid4().hex


def connect(addresses: list[str]) -> Any:
    """Returns a client with an empty cache."""
    urls = ",".join(f"http://{address}" for address in addresses)
    return SchemaRegistryClient({"url": urls})


@dataclass
class Codec:
    """Version 1 of an order has a total; each later version adds an optional field."""

    # Takes a client, a version and the serializer's settings.
    serializer: Callable[[Any, int, dict[str, Any]], Any]
    deserializer: Callable[[Any], Any]
    # Takes a version and the total in cents.
    order: Callable[[int, int], Any]
    cents: Callable[[Any], int]


def notes(version: int) -> list[str]:
    return [f"note{number}" for number in range(2, version + 1)]


def referring(registry: Any, kind: str, name: str, money: object, order: object) -> Any:
    """Registers `money`, and returns the schema `order`, which calls it `name`."""
    subject = f"money-{kind}"
    registry.register_schema(subject, Schema(json.dumps(money), kind))
    return Schema(json.dumps(order), kind, [SchemaReference(name, subject, 1)])


def avro_serializer(registry: Any, version: int, settings: dict[str, Any]) -> Any:
    cents = {"name": "cents", "type": "long"}
    money = {"type": "record", "name": "shop.Money", "fields": [cents]}
    fields = [{"name": "total", "type": "shop.Money"}]
    fields += [{"name": it, "type": "string", "default": ""} for it in notes(version)]
    order = {"type": "record", "name": "shop.Order", "fields": fields}
    schema = referring(registry, "AVRO", "shop.Money", money, order)
    return AvroSerializer(registry, schema, conf=settings)


def json_serializer(registry: Any, version: int, settings: dict[str, Any]) -> Any:
    money = {"type": "object", "properties": {"cents": {"type": "integer"}}}
    properties = {"total": {"$ref": "money.json"}}
    properties |= {name: {"type": "string"} for name in notes(version)}
    order = {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Order",
        "type": "object",
        "properties": properties,
        "additionalProperties": False,
    }
    schema = referring(registry, "JSON", "money.json", money, order)
    return JSONSerializer(schema, registry, conf=settings)


def order_class(version: int) -> Any:
    """Builds the class that protoc would generate from two files."""
    types = descriptor_pb2.FieldDescriptorProto
    money, order = (
        descriptor_pb2.FileDescriptorProto(name=name, package="shop", syntax="proto3")
        for name in ["money.proto", "order.proto"]
    )
    fields = money.message_type.add(name="Money").field
    fields.add(name="cents", number=1, type=types.TYPE_INT64)
    order.dependency.append("money.proto")
    fields = order.message_type.add(name="Order").field
    fields.add(name="total", number=1, type=types.TYPE_MESSAGE, type_name=".shop.Money")
    for number, name in enumerate(notes(version), 2):
        fields.add(name=name, number=number, type=types.TYPE_STRING)
    pool = descriptor_pool.DescriptorPool()
    for file in [money, order]:
        for field in file.message_type[0].field:
            field.label = types.LABEL_OPTIONAL
        pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


ORDER_CLASSES = {version: order_class(version) for version in [1, 2, 3]}


def order_dict(_version: int, cents: int) -> Any:
    return {"total": {"cents": cents}}


def dict_cents(order: Any) -> int:
    return int(order["total"]["cents"])


CODECS = {
    "AVRO": Codec(avro_serializer, AvroDeserializer, order_dict, dict_cents),
    "JSON": Codec(
        json_serializer,
        lambda registry: JSONDeserializer(None, schema_registry_client=registry),
        order_dict,
        dict_cents,
    ),
    "PROTOBUF": Codec(
        lambda registry, version, settings: ProtobufSerializer(
            ORDER_CLASSES[version], registry, settings
        ),
        lambda registry: ProtobufDeserializer(ORDER_CLASSES[1], {}, registry),
        lambda version, cents: ORDER_CLASSES[version](total={"cents": cents}),
        lambda order: order.total.cents,
    ),
}


class Topic:
    """A new topic for orders in one format."""

    def __init__(self, brokers: str, codec: Codec) -> None:
        self.name, self.codec = unique(), codec
        self.subject = f"{self.name}-value"
        self.settings: dict[str, Any] = {"bootstrap.servers": brokers}
        admin = AdminClient(self.settings)
        admin.create_topics([NewTopic(self.name, 1)])[self.name].result(TIMEOUT_S)
        self.producer = Producer(self.settings | {"enable.idempotence": True})

    def write(self, registry: Any, version: int, cents: range, **settings: Any) -> None:
        """Produces orders. Underscores in the names of settings stand for dots."""
        settings = {name.replace("_", "."): value for name, value in settings.items()}
        serializer = self.codec.serializer(registry, version, settings)
        errors = []

        def delivered(error: KafkaError | None, _message: Message) -> None:
            errors.append(error)

        for amount in cents:
            context = SerializationContext(self.name, MessageField.VALUE, [])
            value = serializer(self.codec.order(version, amount), context)
            self.producer.produce(self.name, value, headers=context.headers, on_delivery=delivered)
        self.producer.flush(TIMEOUT_S)
        assert errors == [None] * len(cents), errors

    def read(self, registry: Any, count: int) -> list[int]:
        """Returns the totals of the first orders."""
        deserializer = self.codec.deserializer(registry)
        own = {"group.id": unique(), "auto.offset.reset": "earliest"}
        consumer = Consumer(self.settings | own)
        consumer.subscribe([self.name])
        totals: list[int] = []
        deadline = time.monotonic() + TIMEOUT_S
        while len(totals) < count:
            assert time.monotonic() < deadline, f"read only {totals}"
            message = consumer.poll(0.2)
            if message is None:
                continue
            assert message.error() is None, message.error()
            headers = message.headers()
            context = SerializationContext(self.name, MessageField.VALUE, headers)
            totals.append(self.codec.cents(deserializer(message.value(), context)))
        consumer.close()
        return totals
