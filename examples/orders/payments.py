"""A simulated payment service. The card "declined" is rejected, and "slow" is charged too late."""

import time
from dataclasses import dataclass
from decimal import Decimal

from kontiki.cqrs import Aggregate, RejectedError

SLOW_CARD_SECONDS = 4


@dataclass(frozen=True)
class PaymentCharged:
    amount: Decimal


@dataclass(frozen=True)
class PaymentRefunded:
    amount: Decimal


@dataclass(frozen=True)
class ChargePayment:
    order_id: str
    amount: Decimal
    card: str


@dataclass(frozen=True)
class RefundPayment:
    order_id: str


@dataclass
class Payment(Aggregate):
    category = "payment"
    events = (PaymentCharged, PaymentRefunded)

    charged: Decimal = Decimal(0)

    def charge(self, command: ChargePayment) -> None:
        # A handler can run again after a crash. A real one would pass the order id to its payment
        # provider as an idempotency key.
        if command.card == "declined":
            raise RejectedError("card declined")
        if command.card == "slow":
            time.sleep(SLOW_CARD_SECONDS)
        self.record(PaymentCharged(command.amount))

    def refund(self, command: RefundPayment) -> None:
        # The queue is FIFO, so a refund never overtakes the charge of its order.
        if self.charged:
            self.record(PaymentRefunded(self.charged))

    def apply(self, event: PaymentCharged | PaymentRefunded) -> None:
        match event:
            case PaymentCharged():
                self.charged += event.amount
            case PaymentRefunded():
                self.charged -= event.amount
