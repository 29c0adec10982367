"""The write side: the events and commands of an order, and the aggregate with its rules."""

from dataclasses import dataclass, field
from decimal import Decimal

from kontiki.cqrs import Aggregate, RejectedError


@dataclass(frozen=True)
class Item:
    name: str
    quantity: int


# Events: facts that never change.


@dataclass(frozen=True)
class OrderCreated:
    order_id: str
    customer_id: str
    total_amount: Decimal
    items: list[Item]
    card: str


@dataclass(frozen=True)
class OrderPaid:
    order_id: str


@dataclass(frozen=True)
class OrderCancelled:
    order_id: str
    reason: str


@dataclass(frozen=True)
class OrderShipped:
    order_id: str
    tracking_number: str
    carrier: str


OrderEvent = OrderCreated | OrderPaid | OrderCancelled | OrderShipped


# Commands: requests that may be rejected. The first field is the id of the aggregate.


@dataclass(frozen=True)
class CreateOrder:
    order_id: str
    customer_id: str
    total_amount: Decimal
    items: list[Item]
    card: str


@dataclass(frozen=True)
class MarkOrderPaid:
    order_id: str


@dataclass(frozen=True)
class CancelOrder:
    order_id: str
    reason: str


@dataclass(frozen=True)
class ShipOrder:
    order_id: str
    tracking_number: str
    carrier: str


@dataclass
class Order(Aggregate):
    """Its status goes from pending to created, and then to cancelled, or to paid and shipped."""

    category = "order"
    events = (OrderCreated, OrderPaid, OrderCancelled, OrderShipped)

    status: str = "pending"
    customer_id: str | None = None
    total_amount: Decimal = Decimal(0)
    items: list[Item] = field(default_factory=list)
    tracking_number: str | None = None
    carrier: str | None = None

    def create(self, command: CreateOrder) -> None:
        if self.status != "pending":
            raise RejectedError("Order already created")
        if not command.total_amount.is_finite() or not 0 < command.total_amount <= 1_000_000:
            raise RejectedError("The total amount must be above 0 and at most 1,000,000")
        self.record(
            OrderCreated(
                self.id, command.customer_id, command.total_amount, command.items, command.card
            )
        )

    def mark_paid(self, command: MarkOrderPaid) -> None:
        if self.status != "created":
            raise RejectedError(f"Order cannot be paid: it is {self.status}")
        self.record(OrderPaid(self.id))

    def cancel(self, command: CancelOrder) -> None:
        if self.status != "created":
            raise RejectedError(f"Order cannot be cancelled: it is {self.status}")
        self.record(OrderCancelled(self.id, command.reason))

    def ship(self, command: ShipOrder) -> None:
        if self.status != "paid":
            raise RejectedError(f"Order must be paid before shipping: it is {self.status}")
        self.record(OrderShipped(self.id, command.tracking_number, command.carrier))

    def apply(self, event: OrderEvent) -> None:
        match event:
            case OrderCreated():
                self.status = "created"
                self.customer_id = event.customer_id
                self.total_amount = event.total_amount
                self.items = event.items
            case OrderPaid():
                self.status = "paid"
            case OrderCancelled():
                self.status = "cancelled"
            case OrderShipped():
                self.status = "shipped"
                self.tracking_number = event.tracking_number
                self.carrier = event.carrier
