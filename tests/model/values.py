"""Payloads. An operation names them by id and kind, so that it prints in one line."""

import random
import uuid
from collections.abc import Iterable
from dataclasses import dataclass

# The id, the kind of value, and the key.
Item = tuple[int, str, str | None]

KINDS = {
    "tiny": 8,
    "json": 6,
    "empty": 2,
    "null": 3,
    "incompressible": 3,
    "50kb": 2,
    "maximum": 0.5,
}
KEYS = ("a", "a", "b", "order/17", "order/18", "ключ", None)
ID_HEADER = "message-id"
# Repeats the key, for the features that select by header.
KEY_HEADER = "label"


@dataclass(frozen=True)
class Payload:
    id: int
    key: bytes | None
    value: bytes | None

    @property
    def uuid(self) -> str:
        return str(uuid.UUID(int=self.id))

    @property
    def headers(self) -> dict[str, bytes]:
        return {ID_HEADER: self.uuid.encode(), KEY_HEADER: self.key or b"none"}

    def __repr__(self) -> str:
        size = "null" if self.value is None else f"{len(self.value)} bytes"
        return f"#{self.id}({self.key!r}, {size}, {(self.value or b'')[:12]!r})"


def payload(item: Item, bytes_max: int) -> Payload:
    """Builds an item's payload. `bytes_max` is the size of the kind "maximum"."""
    number, kind, key = item
    source = random.Random(number)
    value: bytes | None
    match kind:
        case "null":
            value = None
        case "empty":
            value = b""
        case "tiny":
            value = b"hello"
        case "json":
            value = b'{"order": %d, "total": 99.5, "status": "placed"}' % number
        case "incompressible":
            value = b"\xff" + source.randbytes(2000)
        case "50kb":
            value = (b"line %06d of a report. " % number * 3000)[:50_000]
        case _:
            value = source.randbytes(bytes_max // 2).hex().encode()
    return Payload(number, None if key is None else key.encode(), value)


def id_in(headers: Iterable[tuple[str, bytes | str | None]]) -> int:
    """Returns the id in the headers of a record, a message or an event, or -1."""
    for name, value in headers:
        if name in (ID_HEADER, "kontiki.event.id") and value:
            return uuid.UUID(value if isinstance(value, str) else value.decode()).int
    return -1
