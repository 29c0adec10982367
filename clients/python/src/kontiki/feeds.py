"""Feeds: durable subscriptions that the cluster copies to a queue, exactly once."""

from dataclasses import dataclass
from typing import Literal

from kontiki._blocking import blocking
from kontiki._connection import BaseConnection
from kontiki.errors import InvalidError, NotFoundError
from kontiki.events import EventFilter, encode_filter
from kontiki.v1 import feeds_pb2 as pb
from kontiki.v1 import pubsub_pb2


@dataclass(frozen=True)
class FeedPartition:
    """The progress of a feed in a partition. An `error` says why copying is paused."""

    topic: str
    partition: int
    offset: int
    end_offset: int
    error: str


@dataclass(frozen=True)
class FeedInfo:
    """A feed's definition and progress."""

    pattern: str
    queue: str
    partitions: tuple[FeedPartition, ...]


class AsyncFeedCalls:
    """`FeedCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def create_feed(
        self,
        name: str,
        pattern: str,
        queue: str,
        *,
        start: Literal["earliest", "latest"] | int = "earliest",
        events: EventFilter | None = None,
        cel: str | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Copies the records of the topics and event stores that match `pattern` to a queue.

        An event's message has its stream as the key, its data as the body, and the other fields
        in `kontiki.event.*` headers. In a FIFO queue, each stream stays in order.

        Args:
            start: The offset to start at. That of an event is its position minus one.
            events: Selects the events of stores.
            cel: A CEL expression that selects records.
            exist_ok: Accept an existing feed with the same definition.
        """
        subscription = pubsub_pb2.CreateSubscriptionRequest(
            subscription=name, pattern=pattern, if_not_exists=exist_ok
        )
        if cel is not None:
            subscription.filter.cel = cel
        if start in ("earliest", "latest"):
            setattr(getattr(subscription, "from"), str(start), True)
        elif not isinstance(start, int) or start < 0:
            raise InvalidError(f"start is {start!r}, expected 'earliest', 'latest' or an offset")
        request = pb.CreateFeedRequest(
            subscription=subscription,
            queue=queue,
            start_offset=start if isinstance(start, int) else None,
            events=encode_filter(events),
        )
        await self._connection.call_async(
            "Feeds/CreateFeed", request, pb.CreateFeedResponse, idempotent=exist_ok
        )

    async def describe_feed(self, name: str) -> FeedInfo:
        """Returns a feed's definition and progress."""
        request = pb.DescribeFeedRequest(subscription=name)
        feed = await self._connection.call_async(
            "Feeds/DescribeFeed", request, pb.DescribeFeedResponse, idempotent=True
        )
        partitions = tuple(
            FeedPartition(p.topic, p.partition, p.offset, p.end_offset, p.error)
            for p in feed.partitions
        )
        return FeedInfo(feed.pattern, feed.queue, partitions)

    async def skip_feed_record(self, name: str, topic: str, partition: int, offset: int) -> None:
        """Omits the invalid or oversized record at which a feed is paused. It stays in its topic.

        `describe_feed` has the arguments, in the partition whose `error` names the record.

        Raises:
            ConflictError: The feed is not paused at exactly this record.
        """
        request = pb.SkipFeedRecordRequest(
            subscription=name, topic=topic, partition=partition, offset=offset
        )
        # A retry after a lost response would report a conflict although the record is skipped.
        await self._connection.call_async(
            "Feeds/SkipFeedRecord", request, pb.SkipFeedRecordResponse, idempotent=False
        )

    async def set_feed_owner(self, name: str, user: str) -> None:
        """Makes a feed copy with the permissions of another stored user, from where it is.

        Requires the role `administrator`.
        """
        request = pb.SetFeedOwnerRequest(subscription=name, user=user)
        await self._connection.call_async(
            "Feeds/SetFeedOwner", request, pb.SetFeedOwnerResponse, idempotent=True
        )

    async def delete_feed(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes a feed. Its queue and the messages in it remain."""
        try:
            await self._connection.call_async(
                "PubSub/DeleteSubscription",
                pubsub_pb2.DeleteSubscriptionRequest(subscription=name),
                pubsub_pb2.DeleteSubscriptionResponse,
                idempotent=missing_ok,
            )
        except NotFoundError:
            if not missing_ok:
                raise


class FeedCalls:
    """The part of `Client` that manages feeds."""

    create_feed = blocking(AsyncFeedCalls.create_feed)
    describe_feed = blocking(AsyncFeedCalls.describe_feed)
    skip_feed_record = blocking(AsyncFeedCalls.skip_feed_record)
    set_feed_owner = blocking(AsyncFeedCalls.set_feed_owner)
    delete_feed = blocking(AsyncFeedCalls.delete_feed)
