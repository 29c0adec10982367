"""Runs a loop in the background of a `with` block."""

import threading
from abc import ABC, abstractmethod
from typing import TypeVar

from kontiki._connection import logger

S = TypeVar("S", bound="Service")


class Service(ABC):
    """A loop that `run`s until `stop`. Leaving its `with` block raises the error that ended it."""

    _error: Exception | None = None

    def __enter__(self: S) -> S:
        def run() -> None:
            try:
                self.run()
            except Exception as error:
                logger.error("%s has stopped: %s", type(self).__name__, error)
                self._error = error

        self._thread = threading.Thread(target=run, name="kontiki-cqrs", daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._thread.join()
        if self._error is not None:
            raise self._error

    @abstractmethod
    def run(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...
