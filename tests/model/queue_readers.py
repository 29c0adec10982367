"""Operations that receive from queues, and the comparison of a queue with the model."""

import base64
import contextlib
import dataclasses
import functools
from collections.abc import Callable, Iterator
from queue import SimpleQueue
from typing import Any, NamedTuple

import grpc
import queue_model
import values
from checks import equal, require
from plan import operation
from queue_model import Message, Queue
from queue_writers import LONG_S, any_queue, get_queue
from values import Payload
from world import World

import kontiki
from kontiki.v1 import queue_pb2

Peeked = queue_pb2.PeekResponse.Peeked
ACTIONS = ("acknowledge", "acknowledge", "release", "fail", "reject", "reject")


def peek(world: World, name: str) -> list[Peeked]:
    request = queue_pb2.PeekRequest(queue=name, max_messages=1000)
    found: list[Peeked] = []
    while True:
        page = world.clients.call("Queue/Peek", request, queue_pb2.PeekResponse)
        found += page.messages
        if not page.more:
            return found
        setattr(request, "from", page.next)


def state_of(peeked: Peeked) -> str:
    name: str = queue_pb2.PeekResponse.Standing.Name(peeked.standing)
    return name.removeprefix("STANDING_").lower()


def payload_of(it: queue_pb2.IncomingMessage) -> Payload:
    number = values.id_in((header.name, header.value) for header in it.headers)
    return Payload(number, it.key if it.HasField("key") else None, it.body)


def pair_up(model: Queue, stored: list[Peeked]) -> list[tuple[Message, Peeked]]:
    """Finds the expected message for each stored one, and checks their order."""
    unpaired = list(model.messages)
    pairs = []
    for peeked in stored:
        it, payload = peeked.message, payload_of(peeked.message)
        # An exchange can put several copies in a queue, directly and through a feed.
        candidates = [m for m in unpaired if m.id == it.message_id] or sorted(
            (m for m in unpaired if m.id is None and m.payload.id == payload.id),
            key=lambda m: m.source.startswith("feed") != is_from_feed(it),
        )
        require(candidates, "unexpected", f"{model.name} has {payload}")
        unpaired.remove(candidates[0])
        pairs.append((candidates[0], peeked))
    missing = [it.payload for it in unpaired if not it.is_optional]
    require(not missing, "missing", f"{model.name} lacks {missing}")
    actual = [message for message, _ in pairs]
    expected = [it for it in model.messages if it not in unpaired]
    for source in {None if it.id else it.source for it in expected}:
        orders = [
            [it.payload.id for it in messages if (None if it.id else it.source) == source]
            for messages in (actual, expected)
        ]
        equal("order", f"the order in {model.name}", *orders)
    return pairs


def is_from_feed(it: queue_pb2.IncomingMessage) -> bool:
    return any(header.name == "kontiki.source.topic" for header in it.headers)


def check_message(model: Queue, message: Message, peeked: Peeked) -> None:
    it, subject = peeked.message, f"{message.payload} in {model.name}"
    headers = {header.name: header.value for header in it.headers}
    equal("content", subject, payload_of(it), message.payload)
    label = headers.get(values.KEY_HEADER)
    equal("content", f"a header of {subject}", label, message.label)
    equal("state", f"the state of {subject}", state_of(peeked), message.state)
    equal("attempts", f"deliveries of {subject}", it.deliveries, message.deliveries)
    if message.failures is not None:
        equal("attempts", f"failures of {subject}", it.failures, message.failures)
    if message.group is not None and model.has("fifo"):
        equal("group", f"the group of {subject}", it.group, message.group)
    if message.priority is not None:
        priority = model.priority(it.priority)
        equal("priority", f"the priority of {subject}", priority, message.priority)
    if message.reason is not None:
        reason = headers.get("kontiki.dlq.reason", b"").decode()
        equal("reason", f"the reason of {subject}", reason, message.reason)


def check_queue(world: World, model: Queue) -> None:
    """Compares browsing and depths, and adopts what the model has left open."""

    def compare() -> list[tuple[Message, Peeked]]:
        stored = peek(world, model.name)
        pairs = pair_up(model, [it for it in stored if state_of(it) != "kept"])
        kept = [it for it in stored if state_of(it) == "kept"]
        ids = [it.message.message_id for it in kept]
        equal("kept", f"the kept messages of {model.name}", ids, [it.id for it in model.kept])
        for message, peeked in [*pairs, *zip(model.kept, kept, strict=True)]:
            check_message(model, message, peeked)
        request = queue_pb2.DescribeQueueRequest(queue=model.name)
        info = world.clients.call("Queue/DescribeQueue", request, queue_pb2.DescribeQueueResponse)
        for state in ("available", "leased", "scheduled"):
            count = sum(message.state == state for message, _ in pairs)
            equal("depth", f"{state} in {model.name}", getattr(info, state), count)
        for total in ("acknowledged", "moved", "dropped", "purged"):
            counted = getattr(info, f"{total}_total")
            equal("balance", f"{total} in {model.name}", counted, model.totals[total])
        equal("depth", f"kept in {model.name}", info.kept, len(kept))
        accepted = len(pairs) + len(kept) + model.totals.total()
        equal("balance", f"sent to {model.name}", info.sent_total, accepted)
        return pairs

    pairs = world.eventually(compare)
    model.messages = [message for message, _ in pairs]
    for message, peeked in pairs:
        it = peeked.message
        message.id, message.is_optional = it.message_id, False
        message.group = it.group or None
        message.priority, message.failures = model.priority(it.priority), it.failures


class Delivery(NamedTuple):
    id: int
    body: bytes
    settle: Callable[[str], object]
    native: kontiki.Message | None = None


def settle_grpc(world: World, message: kontiki.Message, action: str) -> None:
    native = world.clients.native
    if action == "acknowledge":
        native.acknowledge(message)
    elif action == "reject":
        native.reject(message, "rejected by the test")
    else:
        error = "failed in the test" if action == "fail" else None
        native.release(message, error=error, error_class="NAME" if error else "")


@contextlib.contextmanager
def receive_grpc(world: World, name: str) -> Iterator[Delivery | None]:
    received = world.clients.native.receive(name, lease=LONG_S)
    yield next(
        (
            Delivery(
                values.id_in(it.headers),
                it.body,
                lambda action: settle_grpc(world, received[0], action),
                it,
            )
            for it in received
        ),
        None,
    )


@contextlib.contextmanager
def receive_amqp(world: World, name: str, is_pushed: bool = False) -> Iterator[Delivery | None]:
    with world.clients.amqp.channel() as channel:
        if is_pushed:
            channel.basic_qos(prefetch_count=1)
            pushed = channel.consume(name, inactivity_timeout=world.patience_s)
            method, properties, body = next(pushed)
            # The message stays leased, and its settlement brings no further one.
            channel.cancel()
        else:
            method, properties, body = channel.basic_get(name)

        def settle(action: str) -> None:
            if action == "acknowledge":
                channel.basic_ack(method.delivery_tag)
            else:
                channel.basic_reject(method.delivery_tag, requeue=action != "reject")

        if method is None:
            yield None
        else:
            number = values.id_in([(values.ID_HEADER, properties.message_id)])
            yield Delivery(number, body, settle)


@contextlib.contextmanager
def receive_sqs(world: World, name: str) -> Iterator[Delivery | None]:
    sqs = world.clients.sqs
    url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
    received = sqs.receive_message(
        QueueUrl=url, VisibilityTimeout=LONG_S, MessageAttributeNames=["All"]
    )
    if not received.get("Messages"):
        yield None
        return
    (it,) = received["Messages"]
    attributes = {
        name: value.get("StringValue") or value["BinaryValue"]
        for name, value in it["MessageAttributes"].items()
    }
    is_encoded = "kontiki.encoding" in attributes
    body = base64.b64decode(it["Body"]) if is_encoded else it["Body"].encode()

    def settle(action: str) -> None:
        handle = {"QueueUrl": url, "ReceiptHandle": it["ReceiptHandle"]}
        if action == "acknowledge":
            sqs.delete_message(**handle)
        else:
            sqs.change_message_visibility(**handle, VisibilityTimeout=0)

    # An event's own id can be beyond the ten attributes.
    attributes.setdefault(values.ID_HEADER, attributes.get("kontiki-event-id"))
    yield Delivery(values.id_in(attributes.items()), body, settle)


class Stream:
    """A streaming receive with credit for one message."""

    def __init__(self, world: World, name: str) -> None:
        self.requests: SimpleQueue[bytes | None] = SimpleQueue()
        self.send(queue=name, lease_ms=LONG_S * 1000, credit=1)
        address = world.cluster.address("client", world.clients.node)
        options = [("grpc.max_receive_message_length", -1)]
        self.channel = grpc.insecure_channel(address, options)
        call = self.channel.stream_stream("/kontiki.v1.Queue/StreamingReceive")
        requests, metadata = iter(self.requests.get, None), world.clients.metadata()
        responses = call(requests, timeout=4 * world.patience_s, metadata=metadata)
        self.responses = map(queue_pb2.StreamingReceiveResponse.FromString, responses)

    def send(self, **fields: Any) -> None:
        request = queue_pb2.StreamingReceiveRequest(**fields)
        self.requests.put(request.SerializeToString())

    def receive(self) -> Delivery:
        (it,) = next(response.messages for response in self.responses if response.messages)

        def settle(action: str) -> None:
            fields = {"release": {"failed": True}} if action == "fail" else {action: {}}
            self.send(settlements=[{"receipt": it.receipt, **fields}])
            (result,) = next(self.responses).results
            equal("refused", "the error of a settlement", result.error.message, "")

        return Delivery(payload_of(it).id, it.body, settle)

    def close(self) -> None:
        self.requests.put(None)
        self.channel.close()


@contextlib.contextmanager
def receive_stream(world: World, name: str) -> Iterator[Delivery]:
    with contextlib.closing(Stream(world, name)) as stream:
        yield stream.receive()


RECEIVERS: dict[str, Any] = {
    "grpc": receive_grpc,
    "amqp": receive_amqp,
    "sqs": receive_sqs,
    "grpc-stream": receive_stream,
    "amqp-consume": functools.partial(receive_amqp, is_pushed=True),
}
# They cannot report that there is no message.
PUSHED = ("grpc-stream", "amqp-consume")


def can_hold(model: Queue) -> bool:
    held = dataclasses.replace(model.messages[0], state="leased")
    return queue_model.is_predictable(dataclasses.replace(model, messages=[held]))


def possible_action(model: Queue, via: str, action: str) -> str:
    """Replaces an action that the protocol lacks, or whose outcome is not defined."""
    if via.startswith("grpc"):
        is_held = via == "grpc" and can_hold(model)
        return "release" if action == "hold" and not is_held else action
    via = via.removesuffix("-consume")
    if action == "acknowledge" or (via, action) == ("amqp", "reject"):
        return action
    # SQS dead-letters only at the next receive.
    is_counted = via == "amqp" and model.settings["attempts_counted"] == "deliveries"
    is_known = is_counted or model.settings["attempts_max"] == "0"
    return "release" if is_known else "acknowledge"


@operation(
    "queues",
    9,
    lambda draw: {
        "queue": any_queue(draw),
        "via": draw.feature("grpc", *RECEIVERS),
        "actions": [draw.one(*ACTIONS, "hold") for _ in range(draw.one(1, 2, 3))],
    },
)
def receive(world: World, queue: str, via: str, actions: list[str]) -> None:
    """Receives one message for each action."""
    model = get_queue(world, queue)
    for index, action in enumerate(actions):
        if index:
            world.settle()
        allowed = model.deliverable()
        if via in PUSHED and not allowed:
            return
        with RECEIVERS[via](world, model.name) as delivery:
            if delivery is None:
                require(not allowed, "starved", f"{model.name} delivers nothing")
                return
            message = record_delivery(world, model, delivery, allowed)
            if (action := possible_action(model, via, action)) != "hold":
                delivery.settle(action)
                # AMQP's rejection follows RabbitMQ.
                is_discard = action == "reject" and via.startswith("amqp")
                model.settle(message, "discard" if is_discard else action)
                if not via.startswith("grpc"):
                    message.failures = None


def record_delivery(
    world: World, model: Queue, delivery: Delivery, allowed: list[Message]
) -> Message:
    """Checks that one of the `allowed` messages was delivered, and returns it."""
    message = leased_message(world, model, delivery)
    expected = [it.payload.id for it in allowed]
    detail = f"{model.name} delivers #{delivery.id}, expected one of {expected}"
    require(message in allowed, "delivery", detail)
    received = Payload(delivery.id, message.payload.key, delivery.body)
    equal("content", f"a message of {model.name}", received, message.payload)
    message.state, message.lease = "leased", delivery.native
    message.deliveries += 1
    return message


def leased_message(world: World, model: Queue, delivery: Delivery) -> Message:
    # Only gRPC delivers the queue's own id, which tells copies apart.
    stored = peek(world, model.name)
    leased = {it.message.message_id for it in stored if state_of(it) == "leased"}
    new = [it for it in model.messages if it.id in leased and it.state != "leased"]
    numbers = [it.payload.id for it in new]
    equal("delivery", f"the list of new leases in {model.name}", numbers, [delivery.id])
    return new[0]


@operation("queues", 2, lambda draw: {"queue": any_queue(draw), "action": draw.one(*ACTIONS)})
def settle_held(world: World, queue: str, action: str) -> None:
    model = get_queue(world, queue)
    for message in model.having("leased")[:1]:
        settle_grpc(world, message.lease, action)
        model.settle(message, action)


@operation("queues", 1, lambda draw: {"queue": any_queue(draw)})
def where_message(world: World, queue: str) -> None:
    model = get_queue(world, queue)
    for message in model.messages[:1] + model.messages[-1:] + model.kept[:1]:
        names = [message.id or ""] + [message.payload.uuid] * message.is_tracked
        for name in names:
            found = world.clients.native.where(name).messages
            place = model.name, message.id
            states = [it.state for it in found if (it.queue, it.id) == place]
            equal("where", f"{name} in {model.name}", states, [message.state])
