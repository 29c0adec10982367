"""Runs real nodes of the binary `$KONTIKI_BIN` on free loopback ports."""

import os
import random
import signal
import socket
import subprocess
import time

import kontiki


def wait_until(condition, timeout=90):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)
    return result


def free_ports(count):
    # Below the ephemeral range, so that no outgoing connection takes the port of a stopped node.
    ports = set()
    while len(ports) < count:
        port = random.randrange(10_000, 11_000)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        ports.add(port)
    return list(ports)


class Cluster:
    """A cluster whose nodes are numbered from 0, in the order of `addresses`."""

    def __init__(self, directory, *, nodes=3, settings=(), security=None):
        self.binary = os.environ["KONTIKI_BIN"]
        self.directory = directory
        self.settings = ["cluster.founding_wait_ms=0", *settings]
        self.security = security or kontiki.Security()
        ports = [f"127.0.0.1:{port}" for port in free_ports(3 * nodes)]
        self.addresses, self.peers, self.http = ports[0::3], ports[1::3], ports[2::3]
        self.processes = {}
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith("KONTIKI_")}

    def __enter__(self):
        try:
            self.heal()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in list(self.processes):
            self.kill(node)

    def client(self, bootstrap=None, **options):
        """Returns a client that uses node 0 until that fails."""
        return kontiki.Client(bootstrap or self.addresses, **{"security": self.security, **options})

    def cli(self, *arguments, input=None, environment=None):
        """Runs the command line, and returns its output."""
        command = [self.binary, f"--bootstrap={','.join(self.addresses)}", *arguments]
        environment = {**self.environment, **(environment or {})}
        return subprocess.run(
            command, input=input, env=environment, stdout=subprocess.PIPE, text=True, check=True
        ).stdout

    def start(self, node):
        members = ",".join(f"{i + 1}={peer}" for i, peer in enumerate(self.peers))
        command = [
            self.binary,
            "server",
            f"--node-id={node + 1}",
            f"--data-dir={self.directory}/node-{node}",
            f"--client-listen={self.addresses[node]}",
            f"--peer-listen={self.peers[node]}",
            f"--http-listen={self.http[node]}",
            f"--initial-members={members}",
            f"--parent-pid={os.getpid()}",
            *(f"--set={setting}" for setting in self.settings),
        ]
        with open(f"{self.directory}/node-{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def pause(self, node):
        """Makes a node hang, with its connections open."""
        self.processes[node].send_signal(signal.SIGSTOP)
        os.waitpid(self.processes[node].pid, os.WUNTRACED)

    def heal(self):
        """Starts or resumes every node, and waits until each serves calls."""
        for node in range(len(self.addresses)):
            if node in self.processes:
                self.processes[node].send_signal(signal.SIGCONT)
            else:
                self.start(node)
        for node in self.processes:
            wait_until(lambda node=node: self._serves(node))

    def _serves(self, node):
        if self.processes[node].poll() is not None:
            with open(f"{self.directory}/node-{node}.log") as log:
                raise AssertionError(f"node {node} has exited: {log.read()[-2000:]}")
        with self.client(self.addresses[node]) as client:
            try:
                client.connection.node()
            except kontiki.UnavailableError:
                return False
        return True
