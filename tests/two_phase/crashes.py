"""Kills docs/clients/python/two_phase.py at each step, and checks that SQLite and the
queue agree after recovery.

Usage: python crashes.py 127.0.0.1:9640

scripts/examples runs this next to the example. A step is an SQL statement, a request or
a response. The example runs in a child process that prints each step and sends itself a
signal just before the chosen one.
"""

import dataclasses
import itertools
import os
import signal
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Awaitable, Callable
from unittest import mock

import grpc
import two_phase

import kontiki
from kontiki.v1 import queue_pb2 as queues
from kontiki.v1 import transactions_pb2 as tx
from kontiki.v1.queue_pb2_grpc import QueueStub
from kontiki.v1.transactions_pb2_grpc import TransactionsStub

ORDER = "order-17"
TIMEOUT_S = 120


def child(address: str, path: str, queue: str, at: str, how: str, *names: str) -> None:
    """Runs the example, and raises the signal `how` before step number `at`."""
    numbers = itertools.count()

    def step(name: str) -> None:
        if next(numbers) == int(at):
            os.kill(os.getpid(), signal.Signals[how])
        print(name, flush=True)

    client = kontiki.Client(address)
    call: Callable[..., Awaitable[object]] = client.connection.call_async

    async def traced(method: str, *arguments: object, **options: object) -> object:
        name = method.removeprefix("Transactions/")
        step(f"{name} request")
        response = await call(method, *arguments, **options)
        step(f"{name} response")
        return response

    db = two_phase.connect(path)
    db.set_trace_callback(lambda statement: step(statement.split()[0]))
    with client, mock.patch.object(client.connection, "call_async", traced):
        two_phase.run(db, client, queue, *names)


class Shop:
    """An empty database and an empty queue."""

    def __init__(self, address: str, directory: str) -> None:
        channel = grpc.insecure_channel(address)
        self.queues, self.node = QueueStub(channel), TransactionsStub(channel)
        self.queue = f"parcels-{uuid.uuid4()}"
        self.path = f"{directory}/{self.queue}.db"
        self.arguments = [address, self.path, self.queue]
        request = queues.CreateQueueRequest(queue=self.queue)
        self.queues.CreateQueue(request, timeout=TIMEOUT_S)

    def run(self, *names: str) -> None:
        """Runs the example as a user does."""
        command = [sys.executable, two_phase.__file__, *self.arguments, *names]
        subprocess.run(command, check=True, timeout=TIMEOUT_S)

    def start(self, at: int, how: str, *names: str) -> subprocess.Popen[str]:
        command = [sys.executable, __file__, *self.arguments, str(at), how, *names]
        pipe = subprocess.PIPE
        return subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True)

    def crash(self, at: int, *names: str) -> list[str]:
        """Returns the steps before the crash; all steps if `at` is negative."""
        process = self.start(at, "SIGKILL", *names)
        steps, errors = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == (0 if at < 0 else -signal.SIGKILL), errors
        return steps.splitlines()

    def stored(self) -> list[str]:
        db = two_phase.connect(self.path)
        names = [name for (name,) in db.execute("SELECT name FROM orders")]
        db.close()
        return names

    def sent(self) -> list[str]:
        page = self.queues.Peek(queues.PeekRequest(queue=self.queue), timeout=TIMEOUT_S)
        return [peeked.message.body.decode() for peeked in page.messages]

    def prepared(self) -> int:
        prefix = f"{self.queue}/"
        request = tx.ListTransactionsRequest(prefix=prefix, only_prepared=True)
        return len(self.node.List(request, timeout=TIMEOUT_S).transactions)

    def check_recovery(self, is_committed: bool, steps: list[str]) -> None:
        """Checks the state after a recovery, and after placing the order again."""
        for names, expected in [([], [ORDER] * is_committed), ([ORDER], [ORDER])]:
            self.run(*names)
            found = (self.stored(), self.sent(), self.prepared())
            assert found == (expected, expected, 0), f"{found} after {steps}, {names}"


def kill_the_writer(create: Callable[[], Shop], steps: list[str]) -> None:
    for at in range(len(steps)):
        shop = create()
        done = shop.crash(at, ORDER)
        is_decided = "Decide request" in done
        assert shop.sent() == [ORDER] * is_decided, done
        assert shop.prepared() == ("Prepare request" in done and not is_decided), done
        shop.check_recovery("COMMIT" in done, done)


def kill_the_recovery(create: Callable[[], Shop], writer_at: int, commits: bool) -> None:
    shop = create()
    shop.crash(writer_at, ORDER)
    steps = shop.crash(-1)
    assert steps[-1] == "Decide response", steps
    for at in range(len(steps)):
        shop = create()
        shop.crash(writer_at, ORDER)
        shop.check_recovery(commits, shop.crash(at))


def recover_during_a_pause(shop: Shop, at: int, commits: bool) -> None:
    """A recovery cannot tell a paused writer from a dead one."""
    writer = shop.start(at, "SIGSTOP", ORDER)
    try:
        _, status = os.waitpid(writer.pid, os.WUNTRACED)
        assert os.WIFSTOPPED(status), "the writer ended before its pause"
        shop.run()
    finally:
        writer.send_signal(signal.SIGCONT)
    steps, errors = writer.communicate(timeout=TIMEOUT_S)
    assert writer.returncode == 0 if commits else "IntegrityError" in errors, errors
    shop.check_recovery(commits, steps.splitlines())


def recover_during_a_prepare(shop: Shop, at: int) -> None:
    """The unit is open when it is listed, and prepared when it is decided."""
    shop.crash(at, ORDER)
    assert shop.prepared() == 1
    db = two_phase.connect(shop.path)
    with kontiki.Client(shop.arguments[0]) as client:
        listed = client.list_transactions(f"{shop.queue}/")
        as_open = [dataclasses.replace(unit, state="open") for unit in listed]
        with mock.patch.object(client, "list_transactions", return_value=as_open):
            two_phase.recover(db, client, shop.queue)
    db.close()
    assert (shop.prepared(), shop.sent()) == (0, [])


def main(address: str) -> None:
    with tempfile.TemporaryDirectory() as directory:

        def create() -> Shop:
            return Shop(address, directory)

        steps = create().crash(-1, ORDER)
        kill_the_writer(create, steps)
        before, after = steps.index("Prepare response"), steps.index("COMMIT") + 1
        for at, commits in [(before, False), (after, True)]:
            kill_the_recovery(create, at, commits)
            recover_during_a_pause(create(), at, commits)
        recover_during_a_prepare(create(), before)
    print(f"the database and the queue agree after a crash at each of {steps}")


if __name__ == "__main__":
    if len(sys.argv) == 2:
        main(sys.argv[1])
    else:
        child(*sys.argv[1:])
