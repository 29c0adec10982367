"""Runs the Kafka scenarios with each seed."""

from collections import Counter

# These modules register the scenarios.
import _kafka_admin  # noqa: F401
import _kafka_groups  # noqa: F401
import _kafka_share  # noqa: F401
from _kafka_intended import INTENDED, NOT_SENT
from _kafka_run import SCENARIOS, Diverged, Failed, Pair, Run, until
from _kafka_wire import Connection, api_name
from _servers import kafka, kontiki
from harness import Failure

# With fewer seeds, some versions may not be drawn.
SEEDS_FOR_ALL_VERSIONS = 100


class Servers:
    """The two servers, and what all scenarios have sent to them."""

    def __init__(self, kafka_port, kafka_login_port, kontiki_port):
        self.ports = Pair(kafka_port, kontiki_port)
        self.login_ports = Pair(kafka_login_port, kontiki_port)
        self.sent, self.met, self.versions = set(), Counter(), {}
        reference, ours = (Connection(port, "setup") for port in self.ports)
        for it in ours.call("ApiVersions", 0)["ApiKeys"]:
            api, versions = (
                api_name(it["ApiKey"]),
                range(it["MinVersion"], it["MaxVersion"] + 1),
            )
            self.versions[api] = [it for it in versions if (api, it) not in NOT_SENT]
        self.leader_epoch = Pair(self.prepare(reference), self.prepare(ours))

    @staticmethod
    def prepare(server):
        """Waits until the coordinators are ready. Returns the leader epoch."""

        def is_ready():
            for kind in 0, 1:
                server.call("FindCoordinator", 3, Key="diff-setup", KeyType=kind)
            request = {"TransactionalId": "diff-setup", "TransactionTimeoutMs": 1_000}
            producer = server.call("InitProducerId", 0, **request)
            group = server.call("OffsetFetch", 7, GroupId="diff-setup", Topics=None)
            found = server.call("Metadata", 7, Topics=[{"Name": "diff-setup"}])
            is_loaded = producer["ErrorCode"] == group["ErrorCode"] == 0
            return is_loaded and found["Topics"][0]["Partitions"]

        epoch = until(is_ready, "the coordinators")[0]["LeaderEpoch"]
        server.call("DeleteTopics", 5, TopicNames=["diff-setup"], TimeoutMs=30_000)
        server.close()
        return epoch


def play(run, function):
    """Returns the lines that describe a failure, or none."""
    try:
        function(run)
    except Diverged:
        pass
    except (Failed, Failure) as failure:
        return [*failure.args, "all requests:", *run.history]
    finally:
        for it in run.client("cleanup") if run.topics else []:
            it.call("DeleteTopics", 5, TopicNames=list(run.topics), TimeoutMs=30_000)
        run.close()
    return []


def results(folder, seeds, prefix):
    """Yields the name and the differences of each comparison."""
    if chosen := [it for it in SCENARIOS if it.__name__.startswith(prefix)]:
        # One node has the replicas and broker ids of one Kafka broker.
        settings = ["--set", "broker.groups.first_wait_ms=0"]
        with kafka(folder) as ports, kontiki(folder, 1, settings) as ours:
            yield from compare(Servers(*ports, ours.kafka), chosen, seeds, prefix)


def compare(servers, chosen, seeds, prefix):
    for seed in seeds:
        lines = []
        for index, function in enumerate(chosen):
            # Scenarios take turns, which keeps 200 seeds within a few minutes.
            if not prefix and (seed - index) % function.period:
                continue
            name = function.__name__
            if failure := play(Run(servers, name, seed), function):
                lines += [f"scripts/differential kafka {seed} 1 {name}", *failure]
        yield f"Kafka seed {seed}", lines
    if len(seeds) >= SEEDS_FOR_ALL_VERSIONS and not prefix:
        advertised = {(api, it) for api, all in servers.versions.items() for it in all}
        unsent = sorted(advertised - servers.sent)
        print(f"Kafka: sent {len(servers.sent)} versions of {len(servers.versions)} APIs")
        for rule in INTENDED:
            if not servers.met[rule]:
                print(f"intended difference not met: {rule.reason}")
        yield "Kafka API versions", [f"{api} {it} was never sent" for api, it in unsent]
