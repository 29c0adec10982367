"""Planned switches to a standby, while writers keep trying both clusters."""

import contextlib
import itertools
import json
import math
import signal
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import events
import queue_readers
import topic_readers
from checks import equal, require
from drill_backups import resume
from drill_checks import check_restored, leasing
from drill_rights import LINK, Change, change_rights, create_link_user, take_over_rights
from drill_world import Drill, Site, finish, procedure
from event_model import STORE
from plan import Arguments, Draw
from queue_model import Message
from queue_writers import get_queue, outgoing
from topic_model import Record
from topic_writers import get_topic
from values import KEY_HEADER, Payload

import kontiki
from kontiki.messages import encode_message
from kontiki.v1 import events_pb2, log_pb2, queue_pb2

# The objects that only the writers use.
TARGETS = TOPIC, QUEUE, STREAM = "switch-topic", "switch-queue", "switch-stream"
# Slightly more than the network writes of each command.
WRITES = {"--planned": 200, "--undo": 16}
# The exit status of a command that the other one has overtaken.
CONFLICT = 4
ATTEMPT_S = 2
# Above the ids of any plan.
IDS = itertools.count(1_000_000)


@dataclass
class Write:
    site: Site
    target: str
    payload: Payload
    timestamp_ms: int
    started_s: float
    acknowledged_s: float | None = None

    @property
    def message(self) -> Message:
        return Message(self.payload, self.payload.headers[KEY_HEADER])

    def send(self, client: kontiki.Client) -> None:
        """Makes one attempt, so that each acknowledgement belongs to one request."""
        it, attempt = self.payload, client.connection.attempt
        request: Any
        if self.target == TOPIC:
            request = log_pb2.ProduceRequest()
            records = request.partitions.add(topic=TOPIC).records.records
            headers = [{"name": name, "value": value} for name, value in it.headers.items()]
            records.add(key=it.key, value=it.value, headers=headers, timestamp_ms=self.timestamp_ms)
            (result,) = attempt("Log/Produce", request, log_pb2.ProduceResponse, ATTEMPT_S).results
            if result.HasField("error"):
                return
        elif self.target == QUEUE:
            message = encode_message(outgoing(self.message))
            request = queue_pb2.SendRequest(queue=QUEUE, messages=[message])
            attempt("Queue/Send", request, queue_pb2.SendResponse, ATTEMPT_S)
        else:
            request = events_pb2.AppendRequest(store=STORE)
            request.events.add(stream=STREAM, id=it.uuid, type="Noted", data=it.value)
            attempt("Events/Append", request, events_pb2.AppendResponse, ATTEMPT_S)
        self.acknowledged_s = time.monotonic()


@contextlib.contextmanager
def writing(drill: Drill, is_standby: bool) -> Iterator[list[Write]]:
    writes: list[Write] = []
    ended = threading.Event()

    def keep_trying(site: Site, target: str) -> None:
        with site.connect() as client:
            while not ended.wait(0.05):
                # An append would create the store in a cluster that is not yet a standby.
                if (site, target, is_standby) == (drill.spare, STREAM, False):
                    if not any(it.site is site and it.acknowledged_s for it in writes):
                        continue
                payload = Payload(next(IDS), target.encode(), b"hello")
                writes.append(it := Write(site, target, payload, site.now_ms(), time.monotonic()))
                with contextlib.suppress(kontiki.KontikiError):
                    it.send(client)

    pairs = list(itertools.product((drill.cluster, drill.spare), TARGETS))
    with ThreadPoolExecutor(len(pairs)) as pool:
        writers = [pool.submit(keep_trying, *it) for it in pairs]
        try:
            yield writes
        finally:
            ended.set()
            for it in writers:
                it.result()


def await_writes(drill: Drill, writes: list[Write], site: Site) -> None:
    first = len(writes)

    def accepts_all() -> None:
        written = {it.target for it in writes[first:] if it.site is site and it.acknowledged_s}
        equal("unavailable", "the set of writable objects", written, set(TARGETS))

    drill.eventually(accepts_all)


def adopt(drill: Drill, writes: list[Write], is_planned: bool) -> None:
    """Adds the stored writes to the model. They must include each acknowledged one."""
    store, skipped_to = events.get_store(drill), events.skipped_to(drill)
    if is_planned:
        equal("position", "the last skipped position after a switch", skipped_to, store.skipped_to)
    found = {
        TOPIC: [it.payload for it in topic_readers.fetch_grpc(drill, TOPIC, 0, False)],
        QUEUE: [queue_readers.payload_of(it.message) for it in queue_readers.peek(drill, QUEUE)],
        STREAM: [events.from_native(it)[2] for it in drill.clients.native.events().read(STREAM)],
    }
    # A duplicate is not adopted, so the comparison with the model reports it.
    absent, topic = {it.payload: it for it in writes}, drill.topics[TOPIC]
    for payload in itertools.chain(*found.values()):
        if (write := absent.pop(payload, None)) is None:
            continue
        if write.target == TOPIC:
            topic.append(0, Record(topic.partitions[0].end, payload, write.timestamp_ms))
        elif write.target == QUEUE:
            drill.queues[QUEUE].send(write.message, None)
        else:
            if write.site is drill.cluster:
                store.skipped_to = skipped_to
            store.append(STREAM, [payload], None)
    lost = [it.payload for it in absent.values() if it.acknowledged_s]
    require(not lost, "lost", f"{len(lost)} acknowledged writes are missing, such as {lost[:3]}")


def write_link_file(drill: Drill, copies_secrets: bool) -> Path:
    def connection(site: Site) -> str:
        with site.connect() as client:
            create_link_user(client)
        addresses, files = site.addresses("client").split(","), drill.credentials
        login = f'user = "{LINK}", password_file = "{files.password_file}"'
        return f'{{ bootstrap = {addresses}, ca_file = "{files.authority}", {login} }}'

    file = drill.folder / "links.toml"
    # The nodes leave this port unused.
    file.write_text(f"""
        listen = "{drill.spare.address("management")}"
        [standby.drill]
        store = "standby-{next(IDS)}"
        key_file = "{drill.key_file}"
        credentials = {str(copies_secrets).lower()}
        primary = {connection(drill.cluster)}
        cluster = {connection(drill.spare)}
    """)
    return file


def is_caught_up(site: Site, file: Path) -> bool:
    links = json.loads(site.run("link", "status", file, "--output=json").stdout or "[]")
    return any(it["behind_seconds"] is not None for it in links)


def interrupt(drill: Drill, file: Path, flag: str, write: int, fault: str) -> None:
    words = "link", "promote", file
    with drill.spare.stopped_at(write, *words, flag) as program:
        if program.process.poll() is not None:
            finish(program, CONFLICT if flag == "--undo" else 0)
            return
        drill.reached[f"interruptions of {flag}"] += 1
        if fault in WRITES:
            # Another command overtakes this one, which then continues with outdated knowledge.
            finish(drill.spare.spawn("overtaking", *words, fault), CONFLICT)
            program.process.send_signal(signal.SIGCONT)
            finish(program, CONFLICT)
    if site := {"primary": drill.cluster, "standby": drill.spare}.get(fault):
        site.check_counters()
        site.start_at(drill.clock_s)


def conclude(drill: Drill, file: Path, ending: str) -> Site:
    """Completes or undoes the switch, and returns the primary."""
    words = "link", "promote", file
    if ending == "failover":
        for node in drill.cluster.listeners:
            drill.cluster.stop(node, graceful=True)
        drill.spare.command(*words, "--primary-stopped")
        return drill.spare
    if ending == "--undo":
        done = drill.spare.run(*words, ending)
        require(done.returncode in (0, CONFLICT), "command", done.stderr)
        drill.reached["refused undos" if done.returncode else "undos"] += 1
        if done.returncode == 0:
            return drill.cluster
    drill.spare.command(*words, "--planned")
    drill.reached["switches"] += 1
    # The fence must outlast a restart.
    drill.cluster.check_counters()
    drill.cluster.start_at(drill.clock_s)
    drill.cluster.wait_until_healthy()
    return drill.spare


def check_fenced_backup(drill: Drill) -> None:
    """The old primary's schedule runs once more. Its backup is the latest, but has older data."""
    store = drill.folder / f"both-{drill.generation}"
    newest, _ = (
        json.loads(site.command("backup", "create", store, "--output=json"))["backup"]
        for site in (drill.spare, drill.cluster)
    )
    chosen = json.loads(drill.spare.command("backup", "verify", store, "--output=json"))["backup"]
    equal("fenced", "the default backup", chosen, newest)
    drill.reached["backups of a fenced primary"] += 1


def draw_switch(draw: Draw) -> Arguments:
    if not draw.allows("planned-switches"):
        # Stopping the primary and promoting the standby loses the writes since the last backup.
        return {"has_link": True, "faults": [], "ending": "failover"}
    faults = [
        (
            flag,
            draw.random.randint(1, WRITES[flag]),
            draw.one("command", "primary", "standby", *WRITES),
        )
        for flag in ("--planned", "--undo", "--planned")
        if draw.chance(0.6, "interrupted-switches")
    ]
    if has_link := draw.chance(0.6):
        # The link has made the first copy, so the commands have fewer steps.
        faults = [(flag, math.ceil(write * 0.6), fault) for flag, write, fault in faults]
    return {"has_link": has_link, "faults": faults, "ending": draw.one(*WRITES)}


@procedure(1.7, draw_switch)
def switch(
    drill: Drill,
    has_link: bool,
    faults: list[tuple[str, int, str]],
    ending: str,
    items: Sequence[Change] = (),
    copies_secrets: bool = True,
    reissues: bool = True,
    backs_up_fenced: bool = False,
) -> None:
    """Each fault is a command's flag, its last network write, and what is then killed or run.

    The items change rights after the link's first copy.
    """
    resume(drill)
    get_topic(drill, TOPIC)
    get_queue(drill, QUEUE)
    events.get_store(drill)
    drill.spare.found(drill.clock_s)
    file, is_planned = write_link_file(drill, copies_secrets), ending != "failover"
    with leasing(drill):
        writes, primary = switch_under_load(drill, file, has_link, faults, ending, items)
        if primary is drill.cluster:
            drill.spare.check_counters()
            drill.spare.destroy()
            adopt(drill, writes, is_planned)
            return
        if backs_up_fenced and is_planned:
            check_fenced_backup(drill)
        drill.move_to_spare()
        adopt(drill, writes, is_planned)
        if not copies_secrets:
            take_over_rights(drill, drill.rights, reissues)
        check_restored(drill, drill, drill.snapshot(), is_planned)


def switch_under_load(
    drill: Drill,
    file: Path,
    has_link: bool,
    faults: list[tuple[str, int, str]],
    ending: str,
    changes: Sequence[Change],
) -> tuple[list[Write], Site]:
    """Returns the attempts of the writers, and the final primary."""
    old, new = drill.cluster, drill.spare
    with contextlib.ExitStack() as running:
        if has_link:
            link = new.spawn("link", "link", "run", file)
            running.callback(link.kill)
            link.until("the first backup", lambda: is_caught_up(new, file))
        change_rights(drill, changes)
        drill.disconnect()
        writes = running.enter_context(writing(drill, is_standby=has_link))
        await_writes(drill, writes, old)
        for fault in faults:
            interrupt(drill, file, *fault)
        primary = conclude(drill, file, ending)
        await_writes(drill, writes, primary)
    promoted_s = [it.acknowledged_s for it in writes if it.site is new and it.acknowledged_s]
    last_s = max(it.started_s for it in writes if it.site is old and it.acknowledged_s)
    detail = "the old primary has acknowledged a write after the standby"
    require(all(last_s < it for it in promoted_s), "primaries", detail)
    return writes, primary
