"""The read side: the projector that derives the read model from events, and the queries on it.

The model has three kinds of keys:

    order/<order id>                    an OrderView
    customer/<customer id>/<order id>   a copy of it, so that a prefix lists a customer's orders
    day/<date>                          the Summary of the orders created on that day, in UTC
"""

from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from urllib.parse import quote

from orders import Item, Order, OrderCancelled, OrderCreated, OrderEvent, OrderPaid, OrderShipped

from kontiki import Event
from kontiki.cqrs import Projector, Query, ReadModel, View


@dataclass
class OrderView:
    order_id: str
    customer_id: str
    total_amount: Decimal
    items: list[Item]
    created_at: datetime
    status: str = "created"
    note: str = ""


@dataclass
class Summary:
    total_orders: int = 0
    total_amount: Decimal = Decimal(0)
    orders_by_status: dict[str, int] = field(default_factory=dict)

    @property
    def average_amount(self) -> Decimal:
        return self.total_amount / max(self.total_orders, 1)

    def count(self, status: str, change: int) -> None:
        self.orders_by_status[status] = self.orders_by_status.get(status, 0) + change
        if self.orders_by_status[status] == 0:
            del self.orders_by_status[status]


class OrderProjector(Projector):
    """Each event is projected exactly once, so it can simply be added to the totals."""

    events = Order.events

    def project(self, event: OrderEvent, stored: Event, view: View) -> None:
        match event:
            case OrderCreated():
                self.add_order(view, event, stored.time)
            case OrderPaid():
                self.set_status(view, event.order_id, "paid")
            case OrderCancelled():
                self.set_status(view, event.order_id, "cancelled", event.reason)
            case OrderShipped():
                note = f"{event.carrier} {event.tracking_number}"
                self.set_status(view, event.order_id, "shipped", note)

    def add_order(self, view: View, event: OrderCreated, time: datetime) -> None:
        order = OrderView(event.order_id, event.customer_id, event.total_amount, event.items, time)
        day = view.get(day_key(order), Summary) or Summary()
        day.total_orders += 1
        day.total_amount += order.total_amount
        day.count(order.status, +1)
        self.save(view, order, day)

    def set_status(self, view: View, order_id: str, status: str, note: str = "") -> None:
        order = view.get(f"order/{order_id}", OrderView)
        if order is None:
            raise LookupError(f"order {order_id!r} was never created")
        day = view.get(day_key(order), Summary) or Summary()
        day.count(order.status, -1)
        day.count(status, +1)
        order.status, order.note = status, note
        self.save(view, order, day)

    def save(self, view: View, order: OrderView, day: Summary) -> None:
        view.put(f"order/{order.order_id}", order)
        view.put(customer_prefix(order.customer_id) + order.order_id, order)
        view.put(day_key(order), day)


def day_key(order: OrderView) -> str:
    return f"day/{order.created_at.date()}"


def customer_prefix(customer_id: str) -> str:
    # Quoted, so that the orders of customer "a/b" are not listed for customer "a".
    return f"customer/{quote(customer_id, safe='')}/"


# Queries. With `after`, the position in a command's receipt, the result includes that command.


@dataclass(frozen=True)
class GetOrderById(Query[OrderView | None]):
    order_id: str
    after: int = 0


@dataclass(frozen=True)
class GetOrdersByCustomer(Query[list[OrderView]]):
    customer_id: str
    after: int = 0


@dataclass(frozen=True)
class GetOrdersSummary(Query[Summary]):
    """Sums the orders that were created from `from_date` to `to_date`, inclusive."""

    from_date: date
    to_date: date
    after: int = 0


class OrderQueries:
    def __init__(self, model: ReadModel) -> None:
        self.model = model

    def by_id(self, query: GetOrderById) -> OrderView | None:
        return self.model.get(f"order/{query.order_id}", OrderView, after=query.after)

    def by_customer(self, query: GetOrdersByCustomer) -> list[OrderView]:
        entries = self.model.list(customer_prefix(query.customer_id), OrderView, after=query.after)
        return [order for _, order in entries]

    def summary(self, query: GetOrdersSummary) -> Summary:
        # The end of a range is exclusive; "~" sorts it just after the last day.
        start, end = f"day/{query.from_date}", f"day/{query.to_date}~"
        total = Summary()
        for _, day in self.model.list("day/", Summary, start=start, end=end, after=query.after):
            total.total_orders += day.total_orders
            total.total_amount += day.total_amount
            for status, count in day.orders_by_status.items():
                total.count(status, count)
        return total
