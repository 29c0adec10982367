"""The virtual host `shop`, read with pika and RabbitMQ's management API."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pika
import pika.exceptions
from _cluster import PASSWORD, Cluster
from _rows import Rows, flatten, select
from harness import HOST

QUEUES = ["parcels", "returns", "heavy"]
FIELDS = {
    "queues": "name type durable auto_delete arguments policy messages",
    "exchanges": "name type durable auto_delete internal arguments",
    "bindings": "source destination destination_type routing_key arguments",
}


def management_get(cluster: Cluster, path: str) -> Any:
    return cluster.get(cluster.port("management"), f"/api/{path}")


@contextmanager
def open_channel(cluster: Cluster, user: str = "admin") -> Iterator[Any]:
    credentials = pika.PlainCredentials(user, PASSWORD)
    parameters = pika.ConnectionParameters(HOST, cluster.port("amqp"), "shop", credentials)
    # The connection sends none while the caller runs other commands, which are slow under qemu.
    parameters.heartbeat = 0
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        # A confirmed message is in its queues, so no read has to wait for it.
        channel.confirm_delivery()
        yield channel


def drain(channel: Any, queue: str) -> list[dict[str, Any]]:
    messages: list[dict[str, Any]] = []
    while True:
        method, properties, body = channel.basic_get(queue, auto_ack=True)
        if method is None:
            return messages
        delivery = select(vars(method), "exchange routing_key redelivered")
        present = {name: value for name, value in vars(properties).items() if value is not None}
        messages.append({**delivery, **present, "body": body})


def read_definitions(cluster: Cluster) -> Rows:
    vhost = management_get(cluster, "vhosts/shop")
    yield from flatten("amqp.vhost", select(vhost, "name description tags"))
    for path in "vhost-limits/shop", "permissions/shop/clerk", "policies/shop":
        kind = path.partition("/")[0]
        yield from flatten(f"amqp.{kind}", management_get(cluster, path))
    for kind, names in FIELDS.items():
        declared = [
            select(item, names)
            for item in management_get(cluster, f"{kind}/shop")
            if not item.get("name", "").startswith("amq.")
        ]
        yield from flatten(f"amqp.{kind}", sorted(declared, key=str))


def receive_stored(cluster: Cluster) -> Rows:
    with open_channel(cluster) as channel:
        for queue in QUEUES:
            yield from flatten(f"amqp.old.{queue}", drain(channel, queue))


def use_bindings(cluster: Cluster) -> Rows:
    properties = pika.BasicProperties(headers={"weight": "high"})
    with open_channel(cluster) as channel:
        for key in "eu.1", "eu.2", "eu.3", "us.ny", "moon":
            channel.basic_publish("post", key, key, properties)
        for queue in QUEUES:
            bodies = [message["body"] for message in drain(channel, queue)]
            yield from flatten(f"amqp.new.{queue}", bodies)


def use_policy(cluster: Cluster) -> Rows:
    """The stored policy limits `parcels` to three messages."""
    is_refused = False
    with open_channel(cluster) as channel:
        try:
            for _ in range(10):
                channel.basic_publish("post", "eu.4", b"too many")
        except pika.exceptions.NackError:
            is_refused = True
    yield from flatten("amqp.policy_refuses", is_refused)
