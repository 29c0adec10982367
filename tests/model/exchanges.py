"""Operations on exchanges, which route to queues, topics and each other."""

import uuid

import exchange_model
import queue_writers
import settings
import topic_writers
import values
from checks import equal, refused
from clients import TIMEOUT_S
from exchange_model import CHOOSING, Binding, Exchange
from plan import Arguments, Draw, operation
from settings import Settings
from topic_model import Record
from values import Item
from world import World

import kontiki
from kontiki.messages import encode_message
from kontiki.v1 import exchange_pb2

ROUTING_KEYS = ("eu.paid", "eu.paid", "eu", "us.paid.late")
PATTERNS = ("#", "eu.*", "*.paid.#")


def any_exchange(draw: Draw) -> str:
    return draw.one("x0", "x0", "x1")


def get_exchange(world: World, exchange: str) -> Exchange:
    if exchange not in world.exchanges:
        create_exchange(world, exchange, {})
    return world.exchanges[exchange]


@operation(
    "queues exchanges",
    0.4,
    lambda draw: {
        "exchange": any_exchange(draw),
        "changes": settings.draw_settings(draw, settings.EXCHANGE, settings.EXCHANGE_PROFILES),
    },
    initial=2,
)
def create_exchange(world: World, exchange: str, changes: Settings) -> None:
    """Creates an exchange, after deleting an existing one of that name."""
    name, options = world.prefix + exchange, settings.defaults(settings.EXCHANGE)
    options |= changes
    if exchange in world.exchanges:
        world.detach(exchange)
        world.cluster.command("exchange", "delete", name)
    flags = [f"--kind={options['kind']}"]
    flags += (f"--{it}" for it in ("internal", "delayed") if options[it] == "true")
    if options["label"]:
        flags.append(f"--label={options['label']}")
    alternate = None if options["alternate"] in ("", exchange) else options["alternate"]
    if alternate:
        flags.append(f"--alternate={get_exchange(world, alternate).name}")
    if options["hash-header"] and options["kind"] == "consistent-hash":
        flags.append(f"--hash-header={options['hash-header']}")
    world.cluster.command("exchange", "create", name, *flags)
    is_internal = options["internal"] == "true"
    world.exchanges[exchange] = Exchange(name, options["kind"], alternate, is_internal)


def draw_binding(draw: Draw) -> Arguments:
    targets = [queue_writers.any_queue(draw) for _ in range(3)] + [any_exchange(draw)]
    if "topics" in draw.areas:
        targets += [topic_writers.any_topic(draw)] * 2
    return {
        "exchange": any_exchange(draw),
        "target": draw.one(*targets),
        "key": draw.one(*ROUTING_KEYS, *PATTERNS),
        "label": draw.one(None, None, "a"),
    }


@operation("queues exchanges", 2, draw_binding, initial=4)
def toggle_binding(world: World, exchange: str, target: str, key: str, label: str | None) -> None:
    """Creates a binding, or removes it if it exists."""
    model = get_exchange(world, exchange)
    if model.kind in CHOOSING:
        key, label = "1", None
    if model.kind != "headers":
        # Unlike an argument, a filter is not part of a binding's identity.
        same = (it for it in model.bindings if (it.target, it.key) == (target, key))
        label = next((it.label for it in same), label)
    binding = Binding(target, key, label)
    if target == exchange or (model.kind in CHOOSING and model.bindings - {binding}):
        return
    arguments = [model.name, f"--key={key}"]
    if target.startswith("x"):
        arguments.append(f"--to-exchange={get_exchange(world, target).name}")
    elif target.startswith("t"):
        arguments += (topic_writers.get_topic(world, target).name, "--to-topic")
    else:
        arguments.append(queue_writers.get_queue(world, target).name)
    if label and model.kind == "headers":
        arguments.append(f"--argument={values.KEY_HEADER}={label}")
    elif label:
        arguments.append(f'--filter=headers.{values.KEY_HEADER} == "{label}"')
    world.cluster.command("unbind" if binding in model.bindings else "bind", *arguments)
    model.bindings ^= {binding}


@operation(
    "queues exchanges",
    6,
    lambda draw: {
        "exchange": any_exchange(draw),
        "item": draw.item(),
        "key": draw.one(*ROUTING_KEYS),
        "via": draw.feature("grpc", "amqp", "amqp-transaction", "units"),
        "is_retried": draw.chance(0.3, "deduplication-ids"),
    },
)
def publish(
    world: World, exchange: str, item: Item, key: str, via: str, is_retried: bool = False
) -> None:
    """Publishes a message, and with `is_retried` repeats it with its deduplication id."""
    model = get_exchange(world, exchange)
    size = min(map(int, settings.MESSAGE_BYTES_MAX))
    message = queue_writers.message_for(item, size, via)
    targets = exchange_model.route(world.exchanges, exchange, key, message.label)
    queues = [world.queues[it] for it in targets if it in world.queues]
    explicit = str(uuid.uuid4()) if is_retried else ""
    sent = queue_writers.outgoing(message, deduplication_id=explicit)
    request = exchange_pb2.PublishRequest(exchange=model.name)
    request.messages.add(routing_key=key, message=encode_message(sent))
    connection, response = world.clients.native.connection, exchange_pb2.PublishResponse
    if model.is_internal:
        with refused("an internal exchange", kontiki.DeniedError, kontiki.InvalidError):
            connection.attempt("Exchanges/Publish", request, response, TIMEOUT_S)
        return
    # A refusal by one target would leave the outcome for the others open.
    if any(queue.is_limited for queue in queues):
        return
    for _ in range(1 + is_retried):
        if via.startswith("amqp"):
            queue_writers.publish_amqp(world, model.name, key, message, 0, explicit, via != "amqp")
        elif via == "units":
            world.clients.native.unit(timeout=TIMEOUT_S).publish(model.name, key, sent).commit()
        else:
            done = connection.call("Exchanges/Publish", request, response, idempotent=False)
            equal("refused", "the error", done.results[0].error.message, "")
            equal("routing", "the number of copies", done.results[0].queues, len(targets))
    for queue in queues:
        copy = queue_writers.message_for(item, size, via)
        queue.send(copy, queue.identity(copy, explicit))
    for topic in (world.topics[it] for it in targets if it in world.topics):
        first = topic.partitions[0]
        first.last_write = first.end
        topic.append(0, Record(first.end, message.payload))
