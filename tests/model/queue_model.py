"""The expected contents of a queue, as docs/reference/queues.md defines them."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Literal

from settings import Settings
from values import Payload

State = Literal["available", "leased", "scheduled", "kept"]
# An upper bound for the batch header, and for the key and headers of a message.
OVERHEAD_BYTES = 1024


@dataclass(eq=False)
class Message:
    payload: Payload
    # The header that repeats the key. Events have none.
    label: bytes | None
    # Messages of one source keep their order.
    source: str = "send"
    # For these three, None means that the docs leave it open, so any value is adopted.
    group: str | None = None
    priority: int | None = None
    failures: int | None = 0
    deliveries: int = 0
    state: State = "available"
    # The queue that dead-lettered it, and the reason.
    origin: "Queue | None" = None
    reason: str | None = None
    # A feed may have missed the record, because it was removed first.
    is_optional: bool = False
    is_tracked: bool = False
    # The id that the queue assigned, once the message was seen there.
    id: str | None = None
    # The received message, while the test holds its lease.
    lease: Any = None


@dataclass(eq=False)
class Queue:
    name: str
    settings: Settings
    dead_letters: "Queue | None" = None
    messages: list[Message] = field(default_factory=list)
    # The failed messages that have no target, in the order of their offsets.
    kept: list[Message] = field(default_factory=list)
    deduplicated: set[tuple[object, ...]] = field(default_factory=set)
    sns_topic: str | None = None
    # The messages that have left, by the total that counts them.
    totals: Counter[str] = field(default_factory=Counter)

    def remove(self, message: Message, total: str) -> None:
        (self.kept if message.state == "kept" else self.messages).remove(message)
        self.totals[total] += 1

    def has(self, setting: str) -> bool:
        return self.settings[setting] == "true"

    def having(self, state: State) -> list[Message]:
        return [it for it in self.messages if it.state == state]

    @property
    def is_limited(self) -> bool:
        return {self.settings["length_max"], self.settings["bytes_max"]} != {"-1"}

    def fits(self, messages: list[Message], overhead: int) -> bool:
        size = sum(len(it.payload.value or b"") + overhead for it in messages)
        return not (
            0 <= int(self.settings["length_max"]) < len(messages)
            or 0 <= int(self.settings["bytes_max"]) < size
        )

    def displaced_by(self, new: Message, overhead: int = 0) -> list[Message] | None:
        """Returns the messages that make room for a new one; None if it is refused."""
        drops = self.settings["overflow"].endswith("-head")
        heads = self.having("available") + self.having("scheduled") if drops else []
        for count in range(len(heads) + 1):
            kept = [it for it in self.messages if it not in heads[:count]]
            if self.fits([*kept, new], overhead):
                return heads[:count]
        return None

    def is_clear(self, new: Message, identity: tuple[object, ...] | None) -> bool:
        """Whether the docs define the outcome of a send, whatever its overhead."""
        displaced = self.displaced_by(new)
        return (
            displaced == self.displaced_by(new, OVERHEAD_BYTES)
            and self.fits([new], OVERHEAD_BYTES)
            # This keeps the kept messages within their own limits.
            and (not self.kept or self.fits([*self.kept, *self.messages, new], OVERHEAD_BYTES))
            and (displaced == [] or identity not in self.deduplicated)
        )

    def priority(self, requested: int) -> int:
        capped = min(requested, int(self.settings["priority_max"]))
        return capped if capped >= int(self.settings["priority_min"]) else 0

    def identity(self, message: Message, explicit: str) -> tuple[object, ...] | None:
        """Returns the value by which a sent message is deduplicated."""
        by_group = self.settings["deduplication_scope"] == "group"
        scope = message.group if by_group else None
        if explicit:
            return scope, explicit.encode()
        if self.settings["deduplication_header"]:
            return scope, message.label
        if self.settings["deduplication"] == "content":
            return scope, "body", message.payload.value
        return None

    def send(self, message: Message, identity: tuple[object, ...] | None) -> bool:
        """Applies deduplication and overflow. Returns whether the message is stored."""
        if identity in self.deduplicated:
            return False
        overflow = self.settings["overflow"]
        if (displaced := self.displaced_by(message)) is None:
            if overflow == "reject-dead-letter":
                self.dead_letter(message, "maxlen")
            return False
        for head in displaced:
            if overflow == "dead-letter-head":
                self.dead_letter(head, "maxlen")
            else:
                self.remove(head, "dropped")
        if identity is not None:
            self.deduplicated.add(identity)
        message.is_tracked = self.settings["track_ms"] != "0"
        self.messages.append(message)
        return True

    def dead_letter(self, message: Message, reason: str) -> None:
        routes = self.settings["dead_letter"] or self.settings["dead_letter_exchange"]
        if message in self.messages:
            self.remove(message, "moved" if routes else "dropped")
        elif routes:
            # A refused message passes through the queue.
            self.totals["moved"] += 1
        if routes and self.dead_letters:
            source = f"dead letter {message.payload.id}"
            moved = Message(message.payload, message.label, source, message.group)
            moved.origin, moved.reason = self, reason
            self.dead_letters.messages.append(moved)

    def fail(self, message: Message, reason: str) -> None:
        """Dead-letters a message that a consumer has failed, or keeps it."""
        if self.settings["dead_letter"] or self.settings["dead_letter_exchange"]:
            self.dead_letter(message, reason)
            return
        self.messages.remove(message)
        message.state, message.reason = "kept", reason
        self.kept.append(message)
        self.kept.sort(key=lambda it: int((it.id or "0").rpartition("-")[2], 16))

    def deliverable(self) -> list[Message]:
        """Returns the messages of which the next receive must return one."""
        if len(self.having("leased")) >= int(self.settings["in_flight_max"]):
            return []
        available = self.having("available")
        if self.has("fifo"):
            heads = {it.group: it for it in reversed(self.messages)}
            return [it for it in available if heads[it.group] is it]
        if self.settings["priority_order"] == "strict" and not self.has("fair_groups"):
            top = max((it.priority or 0 for it in available), default=0)
            return [it for it in available if (it.priority or 0) == top]
        return available

    def is_exhausted(self, message: Message) -> bool:
        counts_failures = self.settings["attempts_counted"] == "failures"
        attempts = message.failures if counts_failures else message.deliveries
        return 0 < int(self.settings["attempts_max"]) <= (attempts or 0)

    def settle(self, message: Message, action: str) -> None:
        message.state, message.lease = "available", None
        if action in ("fail", "reject") and message.failures is not None:
            message.failures += 1
        if action == "acknowledge":
            self.remove(message, "acknowledged")
        elif action == "reject":
            self.fail(message, "rejected")
        elif action == "discard":
            self.dead_letter(message, "rejected")
        elif self.is_exhausted(message):
            self.fail(message, "delivery_limit")

    def purge(self) -> None:
        before = len(self.messages) + len(self.kept)
        self.messages, self.kept = self.having("leased"), []
        if self.settings["purge_scope"] == "all":
            self.messages, self.deduplicated = [], set()
        self.totals["purged"] += before - len(self.messages)


def is_valid(settings: Settings) -> bool:
    is_fifo = settings["fifo"] == "true"
    has_target = settings["dead_letter"] or settings["dead_letter_exchange"]
    return not (
        (settings["overflow"] == "dead-letter-head" and not has_target)
        or int(settings["priority_min"]) > int(settings["priority_max"])
        or (is_fifo and settings["priority_max"] != "0")
        or (is_fifo and settings["fair_groups"] == "true")
        or (settings["dead_letter"] and settings["dead_letter_exchange"])
        or (settings["dead_letter_routing_key"] and not settings["dead_letter_exchange"])
    )


def is_predictable(queue: Queue) -> bool:
    """Whether the docs define one outcome for these settings and these messages."""
    settings = queue.settings
    if settings["deduplication_header"] and settings["deduplication"] == "content":
        return False
    if any(map(queue.is_exhausted, queue.having("available"))):
        return False
    return not queue.is_limited or (
        queue.fits(queue.messages + queue.kept, OVERHEAD_BYTES)
        and settings["priority_max"] == "0"
        and settings["limit_scope"] == "stored"
        and (settings["length_counted"] == "all" or not queue.having("leased"))
    )
