"""A read model: a compacted topic of JSON values, and the group that holds its checkpoint."""

import contextlib
import time
from collections.abc import Iterator
from typing import TypeVar

from kontiki.client import Client
from kontiki.cqrs import _json, _wire
from kontiki.cqrs.errors import InconsistentModelError
from kontiki.errors import NotFoundError, ProjectorBehindError
from kontiki.lookups import After
from kontiki.v1 import groups_pb2

T = TypeVar("T")

_WAIT_SECONDS_MAX = 60.0


class ReadModel:
    """Reads the values that a `Projector` writes. Thread-safe.

    To read your own write, pass its position as `after`: the read then waits for the projector.

    Args:
        name: The name of both the topic and the consumer group.
        store: The event store that the model is projected from.
        timeout: Seconds, at most 60, after which a read with `after` raises `ProjectorBehindError`.
    """

    def __init__(self, client: Client, name: str, *, store: str = "", timeout: float = 10) -> None:
        self.client = client
        self.name = name
        self.store = client.events(store)
        self.lookups = client.lookups(name)
        self._timeout = timeout

    def get(self, key: str, kind: type[T], *, after: int = 0) -> T | None:
        """Returns the value of a key as a `kind`, such as a dataclass, `dict` or `int`."""
        record = self.lookups.get(key, after=self._after(after, self._timeout))
        return (
            None
            if record is None
            else _json.decode(record.value or b"", kind, repr(key), ordered=False)
        )

    def list(
        self, prefix: str, kind: type[T], *, start: str = "", end: str = "", after: int = 0
    ) -> Iterator[tuple[str, T]]:
        """Yields each key with `prefix` and its value, in order, from `start` to before `end`."""
        wait = self._after(after, self._timeout)
        for record in self.lookups.list(prefix, start=start, end=end, after=wait):
            key = _wire.utf8("key", record.key)
            yield key, _json.decode(record.value or b"", kind, repr(key), ordered=False)

    def checkpoint(self) -> int | None:
        """Returns the position up to which events are projected; None before the first commit."""
        return self.client.committed_offsets(self.name, self.store.name, [0])[0]

    def wait_until_current(self, timeout: float) -> None:
        """Waits until the events stored so far are projected, or raises `ProjectorBehindError`."""
        deadline, head = time.monotonic() + timeout, self.store.head()
        while True:
            remaining = max(deadline - time.monotonic(), 0)
            try:
                self.lookups.get("-", after=self._after(head, min(remaining, _WAIT_SECONDS_MAX)))
                return
            except ProjectorBehindError:
                if remaining <= _WAIT_SECONDS_MAX:
                    raise

    def create(self) -> None:
        """Creates the topic if needed. A projector does; call it if readers may start first."""
        # In this order, because another instance may create the topic and commit meanwhile.
        checkpoint = self.checkpoint()
        try:
            self.client.describe_topic(self.name)
        except NotFoundError:
            if checkpoint is not None:
                raise InconsistentModelError(self.name, "has a checkpoint but no topic") from None
            settings = {"cleanup_policy": "compact", "lookups": "true"}
            self.client.create_topic(self.name, settings=settings, exist_ok=True)

    def delete(self) -> None:
        """Deletes the topic and the checkpoint, if they exist. Stop the projectors first."""
        self.client.delete_topic(self.name, missing_ok=True)
        request = groups_pb2.DeleteGroupRequest(group=self.name)
        with contextlib.suppress(NotFoundError):
            self.client.connection.call(
                "Groups/DeleteGroup", request, groups_pb2.DeleteGroupResponse, idempotent=True
            )

    def _after(self, position: int, timeout: float) -> After:
        return After(self.name, position, self.store.name, timeout)
