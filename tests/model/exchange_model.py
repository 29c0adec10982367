"""The routing of exchanges, as docs/reference/exchanges.md defines it."""

from dataclasses import dataclass, field

# They choose one binding, which the model predicts only if there is no other.
CHOOSING = ("consistent-hash", "modulus-hash", "random")


@dataclass(frozen=True)
class Binding:
    # The short name of a topic, a queue or an exchange.
    target: str
    key: str
    # The required value of the header that repeats the message's key.
    label: str | None


@dataclass
class Exchange:
    name: str
    kind: str
    alternate: str | None
    is_internal: bool
    bindings: set[Binding] = field(default_factory=set)

    def matches(self, binding: Binding, key: str, label: bytes | None) -> bool:
        if binding.label is not None and binding.label.encode() != label:
            return False
        if self.kind == "topic":
            return matches_pattern(binding.key.split("."), key.split("."))
        return self.kind != "direct" or binding.key == key


def matches_pattern(pattern: list[str], words: list[str]) -> bool:
    if not pattern:
        return not words
    if pattern[0] == "#":
        rests = (words[skipped:] for skipped in range(len(words) + 1))
        return any(matches_pattern(pattern[1:], rest) for rest in rests)
    is_same = bool(words) and pattern[0] in ("*", words[0])
    return is_same and matches_pattern(pattern[1:], words[1:])


def route(exchanges: dict[str, Exchange], first: str, key: str, label: bytes | None) -> list[str]:
    """Returns the queues and topics that get one copy of a message."""
    pending, reached = [first], {first}
    while pending:
        it = exchanges[pending.pop()]
        targets = {b.target for b in it.bindings if it.matches(b, key, label)}
        if not targets and it.alternate:
            targets = {it.alternate}
        pending += (targets - reached) & exchanges.keys()
        reached |= targets
    return sorted(reached - exchanges.keys())
