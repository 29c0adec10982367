"""A small domain for the tests of `kontiki.cqrs`. Run as a program, it is a projector."""

import sys
from dataclasses import dataclass

import kontiki
from kontiki import cqrs


@dataclass(frozen=True)
class Deposited:
    amount: int


@dataclass(frozen=True)
class Deposit:
    account: str
    amount: int


@dataclass
class Account(cqrs.Aggregate):
    category = "account"
    events = (Deposited,)

    balance: int = 0

    def deposit(self, command):
        self.record(Deposited(command.amount))
        if self.balance < 0:
            raise cqrs.RejectedError("overdrawn")

    def apply(self, event):
        self.balance += event.amount


class Balances(cqrs.Projector):
    events = (Deposited,)
    stream_prefix = "account-"

    def project(self, event, stored, view):
        for key in (stored.stream, "total"):
            view.put(key, (view.get(key, int) or 0) + event.amount)


def deposit(store, *amounts, account="a"):
    """Appends the events directly, and returns the position."""
    stream = f"account-{account}"
    events = [kontiki.NewEvent(stream, "Deposited", f'{{"amount":{a}}}') for a in amounts]
    return store.append(events).position


if __name__ == "__main__":
    bootstrap, store, name = sys.argv[1:]
    client = kontiki.Client(bootstrap, security=kontiki.Security())
    Balances(cqrs.ReadModel(client, name, store=store), cache_bytes=1000).run()
