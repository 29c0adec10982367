"""The faults and their limits. Each function runs one row, and returns its trial."""

import argparse
import itertools
import json
import resource
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from functools import partial

from _faults import Syncs, dropping, limited_cpu, limited_links
from _systems import Kontiki, host
from _traffic import Kind
from _trial import Trial
from harness import Failure, wait_until
from programs import BACKLOG_MESSAGE_BYTES

Options = argparse.Namespace

LINK_MBIT, RATE_SHARE_MIN = 10, 0.7
STORM_CLIENTS, STORM_CORES = 4000, 0.15
# The clients that write through another node once the leadership has moved.
THROUGH_OTHER_NODES = "librdkafka", "java", "pika-elsewhere"
# After it reconnects, a default worker waits for the name of its exclusive control queue, and then
# for a second in which other workers may respond.
CELERY_CONTROL = Kind(
    "celery-control",
    "celery",
    "amqp",
    {"worker_enable_remote_control": False, "flags": ["--without-mingle"]},
)


def restart(options: Options) -> Trial:
    trial = Trial(options, [CELERY_CONTROL])
    with trial.during(nullcontext()):
        for turn, node in enumerate([trial.victim, trial.other, trial.witness], 1):
            trial.system.running.pop(node).stop()
            trial.system.start_node(node)
            trial.system.wait_until_ready()
            trial.hold(turn / 3)
    trial.require_pauses(2)
    for it in trial.clients:
        trial.require(not it.events("error"), f"{it.name}: a call failed")
    return trial


def kill(options: Options) -> Trial:
    @contextmanager
    def killed() -> Iterator[None]:
        trial.system.running.pop(trial.victim).kill()
        yield
        trial.system.start_node(trial.victim)

    trial = Trial(options, [CELERY_CONTROL])
    with trial.during(killed()):
        trial.hold()
    trial.require_pauses(5)
    trial.require_stable_leaders()
    return trial


def partition(options: Options, is_apart: bool = True, is_one_way: bool = False) -> Trial:
    """Cuts the victim off from the metadata's leader or, if it is that leader, from both peers."""
    trial = Trial(options, [CELERY_CONTROL], is_apart=is_apart)
    nodes = [trial.other] if is_apart else [trial.other, trial.witness]
    peers = f"{{ {', '.join(map(host, nodes))} }}"
    incoming = "" if is_one_way else f"ip saddr {peers}"
    with trial.during(dropping(trial.system, trial.victim, incoming, f"ip daddr {peers}")):
        trial.hold()
    trial.require_pauses(10)
    trial.require_stable_leaders()
    return trial


def require_latencies(trial: Trial) -> None:
    """Compares the time before the fault with the time from its 30th second."""
    start = trial.start + min(30, trial.seconds * 2 / 3)
    for it in trial.clients:
        healthy_s, median_s = (
            it.median_s(trial.started, trial.start),
            it.median_s(start, trial.repaired),
        )
        text = (
            f"{it.name}: median {1000 * median_s:.1f} ms, {median_s / healthy_s:.1f}x the healthy"
        )
        print(f"  {text} {1000 * healthy_s:.1f} ms")
        if it.name in THROUGH_OTHER_NODES:
            trial.require(median_s <= 2 * healthy_s, f"{text}; the limit is 2x", is_timed=True)
    trial.require_stable_leaders()


def slow_syncs(options: Options) -> Trial:
    syncs = Syncs()
    trial = Trial(options)
    time.sleep(min(20, trial.seconds / 3))
    with trial.during(syncs.slow(trial.system.running[trial.victim].process.pid, 0.4)):
        trial.hold()
    print(f"  {syncs.delayed} syncs were delayed")
    trial.require(syncs.delayed, "no sync was delayed")
    require_latencies(trial)
    return trial


def packet_loss(options: Options) -> Trial:
    trial, fifth = Trial(options), "meta protocol ip numgen random mod 5 0"
    time.sleep(min(20, trial.seconds / 3))
    with trial.during(dropping(trial.system, trial.victim, fifth, fifth)):
        trial.hold()
    require_latencies(trial)
    return trial


def full_links(options: Options, kind: Kind) -> Trial:
    trial = Trial(options, burst=kind)
    system, backup = trial.system, None
    with ThreadPoolExecutor() as pool, trial.during(limited_links(system, LINK_MBIT)):
        start, clock = time.monotonic(), time.time()
        time.sleep(trial.seconds / 9)
        if isinstance(system, Kontiki):
            words = "--output=json", "backup", "create", system.folder / "data/backups"
            backup = pool.submit(system.cluster.run, *words, timeout_s=600)
        time.sleep(max(0, start + 2 * trial.seconds - time.monotonic()))
    times, period_s = trial.bursts[0].first("acknowledged").values(), 2 * trial.seconds / 3
    possible = LINK_MBIT * 1e6 / 8 * period_s / BACKLOG_MESSAGE_BYTES
    for begin, end in itertools.pairwise(it * period_s for it in range(4)):
        share = sum(begin <= it - start < end for it in times) / possible
        print(f"  {(text := f'{share:.2f} of the possible rate from {begin:.0f} to {end:.0f} s')}")
        trial.require(share >= RATE_SHARE_MIN, f"{text}; the limit is {RATE_SHARE_MIN}", True)
    if backup and (done := backup.result()).returncode:
        trial.require(False, f"the backup failed: {done.stderr[-300:]}")
    elif backup:
        began_s = json.loads(done.stdout)["time_ms"] / 1000 - clock
        print(
            f"  the backup was requested at {trial.seconds / 9:.0f} s, and began at {began_s:.0f} s"
        )
        trial.require(began_s < 2 * trial.seconds, "the backup began only after the fault")
    trial.require_stable_leaders()
    return trial


def storm(options: Options) -> Trial:
    def answered() -> set[str]:
        events = crowd.events("connected") + crowd.events("disconnected")
        return {detail.split()[0] for _, detail in events}

    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    kind = Kind("storm", "storm", "amqp", {"count": STORM_CLIENTS})
    trial = Trial(options, burst=kind, is_apart=True)
    crowd = trial.bursts[0]
    with trial.during(limited_cpu(trial.system.running[trial.victim].process.pid, STORM_CORES)):
        with suppress(Failure):
            wait_until(
                lambda: len(answered()) == STORM_CLIENTS, timeout_s=5 * trial.seconds, pause_s=1
            )
        waiting = STORM_CLIENTS - len(answered())
        trial.hold()
    times = [it for it in crowd.first("connected").values() if it < trial.repaired]
    lost = len(crowd.events("disconnected"))
    last_s = max(times, default=trial.start) - trial.start
    print(f"  {len(times)} clients were consuming after {last_s:.0f} s; {lost} were disconnected")
    trial.show(crowd, "disconnected", 1)
    trial.require(not lost, f"{lost} of {STORM_CLIENTS} clients were disconnected")
    trial.require(not waiting, f"{waiting} clients had no response in time", is_timed=True)
    for it in trial.clients:
        trial.require(not it.events("disconnected"), f"{it.name} was disconnected")
    return trial


# Each row with the protocol that it needs. The longest come first, so that jobs end together.
ROWS: dict[str, tuple[Callable[[Options], Trial], str]] = {
    "storm": (storm, "amqp"),
    "full-links-kafka": (
        partial(full_links, kind=Kind("librdkafka-backlog", "librdkafka_backlog", "kafka")),
        "kafka",
    ),
    "full-links-amqp": (
        partial(full_links, kind=Kind("pika-backlog", "pika_backlog", "amqp")),
        "amqp",
    ),
    "slow-syncs": (slow_syncs, ""),
    "packet-loss": (packet_loss, ""),
    "isolation": (partial(partition, is_apart=False), ""),
    "cut-link": (partition, ""),
    "one-way": (partial(partition, is_one_way=True), ""),
    "kill": (kill, ""),
    "restart": (restart, ""),
}
