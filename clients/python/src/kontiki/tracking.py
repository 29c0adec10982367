"""Reports what happened to a message, and how a queue's messages were processed."""

from dataclasses import dataclass
from datetime import datetime

from kontiki._blocking import blocking
from kontiki._connection import BaseConnection
from kontiki.events import from_epoch_ms
from kontiki.messages import RecordPosition
from kontiki.v1 import tracking_pb2 as pb

_STATES = {n: name.removeprefix("MESSAGE_STATE_").lower() for name, n in pb.MessageState.items()}
_KINDS = {n: name.removeprefix("STEP_KIND_").lower() for name, n in pb.StepKind.items()}


@dataclass(frozen=True)
class MessageStep:
    """One thing that happened to a message. Texts that do not apply to its kind are empty.

    Attributes:
        kind: "stored", "delivered", "released", "failed", "lease_expired", "rejected",
            "acknowledged", "dead_lettered", "redriven", "dropped" or "purged".
        time: In UTC; None if it is unknown.
        consumer: The recipient of a delivery.
        reason: The consumer's error class, or the cause of dead-lettering or dropping the message.
        error: The consumer's error text.
        other_queue: The queue that the message came from or went to.
    """

    kind: str
    time: datetime | None
    consumer: str
    reason: str
    error: str
    other_queue: str


@dataclass(frozen=True)
class TrackedMessage:
    """A message in one queue. A message that moves to another queue gets a new `id` there.

    Attributes:
        state: "available", "scheduled", "leased", "moving", "kept" or "removed".
        tracked: Whether `steps` is a recorded history. Otherwise it has only what the state shows.
        steps: Oldest first.
        steps_omitted: Number of steps that are left out of a long history.
    """

    queue: str
    id: str
    state: str
    tracked: bool
    steps: tuple[MessageStep, ...]
    steps_omitted: int


@dataclass(frozen=True)
class RecordReader:
    """A "group" or "subscription". It has passed the records before `next_offset`."""

    kind: str
    name: str
    next_offset: int


@dataclass(frozen=True)
class TrackedRecord:
    """A record of a topic, or an event.

    Attributes:
        stored: False if retention, compaction or a deletion has removed it.
        stream: The event's stream; empty for other records.
        readers: Those that have a position in its partition.
    """

    topic: str
    partition: int
    offset: int
    stored: bool
    timestamp_ms: int
    stream: str
    readers: tuple[RecordReader, ...]


@dataclass(frozen=True)
class TrackingReport:
    """The result of `Client.where`.

    Attributes:
        messages: The message in each queue that it has been in, oldest first.
        records: The records and events with the id.
        warnings: Reasons why the result may be incomplete.
    """

    messages: tuple[TrackedMessage, ...]
    records: tuple[TrackedRecord, ...]
    warnings: tuple[str, ...]


@dataclass(frozen=True)
class ProcessingInfo:
    """The totals of a queue since it was created.

    Attributes:
        sent: Messages stored, excluding duplicates.
        processed: Messages acknowledged.
        failed: Deliveries that were rejected or released as failed, or whose lease expired.
        success_rate: `processed` divided by `sent`; 0 if nothing was sent.
        average_processing_time: Mean seconds from the last delivery to the acknowledgement.
    """

    sent: int
    processed: int
    failed: int
    success_rate: float
    average_processing_time: float


class AsyncTrackingCalls:
    """`TrackingCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def where(
        self, id: str | RecordPosition, *, topic: str = "", stream: str = ""
    ) -> TrackingReport:
        """Finds a message, record or event, and follows it to other queues. It may find nothing.

        Args:
            id: The result of a send, or STORE@POSITION of an event. In queues with the setting
                `track_ms`, also the header "message-id", a deduplication id, or the id that
                another protocol uses.
            topic: A topic or event store whose newest records are also searched, by their header
                "message-id" or their event id.
            stream: A stream of the store `topic`, in which an event's id is found at any age.
        """
        if isinstance(id, RecordPosition):
            id = f"{id.topic}/{id.partition}/{id.offset}"
        request = pb.FindMessageRequest(id=id, topic=topic, stream=stream)
        found = await self._connection.call_async(
            "Tracking/FindMessage", request, pb.FindMessageResponse, idempotent=True
        )
        messages, records = map(_decode_message, found.messages), map(_decode_record, found.records)
        return TrackingReport(tuple(messages), tuple(records), tuple(found.warnings))

    async def describe_processing(self, queue: str) -> ProcessingInfo:
        """Returns how many of a queue's messages were sent, processed and failed, and how fast."""
        request = pb.DescribeProcessingRequest(queue=queue)
        p = await self._connection.call_async(
            "Tracking/DescribeProcessing", request, pb.DescribeProcessingResponse, idempotent=True
        )
        return ProcessingInfo(
            p.sent, p.processed, p.failed, p.success_rate, p.average_processing_ms / 1000
        )


class TrackingCalls:
    """The part of `Client` that reports on messages."""

    where = blocking(AsyncTrackingCalls.where)
    describe_processing = blocking(AsyncTrackingCalls.describe_processing)


def _decode_step(step: pb.MessageStep) -> MessageStep:
    kind = _KINDS.get(step.kind, "unspecified")
    time = from_epoch_ms(step.time_ms) if step.time_ms else None
    return MessageStep(kind, time, step.consumer, step.reason, step.error, step.other_queue)


def _decode_message(m: pb.TrackedMessage) -> TrackedMessage:
    state, steps = _STATES.get(m.state, "unspecified"), tuple(map(_decode_step, m.steps))
    return TrackedMessage(m.queue, m.message_id, state, m.tracked, steps, m.steps_omitted)


def _decode_record(r: pb.TrackedRecord) -> TrackedRecord:
    readers = tuple(RecordReader(one.kind, one.name, one.next_offset) for one in r.readers)
    return TrackedRecord(
        r.topic, r.partition, r.offset, r.stored, r.timestamp_ms, r.stream, readers
    )
