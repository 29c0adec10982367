"""The clients of a row, and the figures that follow from their events."""

import itertools
import json
import statistics
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

import programs
from _processes import descendants, run
from _systems import JAAS, System, host, tls_variables
from harness import Program
from programs import INTERVAL_S, PASSWORD, USER, kafka_login

JAVA_LOGIN = f'{JAAS} username="{USER}" password="{PASSWORD}";'


@dataclass(frozen=True)
class Kind:
    """A client. Its name is also that of its topic or queue."""

    name: str
    # A function in programs.py, or "java".
    program: str
    protocol: str
    settings: Mapping[str, Any] = field(default_factory=dict)
    # Whether it prefers another node to the one that has the fault.
    is_elsewhere: bool = False


CLIENTS = (
    Kind("librdkafka", "librdkafka", "kafka"),
    Kind("java", "java", "kafka"),
    Kind("pika", "pika", "amqp"),
    Kind("pika-elsewhere", "pika", "amqp", is_elsewhere=True),
    Kind("celery", "celery", "amqp"),
    Kind("boto3", "boto3", "sqs"),
    Kind("rust", "rust", "topic"),
    Kind("python", "python", "queue"),
)


class Client:
    """A running program. `nodes` are in its order of preference."""

    def __init__(
        self, kind: Kind, system: System, nodes: Sequence[int], java: Sequence[str] = ()
    ) -> None:
        self.kind, self.name, self.node = kind, kind.name, nodes[0]
        addresses = [system.address(kind.protocol, it) for it in nodes]
        settings = {**system.settings.get(kind.program, {}), **kind.settings}
        setup = asdict(programs.Setup(kind.name, addresses, settings, system.authority))
        command = [sys.executable, programs.__file__, kind.program, json.dumps(setup)]
        if kind.program == "java":
            settings |= {"bootstrap.servers": ",".join(addresses), "sasl.jaas.config": JAVA_LOGIN}
            settings |= kafka_login(system.authority)
            if system.authority:
                settings["ssl.truststore.type"] = "PEM"
                settings["ssl.truststore.location"] = system.authority
            command = [*java, kind.name, str(round(INTERVAL_S * 1000))]
            command += [f"{name}={value}" for name, value in settings.items()]
        login = {"KONTIKI_USER": USER, "KONTIKI_PASSWORD": PASSWORD, "no_proxy": "*"}
        login |= tls_variables(system.authority)
        self.program = Program(system.folder / f"{kind.name}.log", *command, env=login)
        self.position = 0
        self.log: dict[str, list[tuple[float, str]]] = defaultdict(list)

    def events(self, name: str) -> list[tuple[float, str]]:
        """Returns the time and detail of each event so far."""
        with self.program.log.open("rb") as file:
            file.seek(self.position)
            data = file.read()
        complete = data[: data.rfind(b"\n") + 1]
        self.position += len(complete)
        for line in complete.decode(errors="replace").splitlines():
            if line.startswith("@ "):
                _, time, event, detail = line.split(" ", 3)
                self.log[event].append((float(time), detail))
        return self.log[name]

    def first(self, name: str) -> dict[str, float]:
        """Returns the time of each message's first event."""
        return {number: time for time, number in reversed(self.events(name))}

    def has_progress(self, since: float, count: int = 5) -> bool:
        """Whether messages that were sent since then have been acknowledged and received."""
        sent = {number for time, number in self.events("sent") if time > since}
        return len(sent & {*self.first("acknowledged")} & {*self.first("received")}) >= count

    def is_connected(self) -> bool:
        sockets = run("ss", "-Htnp", "dst", host(self.node))
        pid = self.program.process.pid
        return any(f"pid={it}," in sockets for it in [pid, *descendants([pid])])

    def pause(self, name: str, start: float, end: float) -> tuple[float, float]:
        """Returns the length and the start of the longest time without a new message."""
        times = sorted(it for it in self.first(name).values() if start < it < end)
        return max((b - a, a) for a, b in itertools.pairwise([start, *times, end]))

    def median_s(self, start: float, end: float) -> float:
        """Returns the median time until the acknowledgement, of the messages sent in a period."""
        done, never = self.first("acknowledged"), float("inf")
        sent = self.first("sent").items()
        waits = [done.get(it, never) - time for it, time in sent if start <= time < end]
        return statistics.median(waits or [never])

    def longest_wait_s(self, start: float, end: float) -> float:
        """Returns the longest time until a first delivery, of the messages in a period."""
        done, never = self.first("received"), float("inf")
        spans = ((time, done.get(it, never)) for it, time in self.first("sent").items())
        return max((b - a for a, b in spans if a < end and b > start), default=never)

    def missing(self) -> set[str]:
        return {*self.first("acknowledged")} - {*self.first("received")}

    def duplicates(self) -> int:
        return len(self.events("received")) - len(self.first("received"))
