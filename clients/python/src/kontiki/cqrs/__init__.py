"""Event sourcing and CQRS: aggregates, read models, commands, queries and sagas.

Events, commands and queries are dataclasses. Each is stored or sent as the name of its class and
the JSON of its fields, in the same format as in the Rust crate `kontiki-cqrs`.
"""

from kontiki.cqrs.aggregate import Aggregate, Repository
from kontiki.cqrs.bus import CommandBus, Query, QueryBus, Receipt
from kontiki.cqrs.errors import (
    EventFailedError,
    EventRemovedError,
    IncompleteHistoryError,
    InconsistentModelError,
    RejectedError,
    UndecodableEventError,
    UnknownTypeError,
)
from kontiki.cqrs.handlers import CommandHandlers, QueryHandlers
from kontiki.cqrs.projector import Projector
from kontiki.cqrs.read_model import ReadModel
from kontiki.cqrs.saga import CommandReply, Saga, SagaRunner, Timeout
from kontiki.cqrs.view import View

__all__ = [
    "Aggregate",
    "CommandBus",
    "CommandHandlers",
    "CommandReply",
    "EventFailedError",
    "EventRemovedError",
    "IncompleteHistoryError",
    "InconsistentModelError",
    "Projector",
    "Query",
    "QueryBus",
    "QueryHandlers",
    "ReadModel",
    "Receipt",
    "RejectedError",
    "Repository",
    "Saga",
    "SagaRunner",
    "Timeout",
    "UndecodableEventError",
    "UnknownTypeError",
    "View",
]
