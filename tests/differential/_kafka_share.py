"""Scenarios for share groups (KIP-932)."""

import time

from _kafka_admin import GROUP
from _kafka_groups import SESSION_MS
from _kafka_records import batch, fetch_offsets, produce
from _kafka_run import Failed, Pair, side, slow_scenario, until
from _kafka_wire import codec

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
# The session epochs that open and close a share session.
OPEN, CLOSE = 0, -1
LIMITS = {"MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500}
# The time after which a record that has not arrived counts as missing.
DELIVERY_S = 5
# The first value is valid.
CONFIGS = {
    "share.auto.offset.reset": ["earliest", "by_duration:PT1H", "by_duration:", "EARLIEST", "none"],
    "share.delivery.count.limit": ["3", "10", "0", "x"],
    "share.heartbeat.interval.ms": ["6000", "0", "60000"],
    "share.isolation.level": ["read_committed", "READ_COMMITTED", ""],
    "share.partition.max.record.locks": ["200", "4000", "0"],
    "share.record.lock.duration.ms": ["20000", "60000", "0"],
    "share.renew.acknowledge.enable": ["false", "TRUE", "x"],
    "share.session.timeout.ms": ["50000", "0", "2147483647"],
}


def partitions_of(response):
    return [it for topic in response.get("Responses", []) for it in topic["Partitions"]]


def take_records(response):
    """Removes the records from a response, and returns those that the member has acquired.

    Clients skip all others, and do not show how a server has divided them into batches.
    """
    taken = []
    for part in partitions_of(response):
        records = [it for batch in part.pop("Records") or [] for it in batch["Records"]]
        for acquired in part.pop("AcquiredRecords"):
            taken += [
                it | {"Index": it["Offset"], "DeliveryCount": acquired["DeliveryCount"]}
                for it in records
                if acquired["FirstOffset"] <= it["Offset"] <= acquired["LastOffset"]
            ]
    return taken


class ShareGroup:
    """The members, offsets and configs of a group that reads one topic."""

    def __init__(self, run, partitions=2):
        self.run, self.name = run, run.prefix + "group"
        self.topic, self.epochs = run.create_topic("a", partitions), {}

    def group(self):
        return self.run.usually(self.name, f"{self.name}-missing{len(self.run.history)}", "")

    def configure(self, configs, api="IncrementalAlterConfigs", **changes):
        resource = {"ResourceType": GROUP, "ResourceName": self.name}
        resource["Configs"] = [{"Name": it, "Value": configs[it]} | changes for it in configs]
        self.run.call(api, Resources=[resource])

    def join(self, member="member"):
        """Joins, and waits for partitions, which Kafka assigns only after it has stored them."""
        request = {"GroupId": self.name, "MemberId": member, "SubscribedTopicNames": [self.topic]}

        def assigned(server):
            response = {"MemberEpoch": 0}

            def is_complete():
                nonlocal response
                epoch = response["MemberEpoch"]
                response = server.call("ShareGroupHeartbeat", 1, MemberEpoch=epoch, **request)
                return response["ErrorCode"] or response["Assignment"]["TopicPartitions"]

            until(is_complete, "an assignment")
            return response

        responses = Pair(*map(assigned, self.run.client("main")))
        self.run.record("ShareGroupHeartbeat", 1, request)
        joined = self.run.compare("ShareGroupHeartbeat", 1, request | {"MemberEpoch": 0}, responses)
        if joined["ErrorCode"] == 0:
            self.epochs[member] = joined["MemberEpoch"]

    def send(self, **changes):
        request = {"GroupId": self.name, "MemberId": "member"} | changes
        return self.run.call("ShareGroupHeartbeat", **request)

    def join_invalid(self):
        faults = [{"GroupId": ""}, {"MemberId": ""}, {"MemberEpoch": -2}]
        faults += [{"SubscribedTopicNames": it} for it in (None, [])]
        self.send(**{"SubscribedTopicNames": [self.topic]} | self.run.pick(*faults))

    def heartbeat(self):
        run = self.run
        response = self.send(
            GroupId=self.group(),
            MemberId=run.usually("member", "unknown", ""),
            MemberEpoch=run.usually(self.epochs.get("member", 1), 99),
            SubscribedTopicNames=run.pick(None, None, [self.topic]),
        )
        if response["ErrorCode"] == 0:
            self.epochs["member"] = response["MemberEpoch"]

    def leave(self):
        self.send(MemberId=self.run.usually("member", "unknown"), MemberEpoch=-1)

    def describe(self):
        run, names = self.run, list({self.name: 0, self.group(): 0})
        api = run.pick(*["ShareGroupDescribe"] * 3, "DescribeGroups", "ConsumerGroupDescribe")
        operations = run.pick(False, True)
        run.call(api, Groups=names, GroupIds=names, IncludeAuthorizedOperations=operations)

    def list(self):
        states = self.run.pick([], [], ["Stable"], ["empty"])
        types = self.run.pick([], ["share"], ["Share", "classic"], ["consumer"])
        self.run.call("ListGroups", StatesFilter=states, TypesFilter=types)

    def delete(self):
        self.run.call("DeleteGroups", GroupsNames=[self.group()])
        self.describe()

    def describe_offsets(self):
        run = self.run
        # For a partition that does not exist, Kafka retries for 30 s.
        topic = {"TopicName": run.topic_name(), "Partitions": run.some(0, 1)}
        group = {"GroupId": self.group(), "Topics": run.pick([topic], [topic], None, [])}
        run.call("DescribeShareGroupOffsets", Groups=[group])

    def alter_offsets(self):
        run = self.run
        starts = [{"PartitionIndex": it, "StartOffset": run.pick(0, 1)} for it in run.partitions()]
        topics = run.usually([{"TopicName": run.topic_name(), "Partitions": starts}], [])
        run.call("AlterShareGroupOffsets", GroupId=self.group(), Topics=topics)
        self.describe_offsets()

    def delete_offsets(self):
        topics = self.run.usually([{"TopicName": self.run.topic_name()}], [])
        self.run.call("DeleteShareGroupOffsets", GroupId=self.group(), Topics=topics)
        self.describe_offsets()

    def write(self, index=0):
        """Returns the number of records."""
        sent = batch(self.run, is_plain=True)
        produce(self.run, self.topic, {index: [sent]}, 12)
        return len(sent["Records"])

    def use_as_consumer_group(self):
        run = self.run
        topics = [run.topic(self.topic) | {"Partitions": [{"CommittedOffset": 1}]}]
        classic = {"SessionTimeoutMs": SESSION_MS, "RebalanceTimeoutMs": SESSION_MS}
        classic |= {"ProtocolType": "consumer", "Protocols": [{"Name": "range"}]}
        consumer = {"MemberId": "consumer", "RebalanceTimeoutMs": SESSION_MS}
        consumer |= {"SubscribedTopicNames": [self.topic], "TopicPartitions": []}
        api, request = run.pick(
            ("JoinGroup", classic),
            ("ConsumerGroupHeartbeat", consumer),
            ("OffsetCommit", {"Topics": topics}),
            ("OffsetDelete", {"Topics": topics}),
        )
        run.call(api, GroupId=self.name, **request)
        fetch_offsets(run, self.name)


@slow_scenario
def share_group(run):
    it = ShareGroup(run)
    it.join()
    steps = [it.join, it.heartbeat, it.describe, it.leave] * 2
    for step in run.random.choices([*steps, it.join_invalid, it.list], k=20):
        step()
    run.pick(it.alter_offsets, it.delete_offsets, it.delete)()


@slow_scenario
def share_offsets(run):
    it = ShareGroup(run)
    it.write(0)
    it.write(1)
    steps = [it.alter_offsets, it.describe_offsets] * 2
    steps += [it.delete_offsets, it.describe, it.list, it.delete]
    for step in [it.alter_offsets, *run.random.choices(steps, k=8)]:
        step()


@slow_scenario
def share_names(run):
    """Groups of all types have one namespace."""
    it = ShareGroup(run)
    it.join()
    for step in [it.use_as_consumer_group] * 3 + [it.leave] + [it.use_as_consumer_group] * 2:
        step()
    it.name = run.prefix + "consumers"
    if run.pick(True, False):
        topics = [{"Name": it.topic, "Partitions": [{"CommittedOffset": 1}]}]
        run.call("OffsetCommit", 9, GroupId=it.name, Topics=topics)
    else:
        request = {"MemberId": "consumer", "RebalanceTimeoutMs": SESSION_MS, "TopicPartitions": []}
        run.call(
            "ConsumerGroupHeartbeat", GroupId=it.name, SubscribedTopicNames=[it.topic], **request
        )
    it.join()
    run.call("ShareGroupDescribe", GroupIds=[it.name])
    for step in it.heartbeat, it.describe_offsets, it.alter_offsets, it.delete_offsets, it.list:
        step()


@slow_scenario
def share_configs(run):
    it = ShareGroup(run)
    resource = {"ResourceType": GROUP, "ResourceName": it.name, "ConfigurationKeys": list(CONFIGS)}
    for name in run.random.choices(list(CONFIGS), k=8):
        api = run.usually("IncrementalAlterConfigs", "AlterConfigs")
        value = run.pick(CONFIGS[name][0], *CONFIGS[name])
        it.configure({name: value}, api, ConfigOperation=run.usually(0, 1, 2))
        run.call("DescribeConfigs", Resources=[resource])


class Member:
    """The share session of one member, and the delivery counts of the records that it holds."""

    def __init__(self, group, name):
        self.run, self.group, self.name = group.run, group, name
        self.epochs, self.held = [OPEN, OPEN], {}
        group.join(name)

    def request(self, batches=(), **changes):
        partition = {"PartitionIndex": 0, "AcknowledgementBatches": list(batches)}
        topics = [self.run.topic(self.group.topic) | {"Partitions": [partition]}]
        request = {"GroupId": self.group.name, "MemberId": self.name, "Topics": topics}
        return request | {"ShareSessionEpoch": Pair(*self.epochs)} | LIMITS | changes

    def send(self, index, api, version, request):
        """Sends a request to one server, and follows the session's epoch."""
        request = side(request, index)
        response = self.run.client(self.name)[index].call(api, version, **request)
        if response["ErrorCode"] == 0:
            self.epochs[index] = request["ShareSessionEpoch"] + 1
        return response

    def call(self, api, batches=(), **changes):
        """Compares the responses, and then all records that the member can get."""
        run, version = self.run, self.run.version(api, 2 if changes.get("IsRenewAck") else 1)
        request = codec(api + "Request", version).complete(self.request(batches, **changes))
        run.record(api, version, request)
        responses = Pair(*(self.send(index, api, version, request) for index in (0, 1)))
        taken = [take_records(it) if api == "ShareFetch" else [] for it in responses]
        run.compare(api, version, side(request, 0), responses)
        if responses.kafka["ErrorCode"]:
            return
        code = "AcknowledgeErrorCode" if api == "ShareFetch" else "ErrorCode"
        if not any(it[code] for it in partitions_of(responses.kafka)):
            self.settle(batches)
        if request["ShareSessionEpoch"] == CLOSE:
            self.settle([acknowledgement(it, it, [RELEASE]) for it in self.held])
        elif api == "ShareFetch":
            self.receive(version, taken)

    def receive(self, version, taken):
        """Fetches until the waiting records have arrived, because a response may have only some."""
        for index, records in enumerate(taken):
            deadline = time.monotonic() + DELIVERY_S
            while len(records) < self.group.waiting and time.monotonic() < deadline:
                request = self.request(MaxWaitMs=100, MinBytes=1)
                records += take_records(self.send(index, "ShareFetch", version, request))
        delivered = Pair(*({"Delivered": it} for it in taken))
        self.run.compare("ShareFetch", version, side(self.request(), 0), delivered)
        if len(taken[0]) != self.group.waiting:
            raise Failed(f"expected {self.group.waiting} records, but both delivered {taken[0]}")
        self.held |= {it["Offset"]: it["DeliveryCount"] for it in taken[0]}
        self.group.waiting = 0

    def settle(self, batches):
        for it in batches:
            offsets, types = range(it["FirstOffset"], it["LastOffset"] + 1), it["AcknowledgeTypes"]
            for offset, kind in zip(offsets, types * len(offsets), strict=False):
                if kind != RENEW and offset in self.held:
                    is_last = self.held.pop(offset) >= self.group.delivery_limit
                    self.group.waiting += kind == RELEASE and not is_last

    def fetch(self):
        self.call("ShareFetch", ShareAcquireMode=self.run.pick(0, 1))

    def acknowledge(self):
        run = self.run
        if not self.held:
            self.group.waiting += self.group.write()
            self.fetch()
        first = last = run.pick(*self.held)
        while last + 1 in self.held and run.pick(True, True, False):
            last += 1
        kinds = ACCEPT, RELEASE, RELEASE, RELEASE, REJECT, RENEW
        types = [run.pick(*kinds) for _ in range(run.pick(1, last - first + 1))]
        api, request = run.pick("ShareFetch", "ShareAcknowledge"), {}
        if RENEW in types:
            request = {"IsRenewAck": True} | dict.fromkeys(LIMITS, 0)
        self.call(api, [acknowledgement(first, last, types)], **request)

    def acknowledge_invalid(self):
        run, held = self.run, min(self.held, default=0)
        # Kafka ignores the offsets below the group's start, and Kontiki refuses them too.
        offsets = range(held, max(self.held) + 3) if self.held else [1_000]
        free = run.pick(*(it for it in offsets if it not in self.held))
        batches = run.pick(
            *[[acknowledgement(free, free, [run.pick(ACCEPT, RELEASE)])]] * 4,
            [acknowledgement(held + 1, held, [ACCEPT])],
            [acknowledgement(held, held, run.pick([], [9], [RENEW], [ACCEPT] * 2))],
            [acknowledgement(held, held + 1, [ACCEPT])] * 2,
        )
        self.call(run.pick("ShareFetch", "ShareAcknowledge"), batches)

    def send_invalid(self):
        run = self.run
        faults = [{"ShareSessionEpoch": 99}]
        faults += [{"ShareSessionEpoch": 1} | it for it in ({"GroupId": None}, {"MemberId": ""})]
        faults += [{"MemberId": "unknown", "ShareSessionEpoch": it} for it in (1, CLOSE)]
        faults += [{"ShareSessionEpoch": OPEN, "batches": [acknowledgement(0, 0, [ACCEPT])]}]
        self.call(run.pick("ShareFetch", "ShareAcknowledge"), **run.pick(*faults))

    def read_unknown(self):
        """Names a topic or a partition that does not exist, in a session of its own."""
        run = self.run
        topic = run.topic(self.group.topic) | {"Partitions": [{"PartitionIndex": 9}]}
        topic |= run.pick({}, {"TopicId": "5" * 32})
        request = self.request(MemberId="stray", ShareSessionEpoch=OPEN, Topics=[topic])
        run.call("ShareFetch", client="stray", **request | {"MaxWaitMs": 100, "MinBytes": 1})
        topic["Partitions"][0]["AcknowledgementBatches"] = [acknowledgement(0, 0, [ACCEPT])]
        run.call("ShareAcknowledge", client="stray", **request | {"ShareSessionEpoch": 1})

    def close(self):
        self.call(self.run.pick("ShareFetch", "ShareAcknowledge"), ShareSessionEpoch=CLOSE)


def acknowledgement(first, last, types):
    return {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types}


class Queue(ShareGroup):
    """A group that reads one partition. It counts the records that wait for a delivery."""

    def __init__(self, run):
        super().__init__(run, partitions=1)
        self.delivery_limit = run.pick(2, 3)
        configs = {"share.delivery.count.limit": str(self.delivery_limit)}
        configs["share.auto.offset.reset"] = run.pick("earliest", "by_duration:P1D")
        configs["share.record.lock.duration.ms"] = "60000"
        configs["share.renew.acknowledge.enable"] = run.pick("true", "true", "false")
        self.configure(configs)
        self.waiting = self.write() + self.write()
        if run.pick(True, False, False):
            topic = {"TopicName": self.topic, "Partitions": [{"StartOffset": 1}]}
            run.call("AlterShareGroupOffsets", GroupId=self.name, Topics=[topic])
            self.waiting -= 1

    def progress(self):
        group = {"GroupId": self.name, "Topics": None}
        self.run.call("DescribeShareGroupOffsets", Groups=[group])


@slow_scenario
def share_records(run):
    group = Queue(run)
    members = [Member(group, name) for name in ("member", "second")]
    members[0].fetch()
    for it in run.random.choices(members, weights=(3, 1), k=24):
        steps = [it.acknowledge] * 5 + [it.fetch] * 2
        run.pick(*steps, it.acknowledge_invalid, it.send_invalid, it.close, group.progress)()
    members[0].read_unknown()
