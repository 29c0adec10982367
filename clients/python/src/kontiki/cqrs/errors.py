"""The exceptions of `kontiki.cqrs`."""

from kontiki.errors import KontikiError, RequestFailedError
from kontiki.events import Event


class RejectedError(RequestFailedError):
    """Raised by a handler to refuse a command or query, and then by the bus with the same text."""


class UnknownTypeError(RejectedError):
    """The worker does not know the type of a command or query. A newer one may accept a repeat."""


class IncompleteHistoryError(KontikiError):
    """An aggregate cannot be loaded, because events that no usable snapshot covers are gone."""


class UndecodableEventError(KontikiError):
    """A stored event of an aggregate cannot be decoded. A newer program may be able to load it."""


class EventRemovedError(KontikiError):
    """A projector has missed an event. The default `Projector.project_removed` raises this."""


class EventFailedError(KontikiError):
    """A projector has stopped at the event at `position`. All earlier events are committed."""

    def __init__(self, event: Event, reason: str) -> None:
        super().__init__(
            f"projection failed at position {event.position}, in stream {event.stream!r}: "
            f"{reason}; fix it and restart the projector, or set a dead-letter queue"
        )
        self.position = event.position
        self.stream = event.stream
        self.reason = reason


class InconsistentModelError(KontikiError):
    """A read model does not match its checkpoint, so projecting would corrupt it."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(
            f"read model {name!r} {problem}: delete its topic and group, or use a new name"
        )
