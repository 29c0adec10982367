"""Client for Kontiki, a replicated log, queue and event store. Start with `Client`."""

from kontiki.admin import PartitionInfo, QueueInfo, TopicInfo
from kontiki.client import Client
from kontiki.conditions import Conflict, Count, Expected, Revision, StreamInfo, TagCondition, Tagged
from kontiki.consumer import Consumer
from kontiki.errors import (
    AppendConflictError,
    ClosedError,
    ConflictError,
    DeniedError,
    ExistsError,
    FencedError,
    InternalError,
    InvalidError,
    KontikiError,
    LeaseEndedError,
    NotFoundError,
    OffsetChangedError,
    OffsetOutOfRangeError,
    ProjectorBehindError,
    RequestFailedError,
    StreamTombstonedError,
    ThrottledError,
    UnauthenticatedError,
    UnavailableError,
    UnknownOutcomeError,
)
from kontiki.event_store import EventPage, EventReader, EventStore, EventSubscription
from kontiki.events import Appended, Event, EventFilter, NewEvent
from kontiki.feeds import FeedInfo, FeedPartition
from kontiki.lookups import After, Lookups
from kontiki.messages import Message, OutgoingMessage, Record, RecordPosition, Reply
from kontiki.producer import Producer
from kontiki.security import Security
from kontiki.transactions import KeyInfo, TransactionInfo
from kontiki.unit import Outcome, Prepared, Unit
from kontiki.worker import Reject, Retry, Worker

__all__ = [
    "After",
    "AppendConflictError",
    "Appended",
    "Client",
    "ClosedError",
    "Conflict",
    "ConflictError",
    "Consumer",
    "Count",
    "DeniedError",
    "Event",
    "EventFilter",
    "EventPage",
    "EventReader",
    "EventStore",
    "EventSubscription",
    "ExistsError",
    "Expected",
    "FeedInfo",
    "FeedPartition",
    "FencedError",
    "InternalError",
    "InvalidError",
    "KeyInfo",
    "KontikiError",
    "LeaseEndedError",
    "Lookups",
    "Message",
    "NewEvent",
    "NotFoundError",
    "OffsetChangedError",
    "OffsetOutOfRangeError",
    "Outcome",
    "OutgoingMessage",
    "PartitionInfo",
    "Prepared",
    "Producer",
    "ProjectorBehindError",
    "QueueInfo",
    "Record",
    "RecordPosition",
    "Reject",
    "Reply",
    "RequestFailedError",
    "Retry",
    "Revision",
    "Security",
    "StreamInfo",
    "StreamTombstonedError",
    "TagCondition",
    "Tagged",
    "ThrottledError",
    "TopicInfo",
    "TransactionInfo",
    "UnauthenticatedError",
    "UnavailableError",
    "Unit",
    "UnknownOutcomeError",
    "Worker",
]
