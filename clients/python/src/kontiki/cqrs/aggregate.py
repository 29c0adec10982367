"""Aggregates, and the repository that loads and saves them with optimistic concurrency."""

import dataclasses
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, Generic, TypeVar

from kontiki._connection import logger
from kontiki.client import Client
from kontiki.conditions import Count, StreamInfo
from kontiki.conversion import Conversion
from kontiki.cqrs import _json, _wire
from kontiki.cqrs.errors import UndecodableEventError
from kontiki.errors import AppendConflictError, InvalidError, KontikiError
from kontiki.events import EventFilter, NewEvent
from kontiki.messages import Data
from kontiki.unit import Outcome, Unit

T = TypeVar("T")

# Each conflict means that another writer has succeeded.
_CONFLICTS_MAX = 100
# The value of `$tb` (truncate before) in the metadata of a stream that was soft-deleted.
_SOFT_DELETED = 2**63 - 1


@dataclass
class Aggregate(ABC):
    """A state that is derived from the events of the stream `<category>-<id>`.

    A subclass sets `category` and `events`, implements `apply`, and changes itself only through
    `record`. Its constructor takes only the id, and returns the state without events.

    Attributes:
        version: Number of events in the stream at the last load or save.
    """

    category: ClassVar[str]
    events: ClassVar[Sequence[type]]

    id: str
    version: int = field(default=0, init=False)
    _unsaved: list[NewEvent] = field(default_factory=list, init=False, repr=False, compare=False)
    _snapshot_version: int = field(default=0, init=False, repr=False, compare=False)

    @property
    def stream(self) -> str:
        """The name of the aggregate's stream."""
        return f"{self.category}-{self.id}"

    @abstractmethod
    def apply(self, event: Any) -> None:  # noqa: ANN401
        """Changes the state. It must not refuse an event, which has already happened."""

    def record(self, event: object, *, tags: Sequence[str] = (), metadata: Data = b"") -> None:
        """Applies an event, and keeps it for the next save."""
        name, data = type(event).__name__, _json.encode(event)
        # An event that cannot be decoded would make every later load fail.
        self.apply(_json.decode_named(name, data, self.events))
        self._unsaved.append(NewEvent(self.stream, name, data, tags=tags, metadata=metadata))


A = TypeVar("A", bound=Aggregate)


@dataclass(frozen=True)
class _Snapshot:
    version: int
    state: dict[str, Any]


class Repository(Generic[A]):
    """Loads and saves the aggregates of one class. Thread-safe; an aggregate is not.

    Args:
        store: Name of the event store.
        snapshot_every: Store the state after this many events, in the stream `snapshot-<stream>`,
            and load from there. The state must be in the fields of a dataclass. A snapshot with
            other fields is ignored. Delete that stream together with the aggregate's.
        convert: The version in which to load events. Events of that version need a field
            `version`, or they would be converted too.
    """

    def __init__(
        self,
        client: Client,
        kind: type[A],
        *,
        store: str = "",
        snapshot_every: int = 0,
        convert: Conversion | None = None,
    ) -> None:
        self.client = client
        self.kind = kind
        self.store = client.events(store)
        self._snapshot_every = snapshot_every
        self._convert = convert
        self._state = [f.name for f in dataclasses.fields(kind) if not _is_internal(f)]
        if snapshot_every < 0:
            raise InvalidError(f"snapshot_every is {snapshot_every}, expected 0 or more")
        if snapshot_every and "__dataclass_fields__" not in vars(kind):
            raise InvalidError(f"{kind.__name__} needs the @dataclass decorator for snapshots")

    def load(self, id: str, *, as_of: datetime | None = None) -> A:
        """Returns the current state, or that at a time. A new aggregate has version 0."""
        if self._snapshot_every and as_of is None and (restored := self._restore(id)) is not None:
            if self._continues_snapshot(restored, self._replay(restored, None)):
                return restored
        aggregate = self.kind(id)
        self._replay(aggregate, as_of)
        return aggregate

    def save(self, aggregate: A) -> int:
        """Appends the recorded events, and advances the version so that it can be saved again.

        Returns the position of the last event, or 0 if none was recorded. Raises
        `AppendConflictError` if another writer has changed the stream. After any error the
        aggregate is unchanged, and saving it again stores no event twice.
        """
        if not aggregate._unsaved:
            return 0
        expect = {aggregate.stream: Count(aggregate.version)}
        position = self.store.append(aggregate._unsaved, expect=expect).position
        self._advance(aggregate)
        return position

    def update(self, id: str, change: Callable[[A], object]) -> int:
        """Loads an aggregate, passes it to `change` and saves it; after a conflict, again."""

        def attempt() -> int:
            aggregate = self.load(id)
            change(aggregate)
            return self.save(aggregate)

        return retry_conflicts(attempt)

    def commit(self, aggregate: A, unit: Unit) -> Outcome:
        """Like `save`, together with the other writes of `unit`.

        If the outcome is a duplicate, the aggregate is unchanged: load it again.
        """
        if not aggregate._unsaved:
            return unit.commit()
        expect = {aggregate.stream: Count(aggregate.version)}
        outcome = unit.append(aggregate._unsaved, store=self.store.name, expect=expect).commit()
        if not outcome.duplicate:
            self._advance(aggregate)
        return outcome

    def _replay(self, aggregate: A, as_of: datetime | None) -> StreamInfo:
        """Applies the events after the aggregate's version, and returns the stream's state."""
        start = aggregate.version
        reader = self.store.read(aggregate.stream, start=start, as_of=as_of, convert=self._convert)
        for page in reader.pages():
            for event in page.events:
                try:
                    decoded = _wire.decode_event(event, aggregate.events)
                except InvalidError as error:
                    where = f"event {event.revision} of stream {event.stream!r}"
                    raise UndecodableEventError(f"{where}: {error}") from None
                aggregate.apply(decoded)
                aggregate.version = event.revision + 1
        assert page.stream is not None
        if aggregate.version == start and as_of is None:
            # No event is visible, but deleted and expired ones count towards the version.
            aggregate.version = page.stream.count
        return page.stream

    def _continues_snapshot(self, aggregate: A, stream: StreamInfo) -> bool:
        """Whether the stream has all events after the snapshot, and was not deleted since."""
        version = aggregate._snapshot_version
        if stream.status != "exists" or not stream.truncate_before <= version <= stream.count:
            return False
        if stream.truncate_before < version:
            return True
        # Only the metadata tells a truncation up to the snapshot from a deletion and a new start.
        system = EventFilter(include_system=True)
        newest = self.store.read(f"$${aggregate.stream}", filter=system, backward=True, limit=1)
        limits = (_json.decode(event.data, dict, "stream metadata") for event in newest)
        return all(limit.get("$tb") != _SOFT_DELETED for limit in limits)

    def _advance(self, aggregate: A) -> None:
        aggregate.version += len(aggregate._unsaved)
        aggregate._unsaved = []
        if 0 < self._snapshot_every <= aggregate.version - aggregate._snapshot_version:
            try:
                self._snapshot(aggregate)
            except KontikiError as error:
                # The events are stored, so the save has succeeded.
                logger.warning("failed to store a snapshot of %r: %s", aggregate.stream, error)

    def _snapshot(self, aggregate: A) -> None:
        if omitted := set(vars(aggregate)) - {f.name for f in dataclasses.fields(aggregate)}:
            raise InvalidError(f"the attributes {sorted(omitted)} are not fields: declare them")
        state = {name: getattr(aggregate, name) for name in self._state}
        data = _json.encode(_Snapshot(aggregate.version, state))
        stream = f"snapshot-{aggregate.stream}"
        if aggregate._snapshot_version == 0:
            self.store.alter_stream(stream, count_max=1)
        self.store.append(NewEvent(stream, "Snapshot", data))
        aggregate._snapshot_version = aggregate.version

    def _restore(self, id: str) -> A | None:
        aggregate, kinds = self.kind(id), _json.annotations(self.kind)
        for event in self.store.read(f"snapshot-{aggregate.stream}", backward=True, limit=1):
            try:
                snapshot = _json.decode(event.data, _Snapshot, "snapshot")
                if snapshot.state.keys() != set(self._state):
                    raise InvalidError(f"its fields are not {self._state}")
                for name, value in snapshot.state.items():
                    setattr(aggregate, name, _json.convert(value, kinds[name], name))
            except ValueError as error:
                logger.warning("ignoring the snapshot of %r: %s", aggregate.stream, error)
                return None
            aggregate.version = aggregate._snapshot_version = snapshot.version
            return aggregate
        return None


def retry_conflicts(attempt: Callable[[], T]) -> T:
    """Calls `attempt` until it raises no `AppendConflictError`."""
    for conflicts in range(_CONFLICTS_MAX):
        try:
            return attempt()
        except AppendConflictError:
            time.sleep(random.uniform(0, conflicts / 500))
    return attempt()


def _is_internal(field: dataclasses.Field[Any]) -> bool:
    """Whether a field belongs to a base class of this package, and not to the state."""
    return field.name in Aggregate.__dataclass_fields__ or "internal" in field.metadata
