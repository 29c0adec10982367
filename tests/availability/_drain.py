"""The rows in which many consumers drain a backlog over a limited link."""

import argparse
import math
import time
from collections import Counter
from contextlib import suppress
from functools import partial

from _faults import limited_links
from _readers import READERS
from _systems import Kontiki, Layout, System
from _traffic import Client, Kind
from _trial import PATIENCE_S, Roles, Trial
from harness import Failure, wait_until

# The consumers' node has no replica, because a share group copies each record to a queue, and
# replicating those copies would take half of the link. With one shard, the queues that nodes
# create for share groups and subscriptions have the same leader as the others.
LAYOUT = Layout(
    4, ("cluster.shards=1", "cluster.leader_keep_ms=3600000"), has_tls=True, has_gateway=True
)
# The clients of the nearly empty queues: on the consumers' node, and on the leader.
QUIET_CLIENTS = ["pika", "pika-elsewhere"]
# The size of the backlog, as a multiple of what the link can carry during the fault.
BACKLOG_FACTOR = 1.25
# Above this share of the link's rate, some deliveries must have taken another path.
RATE_SHARE_MAX = 1.05
DUPLICATES_SHARE_MAX, WAIT_S_MAX = 0.01, 2


def at_gateway(system: System) -> Roles:
    assert isinstance(system, Kontiki)
    leader = system.cluster.leader(1)
    return Roles([system.nodes[-1], leader], leader, leader)


def start_readers(trial: Trial, messages: float) -> list[Client]:
    """Starts a process for each kind of reader, and waits until they have stored the backlog."""
    options, readers = trial.options, []
    for index, name in enumerate(options.readers):
        settings = {
            "reader": name,
            "consumers": len(range(index, options.consumers, len(options.readers))),
            "queues": options.queues,
            "message_bytes": options.message_bytes,
            "messages_per_consumer": math.ceil(messages / options.consumers),
        }
        kind = Kind(f"drain-{name}", "readers", READERS[name].protocol, settings)
        readers.append(Client(kind, trial.system, [trial.victim]))
    for it in readers:
        it.program.until("the end of its writes", partial(it.events, "ready"))
    return readers


def unseen_attempts(reader: Client) -> int:
    """Returns the number of deliveries that the broker has counted, but no consumer has seen."""
    counted: Counter[str] = Counter()
    for _, detail in reader.events("attempt"):
        number, count = detail.split()
        counted[number] = max(counted[number], int(count))
    return (counted - Counter(number for _, number in reader.events("received"))).total()


def account(trial: Trial, readers: list[Client]) -> None:
    columns = "backlog", "received in the fault", "lost", "duplicates", "attempts used up", "errors"
    print(f"  {'':20}{'  '.join(columns)}")
    # A change of leader may repeat deliveries, and on a busy host it needs no fault.
    is_timed = bool(trial.changes)
    for it in readers:
        first, lost = it.first("received"), sorted(it.missing(), key=int)
        during = sum(at < trial.repaired for at in first.values())
        duplicates, attempts = it.duplicates(), unseen_attempts(it)
        cells = len(it.first("acknowledged")), during, len(lost), duplicates, attempts
        line = zip((*cells, len(it.events("error"))), columns, strict=True)
        print(f"  {it.name:20}{'  '.join(f'{cell:>{len(name)}}' for cell, name in line)}")
        trial.require(not lost, f"{it.name}: acknowledged, but never received: {lost[:10]}")
        trial.require(during, f"{it.name}: no delivery during the fault", is_timed=True)
        # The rest of the backlog crosses an unlimited link, and must not improve the share.
        miss = f"{it.name}: {duplicates} duplicates of {during} messages; the limit is under 1%"
        trial.require(duplicates < DUPLICATES_SHARE_MAX * max(during, 1), miss, is_timed)
        trial.require(not attempts, f"{it.name}: {attempts} attempts were used up", is_timed)
    for it in readers:
        trial.show(it, "error")


def require_waits(trial: Trial) -> None:
    for it in trial.clients:
        wait_s = it.longest_wait_s(trial.start, trial.repaired)
        print(f"  {(text := f'{it.name}: a message of another queue waited {wait_s:.1f} s')}")
        trial.require(wait_s <= WAIT_S_MAX, f"{text}; the limit is {WAIT_S_MAX} s", is_timed=True)


def drain(options: argparse.Namespace, mbit: int) -> Trial:
    options.clients = QUIET_CLIENTS
    trial = Trial(options, assign=at_gateway)
    possible_per_s = mbit * 1e6 / 8 / options.message_bytes
    readers = start_readers(trial, BACKLOG_FACTOR * possible_per_s * 2 * trial.seconds)
    with trial.during(limited_links(trial.system, [trial.victim, trial.roles.leader], mbit)):
        start = time.monotonic()
        for it in readers:
            it.program.tell()
        time.sleep(2 * trial.seconds)
        if options.untimed:
            trial.require_progress("during the fault", start + trial.seconds)
    with suppress(Failure):
        wait_until(lambda: not any(it.missing() for it in readers), timeout_s=PATIENCE_S, pause_s=1)
    account(trial, readers)
    times = [at for it in readers for at in it.first("received").values() if at < trial.repaired]
    is_limited = len(times) <= RATE_SHARE_MAX * possible_per_s * (trial.repaired - start)
    trial.require(is_limited, "more was delivered than the link can carry, so a reader avoided it")
    trial.require_rate(times, start, possible_per_s)
    require_waits(trial)
    trial.require_stable_leaders()
    return trial
