"""Delays the packets between nodes and all syncs, without the cooperation of any broker.

The kernel holds each packet (NFQUEUE) and system call (seccomp) until one process releases it. No
payload is copied. Many kernels lack netem, and LD_PRELOAD would miss Go programs.
"""

import ctypes
import fcntl
import multiprocessing
import os
import platform
import re
import select
import socket
import struct
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from _processes import cpu_seconds, run
from harness import Failure

ROUND_TRIP_MS, SYNC_MS = 2, 5

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x4000_0000
# From linux/netfilter/nfnetlink_queue.h.
NETLINK_NETFILTER, NFQNL_MSG_CONFIG, NFQNL_MSG_VERDICT_BATCH = 12, 2, 3
NFNL_SUBSYS_QUEUE, NFQA_VERDICT_HDR, NF_ACCEPT = 3, 2, 1
# From linux/seccomp.h.
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES = 0xC050_2100, 0xC018_2101, 80
RET_ALLOW, RET_USER_NOTIF, RET_ERRNO = 0x7FFF_0000, 0x7FC0_0000, 0x0005_0000
SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV = 1, 8, 32
SECCOMP, FSYNC, FDATASYNC, MSYNC, OPENAT, PWRITEV2, PRCTL = {
    "x86_64": (317, 74, 75, 26, 257, 328, 157),
    "aarch64": (277, 82, 83, 227, 56, 287, 167),
}.get(platform.machine(), (-1,) * 7)
# The operations of a filter, from linux/bpf_common.h.
LOAD, IF_EQUAL, IF_SET, FINISH = 0x20, 0x15, 0x45, 0x06
# The calls that sync only with a flag: the index of the argument, and the flags. seccomp cannot
# see a descriptor's flags, so a file with O_SYNC or O_DSYNC is delayed when it is opened.
SYNC_FLAGS = {
    OPENAT: (2, os.O_DSYNC),
    PWRITEV2: (5, os.RWF_DSYNC | os.RWF_SYNC),
}


def checked(name: str, result: int) -> int:
    if result < 0:
        raise OSError(f"{name}: {os.strerror(ctypes.get_errno())}")
    return result


def queue_request(kind: int, attributes: dict[int, bytes]) -> bytes:
    """Encodes a netlink request for queue 0. The sizes of the values are multiples of four."""
    body = b"".join(struct.pack("HH", 4 + len(it), key) + it for key, it in attributes.items())
    return struct.pack("IHH12x", 20 + len(body), NFNL_SUBSYS_QUEUE << 8 | kind, 1) + body


def hold_packets(ports: Iterable[int]) -> socket.socket:
    """Enters a new network namespace, and returns the queue of its packets from or to `ports`."""
    checked("unshare", LIBC.unshare(CLONE_NEWNET))
    run("ip", "link", "set", "lo", "up")
    queue = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    queue.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
    bind, only_metadata = struct.pack("B3x", 1), struct.pack("4xB3x", 1)
    length_max, unsegmented = struct.pack("!I", 2**16), struct.pack("!I", 4)
    settings = {1: bind, 2: only_metadata, 3: length_max, 4: unsegmented, 5: unsegmented}
    queue.send(queue_request(NFQNL_MSG_CONFIG, settings))
    for port in ports:
        for end in "--sport", "--dport":
            run("iptables", "-A", "INPUT", "-p", "tcp", end, str(port), "-j", "NFQUEUE")
    return queue


def add_filter(rules: list[tuple[int, int, int, int]], flags: int = 0) -> int:
    """Applies a seccomp filter to this process and its future children."""
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBi", *it) for it in rules))
    program = struct.pack("HP", len(rules), ctypes.addressof(code))
    return checked("seccomp", LIBC.syscall(SECCOMP, SET_MODE_FILTER, flags, program))


def hold_syncs() -> int:
    """Returns a descriptor that receives the syncs of this process and its future children."""
    hold, allow = (FINISH, 0, 0, RET_USER_NOTIF), (FINISH, 0, 0, RET_ALLOW)
    rules = [(LOAD, 0, 0, 0)]
    # Kafka follows each msync with an fsync of the same file. The pair is delayed only once.
    rules += [(IF_EQUAL, 0, 1, MSYNC), (FINISH, 0, 0, RET_ERRNO | 0)]
    for call in FSYNC, FDATASYNC:
        rules += [(IF_EQUAL, 0, 1, call), hold]
    for call, (argument, flags) in SYNC_FLAGS.items():
        rules += [(IF_EQUAL, 0, 4, call), (LOAD, 0, 0, 16 + 8 * argument)]
        rules += [(IF_SET, 0, 1, flags), hold, allow]
    rules.append(allow)
    # Without the second flag, each of Go's preemption signals would restart the delay.
    return add_filter(rules, NEW_LISTENER | WAIT_KILLABLE_RECV)


class Delays:
    """Applies to the calling process and its future children, which lose access to the network."""

    def __init__(self, peer_ports: Iterable[int]) -> None:
        try:
            queue, listener = hold_packets(peer_ports), hold_syncs()
        except (OSError, Failure) as error:
            raise SystemExit(
                "--delays needs root (or `unshare --map-root-user`), ip, ss, iptables, and "
                f"Linux 5.19 with NFQUEUE on x86-64 or Arm64: {error}"
            ) from None
        context = multiprocessing.get_context("fork")
        self.syncs = context.RawValue(ctypes.c_long)
        self.process = context.Process(target=self.release, args=(queue, listener), daemon=True)
        self.process.start()
        # If that process ends, syncs then fail instead of waiting forever.
        queue.close()
        os.close(listener)

    def cpu_seconds(self) -> float:
        return cpu_seconds(filter(None, [self.process.pid]))

    def release(self, queue: socket.socket, listener: int) -> None:
        """Releases each packet and sync when it is due, until the parent process exits."""
        # A real network or disk does not wait for a busy CPU.
        with suppress(PermissionError):
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        parent = multiprocessing.parent_process()
        assert parent
        sources = [queue.fileno(), listener, parent.sentinel]
        # This request lacks only the id of the last packet to accept.
        verdict = {NFQA_VERDICT_HDR: struct.pack("!I4x", NF_ACCEPT)}
        accept = queue_request(NFQNL_MSG_VERDICT_BATCH, verdict)[:-4]
        packets: deque[tuple[float, bytes]] = deque()
        syncs: deque[tuple[float, bytes]] = deque()
        while True:
            now = time.monotonic()
            due = min(packets[0][0] if packets else now + 1, syncs[0][0] if syncs else now + 1)
            ready = select.select(sources, (), (), max(0, due - now))[0]
            now, last_id = time.monotonic(), b""
            for source in ready:
                if source == listener:
                    # A signal can withdraw the call.
                    with suppress(FileNotFoundError):
                        syncs.append((now + SYNC_MS / 1000, sync_response(listener)))
                        self.syncs.value += 1
                elif source == parent.sentinel:
                    return
                else:
                    # The first attribute starts with the packet's id.
                    packets.append((now + ROUND_TRIP_MS / 2000, queue.recv(256)[24:28]))
            while packets and packets[0][0] <= now:
                last_id = packets.popleft()[1]
            if last_id:
                queue.send(accept + last_id)
            while syncs and syncs[0][0] <= now:
                with suppress(FileNotFoundError):
                    fcntl.ioctl(listener, NOTIF_SEND, syncs.popleft()[1])


def sync_response(listener: int) -> bytes:
    """Receives a held call. Its response skips a plain sync, and lets any other call continue."""
    key, call = struct.unpack_from("Q8xi", fcntl.ioctl(listener, NOTIF_RECV, bytes(NOTIF_BYTES)))
    return struct.pack("Q12xI", key, call in SYNC_FLAGS)


def shortest_round_trip_ms(pids: list[int]) -> float:
    """Returns the lowest round-trip time that TCP has measured between any two of the processes."""
    pattern = r"(\S+) +(\S+) +users:.*?pid=(\d+).* minrtt:([\d.]+)"
    sockets = re.findall(pattern, run("ss", "-HOtinp", "state", "established"))
    # Java's sockets have IPv6 addresses, so only the ports are compared.
    ends = {
        (own.rpartition(":")[2], other.rpartition(":")[2]): (int(pid), float(ms))
        for own, other, pid, ms in sockets
        if int(pid) in pids
    }
    links = [end for ports, end in ends.items() if ends.get(ports[::-1], end)[0] != end[0]]
    if {pid for pid, _ in links} != set(pids):
        raise Failure("a node has no TCP connection to another node")
    return min(ms for _, ms in links)


def synchronous_files(pids: list[int]) -> set[tuple[str, int]]:
    """Returns the path and inode of each file that is open with O_SYNC or O_DSYNC."""
    found = set()
    for info in (it for pid in pids for it in Path(f"/proc/{pid}/fdinfo").iterdir()):
        with suppress(OSError):
            if int(info.read_text().split()[3], 8) & os.O_DSYNC:
                file = info.parent.with_name("fd") / info.name
                found.add((os.readlink(file), file.stat().st_ino))
    return found
