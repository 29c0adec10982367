"""Faults of a node's network, disk and CPU. Each lasts for a `with` block."""

import fcntl
import os
import struct
import threading
import time
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from _delays import NOTIF_BYTES, NOTIF_RECV, NOTIF_SEND, hold_syncs
from _processes import run
from _systems import System, host
from harness import Failure
from network import Skipped


def configure(system: System, node: int, *words: str) -> None:
    try:
        run(*system.network.namespaces[node], *words)
    except Failure as error:
        raise Skipped(f"needs {words[0]}, and a kernel that supports its rules: {error}") from None


def unbundle_packets(system: System) -> None:
    """Makes the links carry single packets; otherwise a rule would see 64 KiB as one."""
    for node in system.nodes:
        configure(system, node, *"ip link set eth0 gso_max_segs 1".split())


@contextmanager
def dropping(system: System, node: int, incoming: str = "", outgoing: str = "") -> Iterator[None]:
    """Drops the node's packets that match nftables expressions, unnoticed by their sender."""
    chains = [
        f"chain {hook} {{ type filter hook {hook} device eth0 priority 0; {match} drop; }};"
        for hook, match in (("ingress", incoming), ("egress", outgoing))
        if match
    ]
    configure(system, node, "nft", f"table netdev fault {{ {' '.join(chains)} }}")
    yield
    configure(system, node, "nft", "delete table netdev fault")


@contextmanager
def cut(
    system: System, near: Collection[int], far: Collection[int], is_one_way: bool = False
) -> Iterator[None]:
    """Drops the packets between two groups of nodes, or only those from `near` to `far`."""
    peers = f"{{ {', '.join(map(host, far))} }}"
    incoming = "" if is_one_way else f"ip saddr {peers}"
    with ExitStack() as rules:
        for node in near:
            rules.enter_context(dropping(system, node, incoming, f"ip daddr {peers}"))
        yield


@contextmanager
def limited_links(system: System, nodes: Collection[int], mbit: int) -> Iterator[None]:
    """Limits each direction between any two `nodes`, with a buffer of 100 ms."""
    for node in nodes:
        lines = ["qdisc add dev eth0 root handle 1: htb"]
        limit = f"htb rate {mbit}mbit burst 16k cburst 16k"
        for peer in set(nodes) - {node}:
            lines += [
                f"class add dev eth0 parent 1: classid 1:{peer} {limit}",
                f"qdisc add dev eth0 parent 1:{peer} bfifo limit {mbit * 12_500}",
                f"filter add dev eth0 parent 1: u32 match ip dst {host(peer)} flowid 1:{peer}",
            ]
        for line in lines:
            configure(system, node, "tc", *line.split())
    yield
    for node in nodes:
        configure(system, node, *"tc qdisc del dev eth0 root".split())


class Syncs:
    """Intercepts the syncs of the processes that are started later."""

    CONTINUE = 1

    def __init__(self) -> None:
        try:
            self.listener = hold_syncs()
        except OSError as error:
            raise Skipped(f"needs Linux 5.19 with seccomp, on x86-64 or Arm64: {error}") from None
        self.pid, self.delay_s, self.delayed = 0, 0.0, 0
        threading.Thread(target=self.receive, daemon=True).start()

    def receive(self) -> None:
        while True:
            # A signal can withdraw the call.
            with suppress(FileNotFoundError):
                call = fcntl.ioctl(self.listener, NOTIF_RECV, bytes(NOTIF_BYTES))
                key, thread = struct.unpack_from("QI", call)
                if os.path.exists(f"/proc/{self.pid}/task/{thread}"):
                    self.delayed += 1
                    threading.Timer(self.delay_s, self.release, [key]).start()
                else:
                    self.release(key)

    def release(self, key: int) -> None:
        with suppress(FileNotFoundError):
            fcntl.ioctl(self.listener, NOTIF_SEND, struct.pack("Q12xI", key, self.CONTINUE))

    @contextmanager
    def slow(self, pid: int, delay_s: float) -> Iterator[None]:
        self.pid, self.delay_s = pid, delay_s
        yield
        self.pid = 0


@contextmanager
def limited_cpu(pid: int, cores: float) -> Iterator[None]:
    """Gives a process a quota in each period of 100 ms, as a container's limit does."""
    root, quota = Path("/sys/fs/cgroup"), str(int(cores * 100_000))
    is_unified = (root / "cgroup.controllers").exists()
    controller, file = ("", "cpu.max") if is_unified else ("cpu", "cpu.cfs_quota_us")
    parent = root / controller
    group = parent / f"kontiki-availability-{time.monotonic_ns()}"
    try:
        try:
            group.mkdir()
            (group / file).write_text(quota)
            (group / "cgroup.procs").write_text(str(pid))
        except OSError as error:
            raise Skipped(f"needs root, and the cpu controller of cgroups: {error}") from None
        yield
    finally:
        with suppress(OSError):
            (parent / "cgroup.procs").write_text(str(pid))
        with suppress(OSError):
            group.rmdir()
