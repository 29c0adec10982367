"""Creates, describes and deletes topics and queues, and redrives messages."""

from collections.abc import Mapping
from dataclasses import dataclass

from google.protobuf.message import Message as Request

from kontiki import _codes
from kontiki._blocking import blocking
from kontiki._connection import BaseConnection, R, logger
from kontiki.errors import ConflictError, NotFoundError
from kontiki.v1 import queue_pb2, topics_pb2

Settings = Mapping[str, str | int | float | bool]

# The interval doubles, so that a small redrive returns soon.
_REDRIVE_POLL_SECONDS_MIN = 0.005
_REDRIVE_POLL_SECONDS_MAX = 0.1


@dataclass(frozen=True)
class PartitionInfo:
    """The offsets of a partition. They are None if its leader did not respond."""

    partition: int
    start_offset: int | None
    end_offset: int | None


@dataclass(frozen=True)
class TopicInfo:
    """A topic's settings and partitions. A topic that is created again gets a new `id`."""

    name: str
    id: int
    settings: dict[str, str]
    partitions: tuple[PartitionInfo, ...]


@dataclass(frozen=True)
class QueueInfo:
    """A queue's settings, and its numbers of messages and consumers.

    Attributes:
        held: Expired messages that a grace period keeps after a restore. They are not delivered,
            and are in no other count.
        kept: Dead letters that have no target. They are in no other count, and can be redriven.
    """

    name: str
    id: int
    settings: dict[str, str]
    available: int
    leased: int
    scheduled: int
    consumers: int
    held: int = 0
    kept: int = 0


@dataclass(frozen=True)
class Redriven:
    """The counts of a completed redrive.

    Attributes:
        stranded: In a dry run, the selected messages that cannot be moved, such as leased ones.
        filter_errors: Messages that stayed because the filter failed on them.
    """

    examined: int
    moved: int
    stranded: int
    filter_errors: int


class AsyncAdminCalls:
    """`AdminCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int = 1,
        settings: Settings | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Creates a topic. `exist_ok` accepts an existing one with as many partitions."""
        request = topics_pb2.CreateTopicRequest(
            topic=name, partitions=partitions, settings=_encode(settings), if_not_exists=exist_ok
        )
        await self._connection.call_async(
            "Topics/CreateTopic", request, topics_pb2.CreateTopicResponse, idempotent=exist_ok
        )
        self._connection.forget_topic(name)

    async def describe_topic(self, name: str) -> TopicInfo:
        """Returns a topic's settings and offsets."""
        request = topics_pb2.DescribeTopicRequest(topic=name)
        topic = await self._connection.call_async(
            "Topics/DescribeTopic", request, topics_pb2.DescribeTopicResponse, idempotent=True
        )
        partitions = tuple(
            PartitionInfo(p.info.partition, p.log_start_offset, p.high_watermark)
            if p.known
            else PartitionInfo(p.info.partition, None, None)
            for p in topic.partitions
        )
        return TopicInfo(topic.topic, topic.topic_id, dict(topic.settings), partitions)

    async def delete_topic(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes a topic and its records."""
        request = topics_pb2.DeleteTopicRequest(topic=name)
        await self._delete(
            "Topics/DeleteTopic", request, topics_pb2.DeleteTopicResponse, missing_ok
        )
        self._connection.forget_topic(name)

    async def create_queue(
        self, name: str, *, settings: Settings | None = None, exist_ok: bool = False
    ) -> None:
        """Creates a queue. `exist_ok` accepts an existing one with the same settings."""
        request = queue_pb2.CreateQueueRequest(
            queue=name, settings=_encode(settings), if_not_exists=exist_ok
        )
        await self._connection.call_async(
            "Queue/CreateQueue", request, queue_pb2.CreateQueueResponse, idempotent=exist_ok
        )

    async def describe_queue(self, name: str) -> QueueInfo:
        """Returns a queue's settings and counts."""
        request = queue_pb2.DescribeQueueRequest(queue=name)
        q = await self._connection.call_async(
            "Queue/DescribeQueue", request, queue_pb2.DescribeQueueResponse, idempotent=True
        )
        counts = (q.available, q.leased, q.scheduled, q.consumers, q.held, q.kept)
        return QueueInfo(q.queue, q.queue_id, dict(q.settings), *counts)

    async def delete_queue(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes a queue and its messages."""
        request = queue_pb2.DeleteQueueRequest(queue=name)
        await self._delete("Queue/DeleteQueue", request, queue_pb2.DeleteQueueResponse, missing_ok)

    async def redrive(
        self,
        queue: str,
        *,
        to: str = "",
        cel: str = "",
        max_messages: int = 0,
        rate: int = 0,
        dry_run: bool = False,
    ) -> Redriven:
        """Moves dead letters back to the queues in which they failed, and waits for the end.

        The cluster does the work, and continues if the call is interrupted.

        Args:
            to: Move them to this queue instead.
            cel: A CEL expression that selects messages.
            max_messages: 0 means all that are in the queue now.
            rate: Messages per second; 0 means no limit.
            dry_run: Only count the messages.

        Raises:
            ConflictError: The queue already has a redrive, or this one has failed or was canceled.
                It fails if a selected message cannot be moved, after moving the others.
        """
        start = queue_pb2.RedriveRequest(
            queue=queue,
            target=to,
            filter=cel,
            max_messages=max_messages,
            messages_per_second=rate,
            dry_run=dry_run,
        )
        started = await self._connection.call_async(
            "Queue/StartRedrive", start, queue_pb2.StartRedriveResponse, idempotent=False
        )
        return await self._await_redrive(queue, started.redrive)

    async def _await_redrive(self, queue: str, number: int) -> Redriven:
        request, reason = queue_pb2.DescribeRedriveRequest(queue=queue, redrive=number), ""
        interval = _REDRIVE_POLL_SECONDS_MIN
        while True:
            response = await self._connection.call_async(
                "Queue/DescribeRedrive", request, queue_pb2.DescribeRedriveResponse, idempotent=True
            )
            task, it = response.redrive, response.redrive.progress
            if task.status == queue_pb2.REDRIVE_STATUS_COMPLETED:
                return Redriven(it.examined, it.moved, it.stranded, it.filter_errors)
            if task.status in (queue_pb2.REDRIVE_STATUS_FAILED, queue_pb2.REDRIVE_STATUS_CANCELLED):
                raise ConflictError(
                    f"redrive {number} of {queue!r} has stopped after {it.moved} messages: "
                    f"{task.failure or 'it was canceled'}",
                    _codes.REDRIVE_ENDED,
                )
            if task.failure and not reason:
                reason = task.failure
                logger.warning("redrive %d of %r is waiting: %s", number, queue, reason)
            await self._connection.runtime.sleep(interval)
            interval = min(2 * interval, _REDRIVE_POLL_SECONDS_MAX)

    async def _delete(
        self, method: str, request: Request, response: type[R], missing_ok: bool
    ) -> None:
        try:
            await self._connection.call_async(method, request, response, idempotent=missing_ok)
        except NotFoundError:
            if not missing_ok:
                raise


class AdminCalls:
    """The part of `Client` that manages topics and queues."""

    create_topic = blocking(AsyncAdminCalls.create_topic)
    describe_topic = blocking(AsyncAdminCalls.describe_topic)
    delete_topic = blocking(AsyncAdminCalls.delete_topic)
    create_queue = blocking(AsyncAdminCalls.create_queue)
    describe_queue = blocking(AsyncAdminCalls.describe_queue)
    delete_queue = blocking(AsyncAdminCalls.delete_queue)
    redrive = blocking(AsyncAdminCalls.redrive)


def _encode(settings: Settings | None) -> dict[str, str]:
    items = (settings or {}).items()
    return {name: str(v).lower() if isinstance(v, bool) else str(v) for name, v in items}
