"""Client for Kontiki, a replicated log, queue and event store. Start with `Client`."""

from kontiki.admin import PartitionInfo, QueueInfo, TopicInfo
from kontiki.client import Client
from kontiki.consumer import Consumer
from kontiki.errors import (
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
    RequestFailedError,
    ThrottledError,
    UnauthenticatedError,
    UnavailableError,
    UnknownOutcomeError,
)
from kontiki.messages import Message, OutgoingMessage, Record, RecordPosition, Reply
from kontiki.producer import Producer
from kontiki.security import Security
from kontiki.transactions import KeyInfo, TransactionInfo
from kontiki.unit import Outcome, Prepared, Unit
from kontiki.worker import Reject, Retry, Worker

__all__ = [
    "Client",
    "ClosedError",
    "ConflictError",
    "Consumer",
    "DeniedError",
    "ExistsError",
    "FencedError",
    "InternalError",
    "InvalidError",
    "KeyInfo",
    "KontikiError",
    "LeaseEndedError",
    "Message",
    "NotFoundError",
    "OffsetChangedError",
    "OffsetOutOfRangeError",
    "Outcome",
    "OutgoingMessage",
    "PartitionInfo",
    "Prepared",
    "Producer",
    "QueueInfo",
    "Record",
    "RecordPosition",
    "Reject",
    "Reply",
    "RequestFailedError",
    "Retry",
    "Security",
    "ThrottledError",
    "TopicInfo",
    "TransactionInfo",
    "UnauthenticatedError",
    "UnavailableError",
    "Unit",
    "UnknownOutcomeError",
    "Worker",
]
