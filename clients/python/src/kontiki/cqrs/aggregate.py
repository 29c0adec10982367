"""Aggregates, and the repository that loads and saves them with optimistic concurrency."""

import contextlib
import dataclasses
import functools
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, Generic, TypeVar

from kontiki import _callbacks, _codes
from kontiki._connection import logger
from kontiki.client import Client
from kontiki.conditions import Count
from kontiki.conversion import Conversion
from kontiki.cqrs import _json, _round_trip, _structure, _types, _wire
from kontiki.cqrs.errors import IncompleteHistoryError, UndecodableEventError
from kontiki.errors import AppendConflictError, ConflictError, InvalidError, KontikiError
from kontiki.event_store import EventPage
from kontiki.events import EventFilter, NewEvent
from kontiki.messages import Data
from kontiki.unit import Outcome, Unit

T = TypeVar("T")

# Each conflict means that another writer has succeeded.
_CONFLICTS_MAX = 100
# The value of `$tb` (truncate before) in the metadata of a stream that was soft-deleted.
_SOFT_DELETED = 2**63 - 1
# A concurrent deletion, or a new snapshot and a truncation, can look like missing events.
_LOADS_MAX = 3
# The metadata of a snapshot whose writer has checked that it loads as the same state.
_VERIFIED = b'{"verified":true}'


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
        """Applies an event as a later load will decode it, and keeps it for the next save.

        Raises `InvalidError` if the event would not load, or would load as a different value.
        """
        name = type(event).__name__
        kind = _json.named(name, self.events)
        data = _round_trip.encode(event, kind)
        _callbacks.completed(self.apply(_json.decode(data, kind, name)), "apply")
        self._unsaved.append(NewEvent(self.stream, name, data, tags=tags, metadata=metadata))


A = TypeVar("A", bound=Aggregate)


@dataclass(frozen=True)
class _Snapshot:
    version: int
    state: dict[str, Any]
    structure: _structure.Structure = field(default_factory=list)


class Repository(Generic[A]):
    """Loads and saves the aggregates of one class. Thread-safe; an aggregate is not.

    Args:
        store: Name of the event store.
        snapshot_every: Store the state after this many events, in the stream `snapshot-<stream>`,
            and load from there. The state must be in the fields of a dataclass. A snapshot with
            other fields is ignored, and one that would load as a different state is skipped with a
            warning. Delete that stream together with the aggregate's.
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
        _callbacks.check(kind.apply, "apply")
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
        """Returns the current state, or that at a time. A new aggregate has version 0.

        Raises `IncompleteHistoryError` if events are truncated or expired, and no usable snapshot
        covers them. A load with `as_of` uses no snapshot.
        """
        for _ in range(_LOADS_MAX - 1):
            with contextlib.suppress(IncompleteHistoryError):
                return self._load(id, as_of)
        return self._load(id, as_of)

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
            _callbacks.completed(change(aggregate), "change")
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

    def _load(self, id: str, as_of: datetime | None) -> A:
        if self._snapshot_every and as_of is None and (snapshot := self._restore(id)):
            restored, is_reliable = snapshot
            if not is_reliable:
                # The snapshot may differ from the events, so it counts only if they are unusable.
                with contextlib.suppress(IncompleteHistoryError, UndecodableEventError):
                    return self._replay(id, self.kind(id), None)
            return self._replay(id, restored, None)
        return self._replay(id, self.kind(id), as_of)

    def _replay(self, id: str, aggregate: A, as_of: datetime | None) -> A:
        """Applies the events after the aggregate's version, none of which may be missing."""
        stream, start = aggregate.stream, aggregate.version
        reader = self.store.read(stream, start=start, as_of=as_of, convert=self._convert)
        assert reader.first.stream is not None
        deleted = self._deleted_before(aggregate, reader.first)
        if aggregate._snapshot_version and not deleted < start <= reader.first.stream.count:
            # The stream was deleted after the snapshot.
            return self._replay(id, self.kind(id), as_of)
        revision = max(start, deleted)
        for page in reader.pages():
            for event in page.events:
                if event.revision != revision:
                    raise _incomplete(stream, revision)
                try:
                    decoded = _wire.decode_event(event, aggregate.events)
                except InvalidError as error:
                    where = f"event {event.revision} of stream {event.stream!r}"
                    raise UndecodableEventError(f"{where}: {error}") from None
                _callbacks.completed(aggregate.apply(decoded), "apply")
                aggregate.version = revision = revision + 1
        assert page.stream is not None
        if revision < page.stream.count:
            # The remaining events must be later than `as_of`, and not missing.
            if as_of is None or not any(self.store.read(stream, start=revision, end=revision)):
                raise _incomplete(stream, revision)
        if as_of is None:
            aggregate.version = revision  # Deleted events count towards the version.
        return aggregate

    def _deleted_before(self, aggregate: A, page: EventPage) -> int:
        """Returns the revision at which a soft-deleted stream starts again, as of `page`.

        It may be 0 for a deletion before the aggregate's version.
        """
        assert page.stream is not None
        if page.stream.status != "exists":
            return page.stream.count
        if page.stream.truncate_before < max(aggregate.version, 1):
            return 0
        # Only the metadata tells a truncation from a deletion and a new start.
        name, system = f"$${aggregate.stream}", EventFilter(include_system=True)
        newest = next(iter(self.store.read(name, filter=system, backward=True, limit=1)), None)
        if newest is None or newest.position > page.head:
            raise _incomplete(aggregate.stream, aggregate.version)
        limits = _json.decode(newest.data, dict, "stream metadata")
        if (limits.get("$tb") or 0) >= _SOFT_DELETED:
            return page.stream.truncate_before
        return int(limits.get("kontiki.deleted-before", 0))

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
        kind = _state_class(self.kind)
        state = kind(*(getattr(aggregate, name) for name in self._state))
        encoded = _round_trip.encode(state, kind, exact=True)
        if structure := _structure.describe(state):
            encoded += b',"structure":' + _json.encode(structure)
        data = b'{"version":%d,"state":%b}' % (aggregate.version, encoded)
        stream = f"snapshot-{aggregate.stream}"
        if aggregate._snapshot_version == 0:
            self.store.alter_stream(stream, count_max=1)
        self.store.append(NewEvent(stream, "Snapshot", data, metadata=_VERIFIED))
        aggregate._snapshot_version = aggregate.version

    def _restore(self, id: str) -> tuple[A, bool] | None:
        """Returns the newest snapshot, and whether it certainly has the state that was saved."""
        aggregate, kinds = self.kind(id), _types.annotations(self.kind)
        for event in self.store.read(f"snapshot-{aggregate.stream}", backward=True, limit=1):
            try:
                snapshot = _json.decode(event.data, _Snapshot, "snapshot")
                if snapshot.state.keys() != set(self._state):
                    raise InvalidError(f"its fields are not {self._state}")
                for name, value in snapshot.state.items():
                    setattr(aggregate, name, _json.convert(value, kinds[name], name))
                _structure.restore(aggregate, snapshot.structure)
            except ValueError as error:
                logger.warning("ignoring the snapshot of %r: %s", aggregate.stream, error)
                return None
            aggregate.version = aggregate._snapshot_version = snapshot.version
            if event.metadata == _VERIFIED:
                return aggregate, True
            is_plain = all(kinds[name] in (bool, int, float, str) for name in self._state)
            # An older writer ignores tags, so it may have applied an event with the wrong class.
            return aggregate, is_plain and not any(map(_round_trip.may_have_tags, aggregate.events))
        return None


def retry_conflicts(attempt: Callable[[], T]) -> T:
    """Calls `attempt` until it conflicts with no other writer's events or idempotency key."""
    for conflicts in range(_CONFLICTS_MAX):
        try:
            return attempt()
        except ConflictError as error:
            is_key_taken = error.code == _codes.FINGERPRINT_MISMATCH
            if not is_key_taken and not isinstance(error, AppendConflictError):
                raise
            time.sleep(random.uniform(0, conflicts / 500))
    return attempt()


def _incomplete(stream: str, revision: int) -> IncompleteHistoryError:
    return IncompleteHistoryError(
        f"event {revision} of stream {stream!r} is truncated or expired, and no usable snapshot "
        "covers it: load with a snapshot that has the aggregate's fields or, if the stream was "
        "soft-deleted, one with the initial state and the version at the deletion; or set "
        "kontiki.deleted-before to that version in its metadata, with a KurrentDB client"
    )


@functools.cache
def _state_class(kind: type) -> type:
    """Returns a dataclass with the fields that a snapshot of an aggregate has."""
    hints = _types.annotations(kind)
    state = [(f.name, hints[f.name]) for f in dataclasses.fields(kind) if not _is_internal(f)]
    return dataclasses.make_dataclass(kind.__name__, state)


def _is_internal(field: dataclasses.Field[Any]) -> bool:
    """Whether a field belongs to a base class of this package, and not to the state."""
    return field.name in Aggregate.__dataclass_fields__ or "internal" in field.metadata
