"""Sends each request to Kafka and to Kontiki, and compares the responses."""

import random
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, NamedTuple

from _kafka_conditions import ABSENT
from _kafka_intended import INTENDED, ISSUED
from _kafka_wire import NO_ID, Connection, codec
from harness import wait_until

# The fields that identify an item of a list. Kafka's lists have no defined order.
KEYS = """Name Topic TopicName GroupId TransactionalId User ResourceName ResourceType
    PatternType Principal Operation PermissionType Entity EntityType Key ApiKey
    PartitionIndex Partition PartitionId Index BatchIndex Mechanism
    FirstOffset""".split()
ISSUED_KEYS = ["MemberId", "TopicId", "ProducerId"]
# The start of every name, so that a scenario can ignore the objects of the others.
PREFIX = "diff-"
# Kafka responds to these before its broker has applied the change.
CONTROLLER_WRITES = """CreateTopics DeleteTopics CreatePartitions AlterConfigs
    IncrementalAlterConfigs CreateAcls DeleteAcls AlterClientQuotas
    AlterUserScramCredentials AlterPartitionReassignments""".split()
CONCURRENT = 51
BARRIERS = count(1_000_000)
SCENARIOS = []


def scenario(function, period=2):
    """Registers a scenario. Unless it is selected by name, it gets one in `period` seeds."""
    function.period = period
    SCENARIOS.append(function)
    return function


slow_scenario = partial(scenario, period=10)


class Pair(NamedTuple):
    """A value that differs between the servers. In a request, each gets its own."""

    kafka: Any
    kontiki: Any


def side(value, index):
    if isinstance(value, Pair):
        return value[index]
    if isinstance(value, dict):
        return {name: side(item, index) for name, item in value.items()}
    return [side(item, index) for item in value] if isinstance(value, list) else value


@dataclass
class Difference:
    """One field in which two responses differ."""

    path: str
    kafka: Any
    kontiki: Any
    scenario: str
    history: list
    version: int
    request: dict
    # The structures that contain the field, innermost first, as pairs.
    parents: tuple

    def field(self, name, index=0):
        """Returns the nearest field of this name in Kafka's response."""
        return next((it[index][name] for it in self.parents if name in it[index]), None)

    def partition(self):
        """Returns the part of the request that this part of the response answers."""
        names = "PartitionIndex", "Partition", "Index"
        index = next(it for it in map(self.field, names) if it is not None)
        topic = (self.request.get("Topics") or self.request["TopicData"])[0]
        partitions = topic.get("Partitions") or topic["PartitionData"]
        return next(it for it in partitions if index in map(it.get, names))

    def follows(self, api):
        return any(line.startswith(api) for line in self.history)

    def batch(self):
        return (self.partition()["Records"] or [{}])[0]


class Failed(Exception):
    """The responses have a difference that is not intended."""


class Diverged(Exception):
    """After an intended difference, the servers no longer have the same state."""


until = partial(wait_until, timeout_s=60, pause_s=0.002)


class Run:
    """One scenario with one seed."""

    def __init__(self, servers, name, seed):
        self.servers, self.random = servers, random.Random(f"{name} {seed}")
        self.name, self.prefix = name, f"{PREFIX}{name}-{seed}-"
        self.connections, self.history, self.topics = {}, [], {}
        # Kafka's value for each one that Kontiki has issued, by field.
        self.issued = {}
        self.is_unusual = False

    def pick(self, *options):
        return self.random.choice(options)

    def usually(self, value, *others):
        """A request gets one unusual value, because errors have no defined order."""
        if self.is_unusual or self.random.random() < 0.88:
            return value
        self.is_unusual = True
        return self.pick(*others)

    def some(self, *options):
        """Returns one or two of the options, or rarely none."""
        size = min(self.usually(self.pick(1, 2), 0, 1, 1), len(options))
        return self.random.sample(options, size)

    def version(self, api, first=0, last=99):
        versions = [it for it in self.servers.versions[api] if first <= it <= last]
        return self.pick(*versions)

    def client(self, name, ports=None):
        """Returns the connections of the client with this id."""
        if name not in self.connections:
            ports = ports or self.servers.ports
            self.connections[name] = Pair(*(Connection(it, name) for it in ports))
        return self.connections[name]

    def close(self):
        for pair in self.connections.values():
            pair.kafka.close()
            pair.kontiki.close()

    def record(self, api, version, request):
        self.is_unusual = False
        self.servers.sent.add((api, version))
        self.history.append(f"{api} v{version} {request}")

    def send(self, api, version=None, client="main", **request):
        """Sends a request. Returns a function that compares the responses."""
        version = self.version(api) if version is None else version
        request = codec(api + "Request", version).complete(request)
        self.record(api, version, request)
        for index, connection in enumerate(self.client(client)):
            connection.send(api, version, side(request, index))

        def receive():
            responses = Pair(*(it.receive() for it in self.client(client)))
            # Kafka aborts an open transaction first, and makes the client retry.
            while api == "InitProducerId" and responses.kafka["ErrorCode"] == CONCURRENT:
                retry = self.client(client).kafka.call(api, version, **side(request, 0))
                responses = responses._replace(kafka=retry)
            if api in CONTROLLER_WRITES:
                self.wait_for_metadata()
            return self.compare(api, version, side(request, 0), responses)

        return receive

    def call(self, api, version=None, client="main", **request):
        """Returns Kafka's response, with a `Pair` wherever Kontiki's differs."""
        return self.send(api, version, client, **request)()

    def wait_for_metadata(self):
        """Waits until Kafka has applied a later change, and so all earlier ones."""
        kafka, rate = self.client("main").kafka, next(BARRIERS)
        entity = {"EntityType": "client-id", "EntityName": PREFIX, "Match": PREFIX}
        change = {
            "Entity": [entity],
            "Ops": [{"Key": "producer_byte_rate", "Value": rate}],
        }
        kafka.call("AlterClientQuotas", 1, Entries=[change])

        def is_applied():
            found = kafka.call("DescribeClientQuotas", 1, Components=[entity])
            return any(it["Values"][0]["Value"] == rate for it in found["Entries"])

        until(is_applied, "Kafka's metadata")

    def compare(self, api, version, request, responses):
        found = []

        def report(path, kafka, kontiki, parents):
            found.append(
                Difference(
                    path,
                    kafka,
                    kontiki,
                    self.name,
                    self.history,
                    version,
                    request,
                    parents,
                )
            )

        merged = self.merge(api, *responses, (), report)
        rules = [next((it for it in INTENDED if it.matches(d)), None) for d in found]
        unintended = [it for it, rule in zip(found, rules, strict=True) if not rule]
        if unintended:
            self.fail(unintended, responses)
        self.servers.met.update(filter(None, rules))
        if any(rule and rule.diverges for rule in rules):
            raise Diverged
        return merged

    def fail(self, differences, responses):
        first = differences[0]
        raise Failed(
            *(f"{d.path}: Kafka {d.kafka!r}, Kontiki {d.kontiki!r}" for d in differences),
            f"request: v{first.version} {first.request}",
            f"Kafka:   {responses.kafka}",
            f"Kontiki: {responses.kontiki}",
        )

    def merge(self, path, kafka, kontiki, parents, report):
        if isinstance(kafka, dict) and isinstance(kontiki, dict):
            parents, merged = ((kafka, kontiki), *parents), dict(kafka)
            # With different error codes, the other fields are not comparable.
            has_same_code = kafka.get("ErrorCode") == kontiki.get("ErrorCode")
            for name in kafka if has_same_code else ["ErrorCode"]:
                values = kafka.get(name, 0), kontiki.get(name, 0)
                merged[name] = self.merge(f"{path}.{name}", *values, parents, report)
            return merged
        if isinstance(kafka, list) and isinstance(kontiki, list):
            if any(isinstance(it, dict) for it in kafka + kontiki):
                ours, theirs = self.by_key(kontiki, self.issued), self.by_key(kafka, {})
                pairs = [(theirs.get(key, ABSENT), ours.get(key, ABSENT)) for key in theirs | ours]
                return [self.merge(path, *it, parents, report) for it in pairs]
            kafka, kontiki = sorted(kafka), sorted(kontiki)
        if not self.is_same(path.rpartition(".")[2], kafka, kontiki):
            report(path, kafka, kontiki, parents)
        return kafka if kafka == kontiki else Pair(kafka, kontiki)

    def is_same(self, name, kafka, kontiki):
        """An id that a server issues must always correspond to the same other one."""
        if name not in ISSUED or {kafka, kontiki} & {None, "", -1, NO_ID, ABSENT}:
            return kafka == kontiki
        if self.issued.setdefault((ISSUED[name], kontiki), kafka) != kafka:
            return False
        return self.issued.setdefault((ISSUED[name], "Kafka", kafka), kontiki) == kontiki

    def by_key(self, items, issued):
        result = {}
        for item in items:
            key = [item[name] for name in KEYS if item.get(name) is not None]
            if "Entity" in item:
                key = sorted(str(tuple(it.values())) for it in item["Entity"])
            if not key and "BaseOffset" not in item:
                names = [name for name in ISSUED_KEYS if name in item][:1]
                key = [issued.get((it, item[it]), item[it]) for it in names]
            if PREFIX not in str(key) or self.prefix in str(key):
                repeats = sum(it[0] == str(key) for it in result)
                result[str(key), repeats] = item
        return result

    def create_topic(self, name, partitions, configs=()):
        """Creates a topic, and returns its name."""
        name = self.prefix + name
        topic = {"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1}
        topic["Configs"] = [{"Name": key, "Value": value} for key, value in configs]
        self.topics[name] = NO_ID
        created = self.call("CreateTopics", 7, Topics=[topic])
        self.topics[name] = created["Topics"][0]["TopicId"]
        return name

    def topic(self, name):
        """Returns the fields that identify a topic in any request."""
        unknown = self.pick(NO_ID, "5" * 32)
        return {"Name": name, "Topic": name, "TopicId": self.topics.get(name, unknown)}

    def topic_name(self):
        return self.usually(self.pick(*self.topics), self.prefix + "missing", "")

    def partitions(self):
        """Returns some of the partition numbers 0 and 1, or invalid ones."""
        return self.some(*self.usually((0, 1), (0, 9), (-1, 1)))
