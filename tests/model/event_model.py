"""The expected event store, as docs/reference/events.md defines them."""

from collections import defaultdict
from dataclasses import dataclass, field

from values import Payload

# The store that KurrentDB clients use.
STORE = "_events"


def event_type(payload: Payload) -> str:
    return "Ordered" if (payload.value or b"").startswith(b"{") else "Noted"


@dataclass(eq=False)
class Event:
    # Its key is the name of the stream.
    payload: Payload
    revision: int
    position: int
    tag: str | None
    is_hidden: bool = False
    # A raised limit has made it visible again, so a feed may have omitted it.
    is_revealed: bool = False


@dataclass
class Stream:
    events: list[Event] = field(default_factory=list)
    count_max: int = 0
    # Events below this revision are truncated or deleted, which is final.
    truncated: int = 0
    is_deleted: bool = False
    is_tombstoned: bool = False
    # The next revision of its persistent subscription, if it has one.
    subscribed: int | None = None

    @property
    def visible(self) -> list[Event]:
        return [it for it in self.events if not it.is_hidden]

    @property
    def exists(self) -> bool:
        return bool(self.events) and not self.is_deleted

    def hide_before(self, revision: int) -> None:
        self.truncated = max(self.truncated, revision)
        self.apply_limit()

    @property
    def first_allowed(self) -> int:
        kept = self.count_max or len(self.events)
        return max(self.truncated, len(self.events) - kept)

    def reveal(self, first_stored: int) -> None:
        """Shows the stored events that a raised limit no longer hides."""
        for event in self.events[max(self.first_allowed, first_stored) :]:
            event.is_revealed |= event.is_hidden
            event.is_hidden = False

    def apply_limit(self) -> None:
        for event in self.events[: self.first_allowed]:
            event.is_hidden = True


@dataclass
class Store:
    bytes_max: int
    streams: defaultdict[str, Stream] = field(default_factory=lambda: defaultdict(Stream))
    events: list[Event] = field(default_factory=list)
    # Changes and deletions of streams take positions too.
    head: int = 0
    # The positions up to this one are not given to new events, because a restore has skipped them.
    skipped_to: int = 0

    @property
    def next_position(self) -> int:
        return max(self.head, self.skipped_to) + 1

    def append(self, name: str, payloads: list[Payload], tag: str | None) -> None:
        stream = self.streams[name]
        stream.is_deleted = False
        for payload in payloads:
            self.head = self.next_position
            event = Event(payload, len(stream.events), self.head, tag)
            stream.events.append(event)
            self.events.append(event)
        stream.apply_limit()
