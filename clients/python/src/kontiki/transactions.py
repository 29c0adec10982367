"""Decides and inspects units of work, and reads the offsets that they commit."""

from collections.abc import Iterable
from dataclasses import dataclass

from kontiki import _codes
from kontiki._blocking import blocking
from kontiki._connection import BaseConnection
from kontiki.errors import UnavailableError
from kontiki.unit import AsyncUnit, Unit
from kontiki.v1 import groups_pb2
from kontiki.v1 import transactions_pb2 as pb

_PARTITIONS_PER_CALL = 1024


@dataclass(frozen=True)
class KeyInfo:
    """An idempotency key. Unless it is `committed`, its unit may still be aborted."""

    transaction_id: str
    committed: bool
    result: bytes
    expires_ms: int


@dataclass(frozen=True)
class TransactionInfo:
    """An unfinished transaction. `state` is "open", "prepared", "committing" or "aborting"."""

    transaction_id: str
    name: str
    state: str
    started_ms: int


class AsyncTransactionCalls:
    """`TransactionCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    def unit(self, *, timeout: float = 10.0) -> AsyncUnit:
        """Returns an empty unit of work. An attempt is aborted after `timeout` seconds."""
        return AsyncUnit(self._connection, timeout)

    async def decide(self, transaction_id: str, *, commit: bool) -> None:
        """Commits a prepared unit, or aborts an undecided one. Repeating a decision succeeds."""
        decision = pb.TRANSACTION_DECISION_COMMIT if commit else pb.TRANSACTION_DECISION_ABORT
        request = pb.DecideTransactionRequest(transaction_id=transaction_id, decision=decision)
        await self._connection.call_async(
            "Transactions/Decide", request, pb.DecideTransactionResponse, idempotent=True
        )

    async def describe_key(self, key: str) -> KeyInfo | None:
        """Describes an idempotency key. Returns None if no unit holds it."""
        request = pb.DescribeTransactionRequest(key=key)
        response = await self._connection.call_async(
            "Transactions/Describe", request, pb.DescribeTransactionResponse, idempotent=True
        )
        if not response.HasField("key"):
            return None
        found = response.key
        return KeyInfo(found.transaction_id, found.committed, found.result, found.expires_ms)

    async def list_transactions(self, prefix: str = "") -> list[TransactionInfo]:
        """Returns the unfinished transactions whose key starts with `prefix`."""
        request = pb.ListTransactionsRequest(prefix=prefix)
        found: list[TransactionInfo] = []
        while True:
            page = await self._connection.call_async(
                "Transactions/List", request, pb.ListTransactionsResponse, idempotent=True
            )
            for one in page.transactions:
                state = pb.TransactionState.Name(one.state).removeprefix("TRANSACTION_STATE_")
                found.append(
                    TransactionInfo(one.transaction_id, one.name, state.lower(), one.started_ms)
                )
            if not (page.more and page.transactions):
                return found
            request.after = found[-1].transaction_id

    async def committed_offsets(
        self, group: str, topic: str, partitions: Iterable[int] | None = None
    ) -> dict[int, int | None]:
        """Returns a group's offset in each partition, once no unfinished unit can change it."""
        found = await self._stable_offsets(group, topic, partitions)
        return {number: offset for number, (offset, _) in found.items()}

    async def _stable_offsets(
        self, group: str, topic: str, partitions: Iterable[int] | None
    ) -> dict[int, tuple[int | None, str]]:
        """Like `committed_offsets`, with the metadata of each offset."""
        if partitions is None:
            partitions = range(await self._connection.partition_count_async(topic))
        numbers = list(partitions)

        def check(response: pb.FetchStableOffsetsResponse) -> None:
            if any(position.pending for position in response.positions):
                raise UnavailableError(
                    f"an unfinished transaction holds an offset of {group!r}",
                    _codes.TRANSACTION_CONTENDED,
                )

        offsets: dict[int, tuple[int | None, str]] = {}
        for start in range(0, len(numbers), _PARTITIONS_PER_CALL):
            page = numbers[start : start + _PARTITIONS_PER_CALL]
            wanted = [groups_pb2.TopicPartition(topic=topic, partition=number) for number in page]
            response = await self._connection.call_async(
                "Transactions/FetchOffsets",
                pb.FetchStableOffsetsRequest(group=group, partitions=wanted),
                pb.FetchStableOffsetsResponse,
                idempotent=True,
                check=check,
            )
            found = zip(page, response.positions, response.metadata, strict=True)
            for number, position, text in found:
                offset = position.offset if position.HasField("offset") else None
                offsets[number] = offset, text
        return offsets


class TransactionCalls:
    """The part of `Client` that handles units of work."""

    _connection: BaseConnection

    def unit(self, *, timeout: float = 10.0) -> Unit:
        """Returns an empty unit of work. An attempt is aborted after `timeout` seconds."""
        return Unit(self._connection, timeout)

    decide = blocking(AsyncTransactionCalls.decide)
    describe_key = blocking(AsyncTransactionCalls.describe_key)
    list_transactions = blocking(AsyncTransactionCalls.list_transactions)
    committed_offsets = blocking(AsyncTransactionCalls.committed_offsets)
    _stable_offsets = blocking(AsyncTransactionCalls._stable_offsets)
