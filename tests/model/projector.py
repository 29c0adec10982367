"""A projector, which must get each event exactly once, even a deleted one."""

import threading
from dataclasses import dataclass
from typing import Any

from checks import equal
from event_model import event_type
from events import get_store, read_model
from plan import operation
from world import World

import kontiki
from kontiki.cqrs import Projector, View


@dataclass
class Ordered:
    order: int
    total: float
    status: str


class Positions(Projector):
    """Lists the positions of the orders in each stream."""

    events = (Ordered,)

    def project(self, event: Any, stored: kontiki.Event, view: View) -> None:
        self.project_removed(stored, view)

    def project_removed(self, stored: kontiki.Event, view: View) -> None:
        earlier = view.get(stored.stream, list[int]) or []
        view.put(stored.stream, [*earlier, stored.position])


@operation("events", 1.5, lambda draw: {})
def project(world: World) -> None:
    """Continues from the checkpoint with a new instance."""
    store, model = get_store(world), read_model(world)
    world.has_read_model = True
    projector = Positions(model)
    # A projector retries without a limit.
    timer = threading.Timer(4 * world.patience_s, projector.stop)
    timer.start()
    try:
        projector.catch_up()
    finally:
        timer.cancel()
    expected: dict[str, list[int]] = {}
    for event in store.events:
        if event_type(event.payload) == Ordered.__name__:
            stream = (event.payload.key or b"").decode()
            expected.setdefault(stream, []).append(event.position)
    equal("projector", "the checkpoint", model.checkpoint() or 0, store.head)
    equal("projector", "the read model", dict(model.list("", list[int])), expected)
