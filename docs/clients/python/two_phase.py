"""Stores an order in SQLite and sends it to a queue: both, or neither.

Usage: python two_phase.py 127.0.0.1:9640 shop.db parcels [ORDER...]

Each run first decides the units of work that earlier runs left open or prepared. Run
it again after any failure, and once more after the unit timeout (10 s): a Prepare that
is still in flight may not be listed yet. It finds the units by the key prefix "QUEUE/",
which no other key or transactional id may have.
"""

import sqlite3
import sys

import grpc

from kontiki.v1 import queue_pb2 as queues
from kontiki.v1 import transactions_pb2 as tx
from kontiki.v1.transactions_pb2_grpc import TransactionsStub

SCHEMA = """
CREATE TABLE IF NOT EXISTS orders (name TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS decisions (id TEXT PRIMARY KEY, committed INTEGER NOT NULL);
"""
# Longer than a unit's own timeout, so that the node can report that one.
TIMEOUT_S = 30


def place(
    db: sqlite3.Connection, node: TransactionsStub, queue: str, name: str
) -> None:
    message = queues.OutgoingMessage(body=name.encode())
    unit = tx.Unit(
        writes=[tx.UnitWrite(send=tx.UnitWrite.Send(queue=queue, messages=[message]))],
        key=tx.IdempotencyKey(name=f"{queue}/{name}"),
    )
    prepared = node.Prepare(tx.PrepareUnitRequest(unit=unit), timeout=TIMEOUT_S)
    if prepared.HasField("duplicate"):
        return  # An earlier run has placed this order.
    unit_id = prepared.transaction_id
    try:
        with db:  # This database transaction decides the outcome for both systems.
            db.execute("INSERT INTO decisions VALUES (?, TRUE)", [unit_id])
            db.execute("INSERT INTO orders VALUES (?)", [name])
    finally:
        decide(db, node, unit_id)


def decide(db: sqlite3.Connection, node: TransactionsStub, unit_id: str) -> None:
    with db:  # The first row wins, so a writer that was only paused cannot commit.
        db.execute("INSERT OR IGNORE INTO decisions VALUES (?, FALSE)", [unit_id])
    row = db.execute("SELECT committed FROM decisions WHERE id = ?", [unit_id])
    commit, abort = tx.TRANSACTION_DECISION_COMMIT, tx.TRANSACTION_DECISION_ABORT
    request = tx.DecideTransactionRequest(
        transaction_id=unit_id, decision=commit if row.fetchone()[0] else abort
    )
    node.Decide(request, timeout=TIMEOUT_S)


def recover(db: sqlite3.Connection, node: TransactionsStub, queue: str) -> None:
    request = tx.ListTransactionsRequest(prefix=f"{queue}/")
    # An open unit may be prepared a moment later. The node finishes decided ones.
    undecided = (tx.TRANSACTION_STATE_OPEN, tx.TRANSACTION_STATE_PREPARED)
    while True:
        page = node.List(request, timeout=TIMEOUT_S)
        for unit in page.transactions:
            if unit.state not in undecided:
                continue
            try:
                decide(db, node, unit.transaction_id)
            except grpc.RpcError as error:
                # An open unit may have timed out since it was listed.
                if error.code() != grpc.StatusCode.NOT_FOUND:
                    raise
        if not page.more:
            return
        request.after = page.transactions[-1].transaction_id


def run(
    db: sqlite3.Connection, node: TransactionsStub, queue: str, *names: str
) -> None:
    recover(db, node, queue)
    for name in names:
        place(db, node, queue, name)


def connect(path: str) -> sqlite3.Connection:
    db = sqlite3.connect(path)
    db.executescript(SCHEMA)
    return db


if __name__ == "__main__":
    address, path, queue, *names = sys.argv[1:]
    run(connect(path), TransactionsStub(grpc.insecure_channel(address)), queue, *names)
