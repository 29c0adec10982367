"""Operations that create, change and send to queues."""

import contextlib
import dataclasses
import json
from typing import Any

import botocore.exceptions
import pika
import queue_model
import settings
import values
from checks import equal, refused
from clients import TIMEOUT_S
from plan import Arguments, Draw, operation
from queue_model import OVERHEAD_BYTES, Message, Queue
from settings import Settings
from values import Item, Payload
from world import World

import kontiki
from kontiki.messages import encode_message
from kontiki.v1 import inspection_pb2, queue_pb2

DEAD_LETTERS = "dlq"
AWS_BYTES_MAX = {"sqs": 1 << 20, "sns": 256 << 10}
# Longer than any run, and shorter than any time to live that is drawn.
LONG_S = 1800
REFUSALS = (
    kontiki.ThrottledError,
    pika.exceptions.NackError,
    botocore.exceptions.ClientError,
)


def any_queue(draw: Draw) -> str:
    return draw.one("q0", "q0", "q0", "q1", "q1", DEAD_LETTERS)


def draw_configuration(draw: Draw) -> Arguments:
    changes = settings.draw_settings(draw, settings.QUEUE, settings.QUEUE_PROFILES)
    return {"queue": any_queue(draw), "changes": changes}


def get_queue(world: World, queue: str) -> Queue:
    if queue not in world.queues:
        create_queue(world, queue, {})
    return world.queues[queue]


def applicable(world: World, queue: str, changes: Settings) -> Settings:
    """Omits the settings that would make transfers into the queue wait, or cycle."""
    omitted = set()
    if queue == DEAD_LETTERS:
        omitted |= {"length_max", "bytes_max", "dead_letter", "dead_letter_exchange"}
    if any(feed.queue == queue for feed in world.feeds.values()):
        omitted |= {"length_max", "bytes_max", "message_bytes_max"}
    return {
        name: value.replace("PREFIX-", world.prefix)
        for name, value in changes.items()
        if name not in omitted
    }


@operation("queues", 0.7, draw_configuration, initial=4)
def create_queue(world: World, queue: str, changes: Settings) -> None:
    """Creates a queue, after deleting an existing one of that name."""
    name, changes = world.prefix + queue, applicable(world, queue, changes)
    model = Queue(name, settings.defaults(settings.QUEUE) | changes)
    if not queue_model.is_valid(model.settings):
        return
    if not queue_model.is_predictable(model):
        return
    if queue != DEAD_LETTERS:
        get_queue(world, DEAD_LETTERS)
    if queue in world.queues:
        world.detach(queue)
        world.clients.native.delete_queue(name)
    world.clients.native.create_queue(name, settings=changes)
    world.queues[queue] = model
    for other, it in world.queues.items():
        it.dead_letters = world.queues[DEAD_LETTERS] if other != DEAD_LETTERS else None
    if queue == DEAD_LETTERS:
        exchange = world.prefix + "dlx"
        world.cluster.command("exchange", "create", exchange, "--kind=fanout")
        world.cluster.command("bind", exchange, name)


@operation("queues", 2, draw_configuration)
def alter_queue(world: World, queue: str, changes: Settings) -> None:
    model = get_queue(world, queue)
    changes = applicable(world, queue, changes)
    # One is immutable, and the docs do not say how the others affect stored messages.
    for name in ("fifo", "priority_max", "priority_min"):
        if name == "fifo" or model.messages or model.kept or model.settings["priority_max"] != "0":
            changes.pop(name, None)
    changed = dataclasses.replace(model, settings=model.settings | changes)
    if changes and queue_model.is_valid(changed.settings):
        if queue_model.is_predictable(changed):
            apply_settings(world, model, changes)


def apply_settings(world: World, model: Queue, changes: Settings) -> None:
    request = queue_pb2.AlterQueueRequest(queue=model.name, set=changes)
    done = world.clients.call("Queue/AlterQueue", request, queue_pb2.AlterQueueResponse)
    if changes.get("track_ms") == "0":
        for message in model.messages + model.kept:
            message.is_tracked = False
    model.settings |= changes
    # The docs do not say whether an SNS topic's ids outlive a change of the scope.
    model.sns_topic = None
    # A backoff class is described with all its fields.
    backoff = {name for name in model.settings if name.startswith("backoff_")}
    for name in (changes.keys() | backoff) - {"backoff.class.NAME"}:
        equal("settings", name, done.settings[name], model.settings[name])


def message_for(item: Item, bytes_max: int, via: str, priority: int = 0) -> Message:
    """Builds the nearest message that the protocol can express."""
    number, kind, key = item
    payload = values.payload(item, bytes_max - OVERHEAD_BYTES)
    body = payload.value or b""
    if via in AWS_BYTES_MAX:
        text = body.hex().encode() if kind == "incompressible" else body
        payload = Payload(number, None, text or b"hello")
    else:
        payload = Payload(number, payload.key, body)
    group = "g1" if key == "a" else "g2"
    label = payload.headers[values.KEY_HEADER]
    return Message(payload, label, group=group, priority=priority)


def outgoing(message: Message, **options: Any) -> kontiki.OutgoingMessage:
    it = message.payload
    return kontiki.OutgoingMessage(
        it.value or b"",
        key=it.key,
        headers=it.headers,
        group=message.group or "",
        **options,
    )


def publish_amqp(
    world: World,
    exchange: str,
    routing_key: str,
    message: Message,
    priority: int = 0,
    deduplication_id: str = "",
    in_transaction: bool = False,
) -> None:
    it = message.payload
    headers = {
        values.KEY_HEADER: (message.label or b"").decode(),
        "kontiki.key": (it.key or b"").decode(),
        "kontiki.group": message.group,
        "kontiki.dedup-id": deduplication_id,
    }
    properties = pika.BasicProperties(
        message_id=it.uuid,
        priority=priority or None,
        headers={name: value for name, value in headers.items() if value},
    )
    with world.clients.amqp_publisher.channel() as channel:
        if in_transaction:
            channel.tx_select()
        else:
            channel.confirm_delivery()
        channel.basic_publish(exchange, routing_key, it.value, properties)
        if in_transaction:
            channel.tx_commit()


def send_aws(world: World, model: Queue, message: Message, via: str, deduplication_id: str) -> None:
    body = (message.payload.value or b"").decode()
    options: dict[str, Any] = {"MessageGroupId": message.group}
    options["MessageAttributes"] = {
        name: {"DataType": "String", "StringValue": value.decode()}
        for name, value in message.payload.headers.items()
    }
    if deduplication_id:
        options["MessageDeduplicationId"] = deduplication_id
    if via == "sqs":
        url = world.clients.sqs.get_queue_url(QueueName=model.name)["QueueUrl"]
        world.clients.sqs.send_message(QueueUrl=url, MessageBody=body, **options)
    else:
        world.clients.sns.publish(TopicArn=model.sns_topic, Message=body, **options)


def subscribe_to_sns(world: World, model: Queue) -> None:
    sns, is_fifo = world.clients.sns, model.has("fifo")
    name = f"{model.name}-{len(world.sns_topics)}" + ".fifo" * is_fifo
    attributes = {"FifoTopic": "true"} if is_fifo else {}
    topic = sns.create_topic(Name=name, Attributes=attributes)["TopicArn"]
    world.sns_topics.append(topic)
    model.sns_topic = topic
    sns.subscribe(
        TopicArn=topic,
        Protocol="sqs",
        Endpoint=f"arn:aws:sqs:us-east-1:000000000000:{model.name}",
        Attributes={"RawMessageDelivery": "true"},
    )


def draw_send(draw: Draw) -> Arguments:
    via = draw.feature("grpc", "grpc", "amqp", "sqs", "sns")
    arguments: Arguments = {"queue": any_queue(draw), "items": draw.items(), "via": via}
    if draw.chance(0.3, "deduplication-ids"):
        arguments["deduplication_id"] = draw.one("d0", "d1")
    if via in ("grpc", "amqp") and draw.chance(0.4):
        arguments["priority"] = draw.one(1, 3, 9)
    if via == "grpc" and draw.chance(0.3):
        arguments["timing"] = draw.feature("delayed", "expiring")
    return arguments


@operation("queues", 10, draw_send)
def send(
    world: World,
    queue: str,
    items: list[Item],
    via: str = "grpc",
    deduplication_id: str = "",
    priority: int = 0,
    timing: str = "",
) -> None:
    model = get_queue(world, queue)
    size = min(int(model.settings["message_bytes_max"]), AWS_BYTES_MAX.get(via, 1 << 30))
    options: dict[str, Any] = {"priority": priority}
    if timing == "delayed" and not model.has("fifo"):
        options["delay"] = LONG_S
    if timing == "expiring" and model.settings["delay_ms"] == "0":
        options["time_to_live"] = 0.05
    if via == "sns" and model.sns_topic is None:
        subscribe_to_sns(world, model)
    for item in items:
        message = message_for(item, size, via, model.priority(priority))
        explicit = deduplication_id
        if via in AWS_BYTES_MAX:
            # AWS has ids only in FIFO queues and topics, which require one.
            explicit = (explicit or f"unique-{item[0]}") if model.has("fifo") else ""
        identity = model.identity(message, explicit)
        if via == "sns" and explicit and identity:
            identity = model.sns_topic, explicit
        if not model.is_clear(message, identity):
            continue
        is_refused = model.displaced_by(message) is None
        with contextlib.ExitStack() as expecting:
            if is_refused:
                expecting.enter_context(refused("a full queue", *REFUSALS))
            if via == "grpc":
                sent = outgoing(message, deduplication_id=explicit, **options)
                send_grpc(world, model, sent, is_refused)
            elif via == "amqp":
                publish_amqp(world, "", model.name, message, priority, explicit)
            else:
                send_aws(world, model, message, via, explicit)
        if model.send(message, identity) and "time_to_live" in options:
            model.dead_letter(message, "expired")
        if "delay" in options:
            message.state = "scheduled"
        if model.is_limited:
            # The next overflow depends on the end of this message's delay or life.
            world.settle()


def send_grpc(
    world: World, model: Queue, message: kontiki.OutgoingMessage, is_refused: bool
) -> None:
    if not is_refused:
        world.clients.native.send(model.name, message)
        return
    # The client would retry until the queue has room.
    request = queue_pb2.SendRequest(queue=model.name, messages=[encode_message(message)])
    connection = world.clients.native.connection
    connection.attempt("Queue/Send", request, queue_pb2.SendResponse, TIMEOUT_S)


@operation("queues", 0.5, lambda draw: {"queue": any_queue(draw)})
def purge(world: World, queue: str) -> None:
    model = get_queue(world, queue)
    request = queue_pb2.PurgeQueueRequest(queue=model.name)
    done = world.clients.call("Queue/PurgeQueue", request, queue_pb2.PurgeQueueResponse)
    before = len(model.messages) + len(model.kept)
    model.purge()
    model.sns_topic = None
    equal("purge", "the count", done.removed, before - len(model.messages))


@operation("queues", 0.7, lambda draw: {"queue": any_queue(draw), "index": draw.one(0, 1, -1)})
def delete_message(world: World, queue: str, index: int) -> None:
    model = get_queue(world, queue)
    if stored := model.messages + model.kept:
        message = stored[index % len(stored)]
        model.remove(message, "purged")
        request = inspection_pb2.DeleteMessagesRequest(
            queue=model.name, message_ids=[message.id or ""]
        )
        response = inspection_pb2.DeleteMessagesResponse
        done = world.clients.call("Inspection/DeleteMessages", request, response)
        equal("delete", "the count", done.deleted, 1)


@operation(
    "queues",
    2,
    lambda draw: {
        "to": draw.one(None, None, "q0", "q1"),
        "label": draw.one(None, None, "a"),
    },
)
def redrive(world: World, to: str | None, label: str | None) -> None:
    source = get_queue(world, DEAD_LETTERS)
    arguments = ["queue", "redrive", source.name]
    selected = source.messages + source.kept
    if label:
        header = f"headers.{values.KEY_HEADER}"
        arguments.append(f'--filter=has({header}) && {header} == "{label}"')
        selected = [it for it in selected if it.label == label.encode()]
    if to:
        arguments.append(f"--to={get_queue(world, to).name}")
    # An origin is a name, so it may have been created again since.
    by_name = {it.name: it for it in world.queues.values()}

    def target_of(it: Message) -> Queue:
        if to:
            return world.queues[to]
        return source if it.state == "kept" else by_name[it.origin.name if it.origin else ""]

    if source.kept and not to:
        # The queue's ordinary work is neither moved nor reported.
        selected = [
            it
            for it in selected
            if it.state == "kept" or (it.origin and it.origin.name != source.name)
        ]
    moves = [
        (it, target_of(it))
        for it in selected
        if (to or it.origin or it.state == "kept") and it.state != "leased"
    ]
    # A FIFO queue cannot keep a due time.
    moves = [
        (it, queue)
        for it, queue in moves
        if it.state in ("available", "kept") or not queue.has("fifo")
    ]
    # A redrive waits for room in its target.
    if any(target.is_limited for _, target in moves):
        return
    done = world.cluster.run(*arguments, "--output=json", node=1)
    stranded = len(selected) - len(moves)
    equal("redrive", f"the failure ({done.stderr})", done.returncode != 0, stranded > 0)
    counts = json.loads(done.stdout)
    equal("redrive", "the counts", (counts["moved"], counts["stranded"]), (len(moves), stranded))
    for it, target in moves:
        source.remove(it, "moved")
        state = "available" if it.state == "kept" else it.state
        group = f"redrive {it.state == 'kept'} {it.group}"
        copy = Message(it.payload, it.label, group, it.group, state=state)
        copy.origin = it.origin if target is source else None
        target.messages.append(copy)
