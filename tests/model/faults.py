"""Operations on the cluster. None of them may change what any reader sees."""

import json
import shutil

import events
from clients import Clients
from cluster import NODES
from plan import operation
from topic_writers import close_producers
from world import World


@operation("", 1.5, lambda draw: {"node": draw.one(*NODES)})
def reconnect(world: World, node: int) -> None:
    world.clients.close()
    world.clients = Clients(world.cluster, node)


@operation("faults", 1, lambda draw: {"node": draw.one(*NODES)})
def move_leaders(world: World, node: int) -> None:
    described = world.cluster.command("cluster", "describe", "--output=json")
    for shard in json.loads(described)["shards"]:
        if shard["leader"] != node:
            number = str(shard["shard"])
            world.cluster.command("cluster", "transfer-leadership", number, f"--to={node}")
    world.cluster.wait_until_healthy()


@operation(
    "faults",
    0.7,
    lambda draw: {
        "nodes": draw.one([1], [2], [3], list(NODES)),
        "graceful": draw.chance(0.3),
    },
)
def restart(world: World, nodes: list[int], graceful: bool) -> None:
    world.clients.close()
    world.cluster.check_counters()
    for node in nodes:
        world.cluster.stop(node, graceful and len(nodes) == 1)
    world.cluster.start()
    world.clients = Clients(world.cluster, world.clients.node)


@operation("faults", 0.3, lambda draw: {})
def back_up_and_restore(world: World) -> None:
    """Replaces the cluster with a new one that is restored from its backup."""
    # A restore fences transactional producers.
    close_producers(world)
    backups = world.cluster.folder / "backups"
    shutil.rmtree(backups, ignore_errors=True)
    world.cluster.command("backup", "create", str(backups))
    world.clients.close()
    world.cluster.check_counters()
    world.cluster.destroy()
    world.cluster.start()
    # The model expects retention to continue. The drill covers the grace period.
    world.cluster.command("backup", "restore", str(backups), "--allow-expiry")
    world.cluster.wait_until_healthy()
    world.clients = Clients(world.cluster, world.clients.node)
    events.follow_restore(world, world.store.head if world.store else 0)
