"""Scenarios for consumer groups and their offsets."""

import struct

from _kafka_records import fetch_offsets, offsets
from _kafka_run import scenario, until

SESSION_MS = 600_000
MEMBER_ID_REQUIRED = 79


def subscription(topic, user_data=b""):
    name = struct.pack(">h", len(topic)) + topic.encode()
    return struct.pack(">hi", 0, 1) + name + struct.pack(">i", len(user_data)) + user_data


class Group:
    """The requests that do not depend on a group's protocol."""

    first_commit_version = 0

    def __init__(self, run):
        self.run, self.name = run, run.prefix + "group" + "g" * run.pick(0, 0, 300)
        self.topic = run.create_topic("a", 2)
        self.member, self.epoch, self.instance = "", -1, run.pick(None, None, "static")

    def group(self):
        return self.run.usually(self.name, self.missing(), "")

    def missing(self):
        return f"{self.name}-missing{len(self.run.history)}"

    def store(self):
        """Creates the group. Kafka and Kontiki differ in which failures also do so."""
        topic = {"Name": self.topic, "Partitions": [{"CommittedOffset": 1}]}
        self.run.call("OffsetCommit", GroupId=self.name, Topics=[topic])

    def identity(self):
        run = self.run
        epoch = run.usually(self.epoch, -1, 0, 99)
        return {
            "GroupId": run.usually(self.name, self.name, self.missing()),
            "MemberId": run.usually(self.member, "", "unknown"),
            "GroupInstanceId": run.usually(self.instance, None, ""),
            "GenerationId": epoch,
            "GenerationIdOrMemberEpoch": epoch,
        }

    def find(self):
        run = self.run
        keys = run.some(self.name, self.name + "-other", "")
        kind = run.usually(run.pick(0, 1), 9)
        run.call("FindCoordinator", Key=self.group(), KeyType=kind, CoordinatorKeys=keys)

    def commit(self):
        run, request = self.run, self.identity()
        retention = run.pick(-1, -1, 86_400_000)
        version = run.version("OffsetCommit", self.first_commit_version)
        run.call(
            "OffsetCommit",
            version,
            RetentionTimeMs=retention,
            Topics=offsets(run),
            **request,
        )

    def fetch(self):
        run = self.run
        member = run.pick(None, None, "", self.member)
        epoch = run.pick(-1, -1, 0, self.epoch)
        fetch_offsets(run, self.group(), MemberId=member, MemberEpoch=epoch)

    def describe(self):
        run, names = self.run, list({self.name: 0, self.group(): 0})
        request = {"IncludeAuthorizedOperations": run.pick(False, True)}
        api = run.pick("DescribeGroups", "ConsumerGroupDescribe")
        run.call(api, Groups=names, GroupIds=names, **request)

    def list(self):
        run = self.run
        states = "Stable", "empty", "CompletingRebalance", "Reconciling", ""
        types = run.usually([], ["classic"], ["Consumer"], [""])
        filters = {
            "StatesFilter": run.pick([], run.some(*states)),
            "TypesFilter": types,
        }
        run.call("ListGroups", **filters)

    def delete(self):
        run = self.run
        if run.pick(True, False, False):
            run.call("DeleteGroups", GroupsNames=[self.group()])
            self.describe()
            self.store()
        else:
            run.call("OffsetDelete", GroupId=self.group(), Topics=offsets(run))

    def play(self, steps):
        common = [self.find, self.commit, self.commit, self.fetch, self.fetch]
        common += [self.describe, self.describe, self.list, self.delete]
        for step in self.run.random.choices(steps + common, k=22):
            step()


class ClassicGroup(Group):
    """One member, and at times a second one. Its client id is `main`."""

    def join_request(self, **changes):
        protocol = {"Name": "range", "Metadata": subscription(self.topic)}
        return {
            "GroupId": self.name,
            "SessionTimeoutMs": SESSION_MS,
            "RebalanceTimeoutMs": SESSION_MS,
            "MemberId": self.member,
            "GroupInstanceId": self.instance,
            "ProtocolType": "consumer",
            "Protocols": [protocol],
            "Reason": self.run.pick(None, ""),
        } | changes

    def version(self, api, first_with_instance):
        return self.run.version(api, first_with_instance if self.instance else 0)

    def join(self, **changes):
        run, version = self.run, self.version("JoinGroup", 5)
        request = self.join_request(**changes)
        joined = run.call("JoinGroup", version, **request)
        if joined["ErrorCode"] == MEMBER_ID_REQUIRED:
            request["MemberId"] = joined["MemberId"]
            joined = run.call("JoinGroup", version, **request)
        if joined["ErrorCode"] == 0:
            self.member, self.epoch = joined["MemberId"], joined["GenerationId"]
        elif not changes:
            self.member = ""
        return joined["ErrorCode"] == 0

    def join_and_sync(self):
        # A static member restarts without its member id.
        restart = {"MemberId": ""} if self.instance and self.run.pick(0, 1) else {}
        if self.join(**restart) and self.run.usually(True, False):
            self.sync()

    def join_invalid(self):
        faults = [{"GroupId": ""}, {"MemberId": "unknown"}, {"ProtocolType": ""}]
        faults += [{"SessionTimeoutMs": it} for it in (0, -1, 3_000, 2**31 - 1)]
        faults += [{"Protocols": []}]
        self.join(**self.run.pick(*faults) | self.run.pick(*faults))

    def sync(self):
        run = self.run
        assignment = {"MemberId": self.member, "Assignment": run.pick(b"", bytes(10))}
        run.call(
            "SyncGroup",
            ProtocolType=run.usually("consumer", None, "", "connect"),
            ProtocolName=run.usually("range", None, ""),
            Assignments=run.usually([assignment], []),
            **self.identity(),
        )

    def heartbeat(self):
        self.run.call("Heartbeat", **self.identity())

    def leave(self):
        run, request = self.run, self.identity()
        run.call("LeaveGroup", Members=run.usually([request], []), **request)

    def rebalance(self):
        """A second member joins, and leaves again."""
        run = self.run
        if not self.join():
            return
        request = self.join_request(MemberId="", GroupInstanceId=None)
        version = run.version("JoinGroup", last=3)
        receive = run.send("JoinGroup", version, "second", **request)
        for it in run.client("main"):

            def has_joined(it=it):
                found = it.call("DescribeGroups", 5, Groups=[self.name])
                return len(found["Groups"][0]["Members"]) == 2

            until(has_joined, "the second member")
        # A description would show the new member's id before its own response does.
        run.pick(self.heartbeat, self.sync, self.commit, self.list)()
        rejoin = run.send("JoinGroup", self.version("JoinGroup", 5), **self.join_request())
        second = receive()
        self.epoch = rejoin()["GenerationId"]
        run.pick(self.heartbeat, self.sync, self.commit, self.describe)()
        member = {"MemberId": second["MemberId"]}
        run.call("LeaveGroup", GroupId=self.name, Members=[member], **member)


@scenario
def classic_group(run):
    it = ClassicGroup(run)
    run.pick(it.store, it.join)()
    steps = [it.join_and_sync] * 3 + [it.join_invalid, it.sync, it.heartbeat]
    it.play([*steps, it.heartbeat, it.leave, it.rebalance])


class ConsumerGroup(Group):
    """One member with server-side assignment (KIP-848)."""

    first_commit_version, owned = 9, None

    def send(self, **request):
        request = {"GroupId": self.name, "InstanceId": self.instance} | request
        response = self.run.call("ConsumerGroupHeartbeat", **request)
        if response["ErrorCode"] == 0:
            self.member, self.epoch = request["MemberId"], response["MemberEpoch"]
            if isinstance(response["Assignment"], dict):
                self.owned = response["Assignment"]["TopicPartitions"]

    def join(self, **changes):
        run = self.run
        request = {
            "MemberId": "member",
            "MemberEpoch": 0,
            "RackId": run.usually(None, "rack"),
            "RebalanceTimeoutMs": SESSION_MS,
            "SubscribedTopicNames": run.usually([self.topic], [run.prefix + "missing"]),
            "SubscribedTopicRegex": run.usually(None, ""),
            "ServerAssignor": run.pick(None, "uniform", "range"),
            "TopicPartitions": [],
        }
        self.send(**request | changes)

    def rejoin(self):
        restarts = self.instance and self.run.usually(True, False)
        (self.leave if restarts else self.join)()

    def join_invalid(self):
        refused = {"GroupId": "", "InstanceId": "", "MemberEpoch": -3}
        refused["ServerAssignor"] = self.run.pick("", "none")
        unset = {"RackId": "", "RebalanceTimeoutMs": -1, "SubscribedTopicNames": None}
        faults = self.run.usually(refused, unset, {"TopicPartitions": None})
        self.join(**dict([self.run.pick(*faults.items())]))

    def heartbeat(self):
        run = self.run
        self.send(
            GroupId=self.identity()["GroupId"],
            MemberId=run.usually("member", "unknown", ""),
            MemberEpoch=run.usually(self.epoch, 99),
            RebalanceTimeoutMs=run.pick(-1, -1, SESSION_MS),
            SubscribedTopicNames=run.usually(None, [self.topic], []),
            TopicPartitions=run.pick(None, self.owned),
        )

    def leave(self):
        self.send(MemberId="member", MemberEpoch=-2 if self.instance else -1)
        if self.instance:
            # A static member leaves only to restart.
            self.describe()
            self.join()


@scenario
def consumer_group(run):
    it = ConsumerGroup(run)
    it.join()
    it.play([it.rejoin, it.rejoin, it.join_invalid, it.leave] + [it.heartbeat] * 4)


@scenario
def unnamed_group(run):
    """Consumers that assign their partitions may have an empty `group.id`."""
    it = Group(run)
    it.name = ""
    it.store()
    fetch_offsets(run, "")
    it.list()
    run.call("DescribeGroups", Groups=[""])
    run.call("DeleteGroups", GroupsNames=[""])
