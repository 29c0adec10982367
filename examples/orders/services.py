"""Connects the domain to the cluster. `python services.py NAME` runs one service.

No service keeps state of its own: any of them can be killed, or run several times.
"""

import contextlib
import logging
import sys

import names
from checkout import Checkout
from orders import CancelOrder, CreateOrder, MarkOrderPaid, Order, ShipOrder
from payments import ChargePayment, Payment, RefundPayment
from queries import (
    GetOrderById,
    GetOrdersByCustomer,
    GetOrdersSummary,
    OrderProjector,
    OrderQueries,
)

from kontiki import Client, EventFilter
from kontiki.cqrs import CommandHandlers, QueryHandlers, ReadModel, Repository, SagaRunner


def set_up(client: Client) -> None:
    """Creates the store, the read model, the queues and the feed, unless they exist."""
    client.events(names.STORE).create()
    read_model(client).create()
    client.create_queue(names.DEAD_LETTERS, exist_ok=True)
    # After a crash, the messages of a service are redelivered when their lease ends.
    settings = {"lease_ms": "2000", "attempts_max": "50", "dead_letter": names.DEAD_LETTERS}
    for queue in (
        names.ORDER_COMMANDS,
        names.ORDER_QUERIES,
        names.CHECKOUT_INBOX,
        names.CHECKOUT_TIMEOUTS,
    ):
        client.create_queue(queue, settings=settings, exist_ok=True)
    client.create_queue(names.PAYMENT_COMMANDS, settings={**settings, "fifo": True}, exist_ok=True)
    # The cluster copies each OrderCreated event to the saga's queue, exactly once.
    created = EventFilter(types="OrderCreated")
    client.create_feed(
        names.NEW_ORDERS_FEED, names.STORE, names.CHECKOUT_INBOX, events=created, exist_ok=True
    )


def read_model(client: Client) -> ReadModel:
    return ReadModel(client, names.READ_MODEL, store=names.STORE, timeout=30)


def run_orders(client: Client) -> None:
    handlers = CommandHandlers(Repository(client, Order, store=names.STORE))
    handlers.register(CreateOrder, Order.create)
    handlers.register(MarkOrderPaid, Order.mark_paid)
    handlers.register(CancelOrder, Order.cancel)
    handlers.register(ShipOrder, Order.ship)
    client.worker(names.ORDER_COMMANDS, handlers, concurrency=8).run()


def run_payments(client: Client) -> None:
    handlers = CommandHandlers(Repository(client, Payment, store=names.STORE))
    handlers.register(ChargePayment, Payment.charge)
    handlers.register(RefundPayment, Payment.refund)
    client.worker(names.PAYMENT_COMMANDS, handlers, concurrency=32).run()


def run_checkout(client: Client) -> None:
    sagas = Repository(client, Checkout, store=names.STORE)
    inbox, timeouts = names.CHECKOUT_INBOX, names.CHECKOUT_TIMEOUTS
    SagaRunner(sagas, inbox=inbox, timeouts=timeouts, concurrency=8).run()


def run_projector(client: Client) -> None:
    OrderProjector(read_model(client)).run()


def run_queries(client: Client) -> None:
    queries = OrderQueries(read_model(client))
    handlers = QueryHandlers(client)
    handlers.register(GetOrderById, queries.by_id)
    handlers.register(GetOrdersByCustomer, queries.by_customer)
    handlers.register(GetOrdersSummary, queries.summary)
    client.worker(names.ORDER_QUERIES, handlers, concurrency=8).run()


SERVICES = {
    "orders": run_orders,
    "payments": run_payments,
    "checkout": run_checkout,
    "projector": run_projector,
    "queries": run_queries,
}

if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in SERVICES:
        sys.exit(f"usage: services.py {'|'.join(SERVICES)}")
    logging.basicConfig(format=f"[{sys.argv[1]}] %(message)s")
    # The client connects to $KONTIKI_BOOTSTRAP.
    with Client() as client, contextlib.suppress(KeyboardInterrupt):
        SERVICES[sys.argv[1]](client)
