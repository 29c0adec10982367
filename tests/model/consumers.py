"""Queues whose behavior depends on the consumers that are attached."""

import contextlib

import grpc
from checks import equal, refused, require
from plan import operation
from queue_model import Queue
from queue_readers import Stream, can_hold, record_delivery
from queue_writers import any_queue, apply_settings, create_queue, get_queue, send
from values import Item
from world import World

import kontiki


def await_consumers(world: World, model: Queue, count: int) -> None:
    def compare() -> None:
        attached = world.clients.native.describe_queue(model.name).consumers
        # Earlier receives without an id may still count as one.
        detail = f"{model.name} has {attached} consumers, expected {count}"
        require(count <= attached <= count + 1, "consumers", detail)

    world.eventually(compare)


@operation("queues", 1.5, lambda draw: {"queue": any_queue(draw)})
def take_over(world: World, queue: str) -> None:
    """Disconnects a single active consumer that has a message, and has a standby."""
    model = get_queue(world, queue)
    if not (allowed := model.deliverable()) or not can_hold(model):
        return
    if len(allowed) == 1 and model.settings["attempts_max"] != "0":
        return  # The standby might be left without a message.
    apply_settings(world, model, {"single_active_consumer": "true"})
    with contextlib.closing(Stream(world, model.name)) as active:
        message = record_delivery(world, model, active.receive(), allowed)
        with contextlib.closing(Stream(world, model.name)) as standby:
            await_consumers(world, model, 2)
            # The standby has received nothing.
            world.settle()
            active.close()
            model.settle(message, "fail")
            allowed = [message] if message in model.messages else model.deliverable()
            delivery = standby.receive()
            message = record_delivery(world, model, delivery, allowed)
            delivery.settle("acknowledge")
            model.settle(message, "acknowledge")
    await_consumers(world, model, 0)
    apply_settings(world, model, {"single_active_consumer": "false"})


@operation(
    "queues",
    0.4,
    lambda draw: {
        "queue": draw.one("q0", "q1"),
        "setting": draw.feature("exclusive", "auto_delete"),
        "item": draw.item(),
        "via": draw.feature("grpc", "amqp", "sqs"),
    },
)
def use_temporary_queue(world: World, queue: str, setting: str, item: Item, via: str) -> None:
    """A waiting consumer rejects a message and leaves, which deletes the queue."""
    # An exclusive queue waits this long for its owner to return.
    changes = {setting: "true", "consumer_timeout_ms": "100"}
    create_queue(world, queue, changes | {"dead_letter": "PREFIX-dlq"})
    model = world.queues[queue]
    with contextlib.closing(Stream(world, model.name)) as consumer:
        await_consumers(world, model, 1)
        if setting == "exclusive":
            with contextlib.closing(Stream(world, model.name)) as second:
                with refused("an exclusive consumer", grpc.RpcError):
                    second.receive()
        send(world, queue, [item], via)
        delivery = consumer.receive()
        equal("content", "the body", delivery.body, model.messages[0].payload.value)
        delivery.settle("reject")
        model.settle(model.messages[0], "reject")

    def is_deleted() -> None:
        with refused("the deletion of the queue", kontiki.NotFoundError):
            world.clients.native.describe_queue(model.name)

    world.eventually(is_deleted)
    # Its dead letter can be redriven to a queue of that name.
    del world.queues[queue]
    create_queue(world, queue, {})
