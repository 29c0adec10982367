"""Stores an order in SQLite and sends it to a queue: both, or neither.

Usage: python two_phase.py 127.0.0.1:9640 shop.db parcels [ORDER...]

Each run first decides the units of work that earlier runs left open or prepared. Run
it again after any failure, and once more after the unit timeout (10 s): a Prepare that
is still in flight may not be listed yet. It finds the units by the key prefix "QUEUE/",
which no other key or transactional id may have.
"""

import sqlite3
import sys

import kontiki

SCHEMA = """
CREATE TABLE IF NOT EXISTS orders (name TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS decisions (id TEXT PRIMARY KEY, committed INTEGER NOT NULL);
"""


def place(db: sqlite3.Connection, client: kontiki.Client, queue: str, name: str) -> None:
    prepared = client.unit().send(queue, name).key(f"{queue}/{name}").prepare()
    if prepared.duplicate:
        return  # An earlier run has placed this order.
    unit_id = prepared.transaction_id
    try:
        with db:  # This database transaction decides the outcome for both systems.
            db.execute("INSERT INTO decisions VALUES (?, TRUE)", [unit_id])
            db.execute("INSERT INTO orders VALUES (?)", [name])
    finally:
        decide(db, client, unit_id)


def decide(db: sqlite3.Connection, client: kontiki.Client, unit_id: str) -> None:
    with db:  # The first row wins, so a writer that was only paused cannot commit.
        db.execute("INSERT OR IGNORE INTO decisions VALUES (?, FALSE)", [unit_id])
    row = db.execute("SELECT committed FROM decisions WHERE id = ?", [unit_id])
    client.decide(unit_id, commit=bool(row.fetchone()[0]))


def recover(db: sqlite3.Connection, client: kontiki.Client, queue: str) -> None:
    for unit in client.list_transactions(f"{queue}/"):
        # An open unit may be prepared a moment later. The node finishes decided ones.
        if unit.state in ("open", "prepared"):
            try:
                decide(db, client, unit.transaction_id)
            except kontiki.NotFoundError:
                pass  # An open unit may have timed out since it was listed.


def run(db: sqlite3.Connection, client: kontiki.Client, queue: str, *names: str) -> None:
    recover(db, client, queue)
    for name in names:
        place(db, client, queue, name)


def connect(path: str) -> sqlite3.Connection:
    db = sqlite3.connect(path)
    db.executescript(SCHEMA)
    return db


if __name__ == "__main__":
    address, path, queue, *names = sys.argv[1:]
    with kontiki.Client(address) as client:
        run(connect(path), client, queue, *names)
