"""Places orders while processes and a node are killed, then checks the result against a replay.

$ORDERS_SEED changes the orders, and the victims and moments of the kills.
"""

import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path

import names
from orders import CreateOrder, Item, ShipOrder
from processes import Services, dev_cluster
from queries import GetOrderById, GetOrdersByCustomer, GetOrdersSummary, OrderView, Summary
from services import SERVICES, read_model, set_up

from kontiki import Client
from kontiki.cqrs import CommandBus, QueryBus, RejectedError

SEED = int(os.environ.get("ORDERS_SEED", 1))
CUSTOMERS = ["ann", "ann/b", "cy"]
QUEUES = [names.CHECKOUT_INBOX, names.CHECKOUT_TIMEOUTS]
QUEUES += [names.PAYMENT_COMMANDS, names.ORDER_COMMANDS]


def test_one_command_runs_the_example():
    environment = {k: v for k, v in os.environ.items() if k != "KONTIKI_BOOTSTRAP"}
    command = [sys.executable, Path(__file__).with_name("run.py")]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            output = process.communicate(timeout=180)[0]
        finally:
            process.terminate()
    assert process.returncode == 0
    for expected in ("Orders of customer", "3 orders, average 199.98", "PaymentCharged"):
        assert expected in output


def test_every_command_takes_effect_once_although_processes_and_a_node_are_killed():
    with dev_cluster() as cluster, Client(cluster.bootstrap) as client:
        set_up(client)
        with Services(cluster.bootstrap, [*SERVICES, "projector"]) as services:
            stop = threading.Event()
            with ThreadPoolExecutor() as pool:
                shoppers = [pool.submit(shop, client, customer, stop) for customer in CUSTOMERS]
                try:
                    kill_at_random(cluster, services)
                    wait_until(lambda: has_every_ending(replay(client)), services)
                finally:
                    stop.set()
            acknowledged = [sent for shopper in shoppers for sent in shopper.result()]
            wait_until(lambda: is_idle(client), services)
            read_model(client).wait_until_current(120)
            streams = replay(client)
            check_commands(streams, acknowledged)
            check_sagas(streams)
            check_read_model(client, streams)
            # A request expires when its caller stops waiting; the bus has then sent it again.
            for message in client.receive(names.DEAD_LETTERS, max_messages=1000):
                assert message.header("kontiki.dlq.reason") == b"expired", message
                assert message.header("kontiki.reply-to"), message


def shop(client, customer, stop):
    """Creates and ships orders. Returns each acknowledged command with its receipt."""
    bus = CommandBus(client, names.ORDER_COMMANDS, timeout=180, attempt_timeout=2)
    draw, acknowledged, unshipped = random.Random(f"{SEED} {customer}"), [], []
    while not stop.wait(draw.uniform(0, 0.3)):
        amount, items = Decimal(draw.randrange(1, 10_000)) / 100, [Item("pen", draw.randint(1, 9))]
        card = draw.choice(["valid", "valid", "valid", "declined", "slow"])
        create = CreateOrder(f"{customer}.{len(acknowledged)}", customer, amount, items, card)
        # If a retry reached the aggregate again, this would raise "Order already created".
        acknowledged.append((create, bus.send(create)))
        unshipped.append(create.order_id)
        ship = ShipOrder(draw.choice(unshipped[-6:]), f"T{len(acknowledged)}", "UPS")
        with contextlib.suppress(RejectedError):
            acknowledged.append((ship, bus.send(ship)))
            unshipped.remove(ship.order_id)
    return acknowledged


def kill_at_random(cluster, services):
    """Kills and restarts each service twice. One node is killed, and stays down."""
    draw = random.Random(SEED)
    victims = [*range(len(services.running))] * 2
    draw.shuffle(victims)
    victims.insert(draw.randrange(3, 9), "node")
    for victim in victims:
        time.sleep(draw.uniform(0.3, 1.3))
        if victim == "node":
            os.kill(draw.choice(cluster.node_pids), signal.SIGKILL)
            continue
        name, process = services.running[victim]
        process.kill()
        assert process.wait() == -signal.SIGKILL, f"{name} has exited by itself"
        services.running[victim] = (name, services.start(name))


def wait_until(condition, services):
    deadline = time.monotonic() + 180
    while not condition():
        assert [name for name, process in services.running if process.poll() is not None] == []
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.3)


def replay(client):
    streams = defaultdict(list)
    for event in client.events(names.STORE).read():
        streams[event.stream].append(event)
    return streams


def has_every_ending(streams):
    last = [events[-1] for events in streams.values()]
    outcomes = {json.loads(event.data).get("outcome") for event in last}
    is_complete = {"OrderShipped", "PaymentRefunded"} <= {event.type for event in last}
    return is_complete and {"paid", "declined", "timed out"} <= outcomes


def is_idle(client):
    [feed] = client.describe_feed(names.NEW_ORDERS_FEED).partitions
    uncopied = client.events(names.STORE).read(start=feed.offset + 1)
    if any(event.type == "OrderCreated" for event in uncopied):
        return False
    # Twice, because a message may move to a queue that was already checked.
    queues = map(client.describe_queue, QUEUES * 2)
    return all(queue.available + queue.leased + queue.scheduled == 0 for queue in queues)


def check_commands(streams, acknowledged):
    """The acknowledged commands and the events that clients cause correspond one to one."""
    caused = {"OrderCreated": CreateOrder, "OrderShipped": ShipOrder}
    stored = [e.position for events in streams.values() for e in events if e.type in caused]
    assert sorted(stored) == sorted(receipt.position for _, receipt in acknowledged)
    for command, receipt in acknowledged:
        event = streams[f"order-{command.order_id}"][receipt.version - 1]
        assert (caused[event.type], event.position) == (type(command), receipt.position)
        assert json.loads(event.data) == json.loads(json.dumps(command, default=to_json))


def to_json(value):
    return str(value) if isinstance(value, Decimal) else vars(value)


def check_sagas(streams):
    """Each saga has ended in one way, and its order and payment agree with it."""
    for created in [events[0] for name, events in streams.items() if name.startswith("order-")]:
        fields = json.loads(created.data)
        order, saga, payment = (
            [event.type for event in streams.get(f"{category}-{fields['order_id']}", [])]
            for category in ("order", "checkout", "payment")
        )
        assert saga == ["PaymentRequested", "CheckoutEnded"], fields
        outcome = json.loads(streams[f"checkout-{fields['order_id']}"][1].data)["outcome"]
        is_declined = fields["card"] == "declined"
        assert outcome in ("timed out", "declined" if is_declined else "paid"), fields
        if outcome == "paid":
            assert order[1:] in (["OrderPaid"], ["OrderPaid", "OrderShipped"]), fields
            assert payment == ["PaymentCharged"], fields
        else:
            assert order[1:] == ["OrderCancelled"], fields
            assert payment == ([] if is_declined else ["PaymentCharged", "PaymentRefunded"]), fields


def check_read_model(client, streams):
    """The queries return what the events say, computed here without the projector."""
    orders = [view_of(events) for name, events in streams.items() if name.startswith("order-")]
    orders.sort(key=lambda order: order.order_id)
    queries = QueryBus(client, names.ORDER_QUERIES)
    assert [order for _, order in read_model(client).list("order/", OrderView)] == orders
    assert queries.send(GetOrderById(orders[0].order_id)) == orders[0]
    assert queries.send(GetOrderById("missing")) is None
    for customer in CUSTOMERS:
        expected = [order for order in orders if order.customer_id == customer]
        assert queries.send(GetOrdersByCustomer(customer)) == expected
    days = [order.created_at.date() for order in orders]
    assert queries.send(GetOrdersSummary(min(days), max(days))) == Summary(
        len(orders),
        sum(order.total_amount for order in orders),
        dict(Counter(order.status for order in orders)),
    )
    assert queries.send(GetOrdersSummary(date.min, min(days) - timedelta(days=1))) == Summary()
    assert queries.send(GetOrdersSummary(max(days) + timedelta(days=1), date.max)) == Summary()


def view_of(events):
    first, last = json.loads(events[0].data), json.loads(events[-1].data)
    return OrderView(
        first["order_id"],
        first["customer_id"],
        Decimal(first["total_amount"]),
        [Item(**item) for item in first["items"]],
        events[0].time,
        status=events[-1].type.removeprefix("Order").lower(),
        note=f"UPS {last['tracking_number']}" if "carrier" in last else last.get("reason", ""),
    )
