"""Real nodes, and clients of the package for them."""

from functools import partial

import harness

import kontiki

wait_until = partial(harness.wait_until, pause_s=0.02)


class Cluster:
    """A cluster whose nodes are numbered from 0, in the order of `addresses`."""

    def __init__(self, directory, *, nodes=3, settings=(), security=None):
        settings = ["cluster.founding_wait_ms=0", *settings]
        self.servers = harness.ServerCluster(directory, *settings, nodes=nodes)
        self.security = security or kontiki.Security()
        self.addresses = self.servers.addresses("client").split(",")
        self.environment = self.servers.environment

    def __enter__(self):
        try:
            self.heal()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.servers.close()

    def client(self, bootstrap=None, **options):
        """Returns a client that uses node 0 until that fails."""
        return kontiki.Client(bootstrap or self.addresses, **{"security": self.security, **options})

    def cli(self, *arguments, input="", environment=None):
        done = self.servers.run(*arguments, data=input, env=environment)
        assert done.returncode == 0, done.stderr

    def kill(self, node):
        self.servers.kill(node + 1)

    def pause(self, node):
        self.servers.pause(node + 1)

    def heal(self):
        """Starts or resumes every node, and waits until each serves calls."""
        self.servers.start()
        for address in self.addresses:
            wait_until(partial(self._connect, address), retry_on=(kontiki.UnavailableError,))

    def _connect(self, address):
        self.servers.check_running()
        with self.client(address) as client:
            return client.connection.node()
