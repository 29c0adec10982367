"""The values that a projector sees: its uncommitted writes, over a cache of the read model."""

from collections import OrderedDict
from collections.abc import Mapping
from typing import Any, TypeVar

from kontiki.cqrs import _json, _round_trip
from kontiki.errors import InvalidError, KontikiError
from kontiki.lookups import Lookups

T = TypeVar("T")

# The approximate memory of an entry without its key and value.
_ENTRY_BYTES = 200


def entry_size(key: str, value: bytes | None) -> int:
    return _ENTRY_BYTES + len(key) + len(value or b"")


class Cache:
    """The recently used values of a model. It is valid until another instance commits."""

    def __init__(self, lookups: Lookups, bytes_max: int, *, is_empty: bool) -> None:
        self._lookups = lookups
        self._bytes_max = bytes_max
        self._bytes = 0
        self._values: OrderedDict[str, bytes | None] = OrderedDict()
        # While the cache has every key of the model, a miss needs no lookup.
        self._is_complete = is_empty

    def get(self, key: str) -> bytes | None:
        if key in self._values:
            self._values.move_to_end(key)
            return self._values[key]
        if self._is_complete:
            return None
        record = self._lookups.get(key)
        value = None if record is None else record.value
        self.put(key, value)
        return value

    def put(self, key: str, value: bytes | None) -> None:
        if key in self._values:
            self._bytes -= entry_size(key, self._values.pop(key))
        self._values[key] = value
        self._bytes += entry_size(key, value)
        while self._bytes > self._bytes_max:
            self._bytes -= entry_size(*self._values.popitem(last=False))
            self._is_complete = False


class View:
    """The read model after all earlier events, with the writes of the current one."""

    def __init__(self, cache: Cache, earlier: Mapping[str, bytes | None]) -> None:
        self._cache = cache
        self._earlier = earlier
        self._writes: dict[str, bytes | None] = {}
        # A failed lookup is not the event's fault, and `project` may have caught the exception.
        self._failed_lookup: KontikiError | None = None

    def get(self, key: str, kind: type[T]) -> T | None:
        """Returns a copy of the value of a key, as a `kind`."""
        if _checked(key) in self._writes:
            value = self._writes[key]
        elif key in self._earlier:
            value = self._earlier[key]
        else:
            try:
                value = self._cache.get(key)
            except InvalidError:
                raise
            except KontikiError as error:
                self._failed_lookup = error
                raise
        return None if value is None else _json.decode(value, kind, repr(key), ordered=False)

    def put(self, key: str, value: object, kind: object = Any) -> None:
        """Sets the value of a key: a dataclass, or anything else that JSON can represent.

        Give the `kind` with which it will be read if that has a union, as `list[Credit | Debit]`.
        """
        self._writes[_checked(key)] = _round_trip.encode(value, kind)

    def delete(self, key: str) -> None:
        """Removes a key."""
        self._writes[_checked(key)] = None


def _checked(key: str) -> str:
    # Any other key would fail only at the commit, where it cannot be traced to its event.
    if not isinstance(key, str) or not key.encode():
        raise InvalidError(f"invalid key {key!r}: expected a str that is not empty")
    return key
