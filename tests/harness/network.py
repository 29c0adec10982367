"""Private network namespaces, for tests that need several hosts."""

import contextlib
import ctypes
import os
import subprocess

from harness import Failure, Word

CLONE_NEWNET = 0x40000000


class Skipped(Exception):
    """The host cannot run the check."""


def run(*command: Word) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"{command[0]} failed:\n{done.stdout}{done.stderr}")


class Network:
    """A network namespace for each node, with one link to a private bridge.

    The calling thread enters the bridge's namespace, and never leaves it.
    """

    def __init__(self) -> None:
        # The start of a command that runs in each node's namespace.
        self.namespaces: dict[int, list[str]] = {}
        self.holders = contextlib.ExitStack()
        try:
            if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
                raise OSError(f"unshare: {os.strerror(ctypes.get_errno())}")
            for line in (
                "ip link set lo up",
                "ip link add name switch up type bridge",
                "ip address add 10.0.0.254/24 dev switch",
                "ip link add name probe type veth",
                "tc qdisc add dev probe root tbf rate 1mbit burst 16k latency 1s",
                "nsenter --version",
            ):
                run(*line.split())
        except (OSError, Failure) as error:
            raise Skipped(
                "needs root (or `unshare --map-root-user`), ip, tc and nsenter, and a "
                f"kernel with bridge, veth and tbf: {error}"
            ) from None

    def add_host(self, node: int) -> str:
        # This process keeps the namespace until its input is closed.
        command = "unshare", "--net", "sh", "-c", "echo && exec cat"
        pipe = subprocess.PIPE
        holder = self.holders.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe))
        if not (holder.stdout and holder.stdout.readline()):
            raise Failure("unshare failed")
        inside = self.namespaces[node] = ["nsenter", "--net", f"--target={holder.pid}"]
        peer = f"peer name eth0 netns {holder.pid}"
        run(*f"ip link add name node{node} up master switch type veth {peer}".split())
        run(*inside, *f"ip address add 10.0.0.{node}/24 dev eth0".split())
        for device in ("lo", "eth0"):
            run(*inside, "ip", "link", "set", device, "up")
        return f"10.0.0.{node}"
