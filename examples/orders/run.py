"""Starts the services, places three orders, and queries them."""

import argparse
import contextlib
import os
import signal
import sys
import time
import uuid
from decimal import Decimal

import names
from orders import CreateOrder, Item, ShipOrder
from processes import Services, dev_cluster
from queries import GetOrderById, GetOrdersByCustomer, GetOrdersSummary
from services import SERVICES, set_up

from kontiki import Client, EventFilter, KontikiError
from kontiki.cqrs import CommandBus, QueryBus, RejectedError


def place_orders(client: Client) -> None:
    commands = CommandBus(client, names.ORDER_COMMANDS)
    queries = QueryBus(client, names.ORDER_QUERIES)
    customer = uuid.uuid4().hex[:6]  # New ids for each run, because the cluster keeps all orders.

    for number, card in enumerate(["valid", "declined", "slow"], start=1):
        order_id = f"{customer}-{number}"
        items = [Item("laptop", number)]
        receipt = commands.send(
            CreateOrder(order_id, customer, Decimal("99.99") * number, items, card)
        )
        print(f"\nCreated order {order_id} with a {card} card")

        # With `after`, a query is sure to see the new order. The saga then pays or cancels it.
        query = GetOrderById(order_id, after=receipt.position)
        while (order := queries.send(query)) and order.status == "created":
            time.sleep(0.1)
        assert order is not None
        print(f"  The saga has ended: {order.status} {order.note}".rstrip())

        try:
            receipt = commands.send(ShipOrder(order_id, "TRACK123", "UPS"))
            print("  Shipped")
        except RejectedError as reason:
            print(f"  Rejected: {reason}")

    print(f"\nOrders of customer {customer}:")
    orders = queries.send(GetOrdersByCustomer(customer, after=receipt.position))
    for order in orders:
        print(f"  {order.order_id}  {order.total_amount:>7}  {order.status:<9}  {order.note}")

    first, last = orders[0].created_at.date(), orders[-1].created_at.date()
    summary = queries.send(GetOrdersSummary(first, last))
    print(f"\nSummary from {first} to {last}:")
    print(f"  {summary.total_orders} orders, average {summary.average_amount:.2f}")
    print(f"  {summary.orders_by_status}")

    show_refund(client, orders[-1].order_id)


def show_refund(client: Client, order_id: str) -> None:
    """Prints the history of the order with the slow card, until its late charge is refunded."""
    print(f"\nEvents of order {order_id}:")
    streams = [f"{category}-{order_id}" for category in ("order", "checkout", "payment")]
    with client.events(names.STORE).subscribe(filter=EventFilter(streams=streams)) as events:
        for event in events:
            print(f"  {event.time:%H:%M:%S}  {event.stream:<18} {event.type}")
            if event.type in ("PaymentRefunded", "OrderPaid"):
                return


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--bootstrap",
        metavar="HOST:PORT",
        default=os.environ.get("KONTIKI_BOOTSTRAP"),
        help="an existing cluster (default: $KONTIKI_BOOTSTRAP, or else start a temporary one)",
    )
    parser.add_argument("--keep", action="store_true", help="keep running until Ctrl-C")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stops the children too.

    with contextlib.ExitStack() as stack:
        bootstrap = arguments.bootstrap or stack.enter_context(dev_cluster()).bootstrap
        print(f"export KONTIKI_BOOTSTRAP={bootstrap}")
        client = stack.enter_context(Client(bootstrap))
        set_up(client)
        for name, process in stack.enter_context(Services(bootstrap, list(SERVICES))).running:
            print(f"Started {name} as process {process.pid}")
        place_orders(client)
        if arguments.keep:
            print("\nPress Ctrl-C to stop", flush=True)
            signal.pause()


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
    except KontikiError as error:
        sys.exit(f"error: {error}")
