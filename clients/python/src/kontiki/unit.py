"""Units of work: writes that take effect together or not at all."""

import random
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Literal, TypeVar

from kontiki import messages
from kontiki._blocking import run
from kontiki._connection import BaseConnection
from kontiki._partitioner import partition_for_key
from kontiki.conditions import Expected, TagCondition
from kontiki.errors import InvalidError
from kontiki.events import Appended, NewEvent, decode_appended, encode_append
from kontiki.messages import Action, Data, Headers, Message, OutgoingMessage, RecordPosition
from kontiki.v1 import exchange_pb2, groups_pb2, log_pb2, queue_pb2
from kontiki.v1 import transactions_pb2 as pb

U = TypeVar("U", bound="_BaseUnit")

_ITEMS_PER_WRITE = 1000
_BATCH_BYTES = 256 << 10


@dataclass(frozen=True)
class Outcome:
    """The result of a committed unit of work.

    Attributes:
        duplicate: Whether an earlier unit or attempt committed the same idempotency key, or
            stored the same events.
        result: The result that is stored with the key; for a duplicate, the earlier unit's.
        records: The position of each produced record, in order.
        message_ids: The id of each sent message, in order.
        writes: The node's result for each write of the request.

    The last three are empty for a duplicate, and if the node could not report them all.
    """

    transaction_id: str
    duplicate: bool
    result: bytes
    records: tuple[RecordPosition, ...] = ()
    message_ids: tuple[str, ...] = ()
    writes: tuple[pb.UnitWriteResult, ...] = ()

    @property
    def appended(self) -> Appended | None:
        """The result of the append, if `writes` has one."""
        found = (decode_appended(w.appended) for w in self.writes if w.HasField("appended"))
        return next(found, None)


@dataclass(frozen=True)
class Prepared:
    """A unit that waits for `Client.decide`. If it is a `duplicate`, nothing was prepared."""

    transaction_id: str
    duplicate: bool
    result: bytes


class _BaseUnit(ABC):
    """Builds and sends the request of a unit of work."""

    def __init__(self, connection: BaseConnection, timeout: float = 10.0) -> None:
        self._connection = connection
        self._timeout = timeout
        self._unit = pb.Unit(timeout_ms=messages.to_ms(timeout))
        # The last write to each target and its bytes, so that further items can join it.
        self._open: dict[tuple[object, ...], tuple[int, int, int]] = {}
        # The index of the write, and the index within it, of each record and message.
        self._records: list[tuple[int, int]] = []
        self._sent: list[tuple[int, int]] = []
        self._settled: list[tuple[Message, Action]] = []
        self._partitions: dict[str, int] = {}
        self._has_events = False
        self._keyless = random.getrandbits(31)

    def __len__(self) -> int:
        """Returns the number of writes in the request."""
        return len(self._unit.writes)

    def add(self, write: pb.UnitWrite) -> int:
        """Adds a write of the gRPC API, and returns its index in `Outcome.writes`."""
        self._open.clear()  # Later items must not join a write that precedes this one.
        self._unit.writes.append(write)
        return len(self._unit.writes) - 1

    def produce(
        self: U,
        topic: str,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int = 0,
    ) -> U:
        """Appends a record to a topic. Its key selects the same partition as in a `Producer`."""
        record = messages.encode_record(value, key, headers, timestamp_ms)
        self._produce(topic, partition, record)
        return self

    def send(self: U, queue: str, message: Data | OutgoingMessage) -> U:
        """Sends a message to a queue. Its delay and time to live start at the commit."""
        encoded = messages.encode_message(message)
        empty = pb.UnitWrite(send=pb.UnitWrite.Send(queue=queue))
        slot = self._slot(("send", queue), empty, encoded.ByteSize())
        self._unit.writes[slot[0]].send.messages.append(encoded)
        self._sent.append(slot)
        return self

    def publish(
        self: U,
        exchange: str,
        routing_key: str,
        message: Data | OutgoingMessage,
        *,
        mandatory: bool = False,
    ) -> U:
        """Publishes a message to an exchange. An unroutable `mandatory` one fails the unit."""
        publication = exchange_pb2.Publication(
            routing_key=routing_key, mandatory=mandatory, message=messages.encode_message(message)
        )
        publish = pb.UnitWrite.Publish(exchange=exchange, messages=[publication])
        self.add(pb.UnitWrite(publish=publish))
        return self

    def append(
        self: U,
        events: NewEvent | Iterable[NewEvent],
        *,
        store: str = "",
        expect: Mapping[str, Expected] | None = None,
        unless: TagCondition | None = None,
    ) -> U:
        """Appends events, like `EventStore.append`. If they are stored, the unit is a duplicate.

        A unit can have one append, and cannot be prepared then.
        """
        self.add(pb.UnitWrite(append=encode_append(store, events, expect, unless)))
        self._has_events = True
        return self

    def acknowledge(self: U, message: Message) -> U:
        """Acknowledges a message. The unit fails with `LeaseEndedError` if its lease has ended."""
        action = queue_pb2.Settlement.Acknowledged()
        return self._settle(message, "acknowledge", queue_pb2.Settlement(acknowledge=action))

    def release(
        self: U, message: Message, *, delay: float | None = None, error: str | None = None
    ) -> U:
        """Releases a message for redelivery. With an `error`, the delivery counts as failed."""
        action = queue_pb2.Settlement.Released(
            delay_ms=None if delay is None else messages.to_ms(delay),
            failed=error is not None,
            error=messages.error_text(error or ""),
        )
        return self._settle(message, "release", queue_pb2.Settlement(release=action))

    def reject(self: U, message: Message, error: str = "") -> U:
        """Moves a message to the dead-letter queue, or keeps it if there is none."""
        action = queue_pb2.Settlement.Rejected(error=messages.error_text(error))
        return self._settle(message, "reject", queue_pb2.Settlement(reject=action))

    def commit_offset(
        self: U,
        group: str,
        topic: str,
        partition: int,
        offset: int,
        *,
        expected: int | None | Literal["any"],
        metadata: str = "",
    ) -> U:
        """Commits the offset of the next record to consume, for a group without members.

        The unit fails with `OffsetChangedError` unless the committed offset is `expected`; None
        means that there is none.
        """
        position = groups_pb2.GroupOffset(
            topic=topic, partition=partition, offset=offset, metadata=metadata
        )
        item = pb.UnitWrite.Offset(offset=position)
        if expected is None:
            item.expected_none = True
        elif expected != "any":
            item.expected_offset = expected
        empty = pb.UnitWrite(offsets=pb.UnitWrite.Offsets(group=group))
        index, _ = self._slot(("offsets", group), empty, 0)
        self._unit.writes[index].offsets.offsets.append(item)
        return self

    def key(
        self: U, name: str, *, fingerprint: bytes = b"", result: Data = b"", retention: float = 0
    ) -> U:
        """Sets the idempotency key: a later unit with the same key writes nothing.

        That unit is a duplicate, or raises `ConflictError` if it has other destinations, or
        another user and no fingerprint.

        Args:
            fingerprint: A digest of the request. A repeat with another one is a `ConflictError`.
            result: A value to return to repeats, at most 4,096 bytes.
            retention: Seconds for which the key is kept; 0 means the node's default, 24 hours.
        """
        key = pb.IdempotencyKey(
            name=name,
            fingerprint=fingerprint,
            result=messages.to_bytes(result),
            retention_ms=messages.to_ms(retention),
        )
        self._unit.key.CopyFrom(key)
        return self

    async def _commit(self) -> Outcome:
        response = await self._connection.call_async(
            "Transactions/Commit",
            pb.CommitUnitRequest(unit=self._unit),
            pb.CommitUnitResponse,
            idempotent=self._unit.HasField("key") or self._has_events,
            wait=self._timeout,
        )
        if response.HasField("duplicate"):
            for message, _ in self._settled:
                message._is_in_duplicate = True  # type: ignore[misc]  # An inherited slot.
            return Outcome(response.transaction_id, True, response.duplicate)
        self._mark_settled()
        results = tuple(response.results)
        records: tuple[RecordPosition, ...] = ()
        ids: tuple[str, ...] = ()
        if results and all(results[i].WhichOneof("result") for i, _ in self._records + self._sent):
            records = tuple(self._position(results, *slot) for slot in self._records)
            ids = tuple(results[i].sent.results[at].message_id for i, at in self._sent)
        return Outcome(response.transaction_id, False, self._unit.key.result, records, ids, results)

    async def _prepare(self) -> Prepared:
        if not self._unit.HasField("key"):
            raise InvalidError("a prepared unit needs an idempotency key: set one")
        response = await self._connection.call_async(
            "Transactions/Prepare",
            pb.PrepareUnitRequest(unit=self._unit),
            pb.PrepareUnitResponse,
            idempotent=False,
            wait=self._timeout,
        )
        if response.HasField("duplicate"):
            return Prepared(response.transaction_id, True, response.duplicate)
        self._mark_settled()
        return Prepared(response.transaction_id, False, self._unit.key.result)

    @abstractmethod
    def _produce(self, topic: str, partition: int | None, record: log_pb2.Record) -> None: ...

    async def _add_record(self, topic: str, partition: int | None, record: log_pb2.Record) -> None:
        if partition is None:
            # One count for each topic, so that equal keys share a partition even if it grows.
            if topic not in self._partitions:
                self._partitions[topic] = await self._connection.partition_count_async(topic)
            count, has_key = self._partitions[topic], record.HasField("key")
            partition = partition_for_key(record.key, count) if has_key else self._keyless % count
        empty = pb.UnitWrite(produce=log_pb2.PartitionRecords(topic=topic, partition=partition))
        slot = self._slot(("produce", topic, partition), empty, record.ByteSize())
        self._unit.writes[slot[0]].produce.records.records.append(record)
        self._records.append(slot)

    def _slot(self, target: tuple[object, ...], empty: pb.UnitWrite, size: int) -> tuple[int, int]:
        """Returns the write that takes the next item for `target`, and the item's index in it."""
        index, items, used = self._open.get(target, (-1, 0, 0))
        if index < 0 or items == _ITEMS_PER_WRITE or used + size > _BATCH_BYTES:
            index, items, used = len(self._unit.writes), 0, 0
            self._unit.writes.append(empty)
        self._open[target] = (index, items + 1, used + size)
        return index, items

    def _settle(self: U, message: Message, action: Action, settlement: queue_pb2.Settlement) -> U:
        settlement.receipt = message.receipt
        empty = pb.UnitWrite(settle=pb.UnitWrite.Settle(queue=message.queue))
        index, _ = self._slot(("settle", message.queue), empty, 0)
        self._unit.writes[index].settle.settlements.append(settlement)
        self._settled.append((message, action))
        return self

    def _mark_settled(self) -> None:
        for message, action in self._settled:
            message.settled = action

    def _position(
        self, results: tuple[pb.UnitWriteResult, ...], index: int, at: int
    ) -> RecordPosition:
        write = self._unit.writes[index].produce
        return RecordPosition(write.topic, write.partition, results[index].base_offset + at)


class Unit(_BaseUnit):
    """A builder of a unit of work, from `Client.unit`. Use it from one thread at a time."""

    def commit(self) -> Outcome:
        """Commits the unit, and returns when all its writes are visible.

        An attempt with an unknown outcome is retried only if the unit has a key or events. After
        an error without `outcome_unknown`, no write is or will be visible.
        """
        return run(self._commit())

    def prepare(self) -> Prepared:
        """Stores the unit without making it visible: the first phase of a two-phase commit.

        The unit must have a key, and never expires. An unknown outcome is not retried: find the
        attempt with `Client.describe_key` or `Client.list_transactions`.
        """
        return run(self._prepare())

    def _produce(self, topic: str, partition: int | None, record: log_pb2.Record) -> None:
        run(self._add_record(topic, partition, record))


class AsyncUnit(_BaseUnit):
    """`Unit` for asyncio. Only `commit` and `prepare` are awaited.

    Choosing a partition may need a call, so produced records become the last writes of the request.
    """

    def __init__(self, connection: BaseConnection, timeout: float = 10.0) -> None:
        super().__init__(connection, timeout)
        self._produced: deque[tuple[str, int | None, log_pb2.Record]] = deque()

    def __len__(self) -> int:
        """Returns the number of writes. Until the unit is sent, each record counts as one."""
        return super().__len__() + len(self._produced)

    async def commit(self) -> Outcome:
        """See `Unit.commit`. If it is cancelled, all writes or none take effect."""
        await self._add_records()
        return await self._commit()

    async def prepare(self) -> Prepared:
        """See `Unit.prepare`."""
        await self._add_records()
        return await self._prepare()

    def _produce(self, topic: str, partition: int | None, record: log_pb2.Record) -> None:
        self._produced.append((topic, partition, record))

    async def _add_records(self) -> None:
        while self._produced:
            await self._add_record(*self._produced[0])
            self._produced.popleft()
