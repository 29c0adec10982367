"""The payment saga: charges each new order, and then marks it as paid or cancels it."""

from dataclasses import dataclass

from names import ORDER_COMMANDS, PAYMENT_COMMANDS
from orders import CancelOrder, MarkOrderPaid, OrderCreated
from payments import ChargePayment, RefundPayment

from kontiki.cqrs import CommandReply, Saga, Timeout

PAYMENT_TIMEOUT_SECONDS = 3


@dataclass(frozen=True)
class PaymentRequested:
    pass


@dataclass(frozen=True)
class CheckoutEnded:
    outcome: str


@dataclass
class Checkout(Saga):
    """Its id is the order's. Each step takes effect together with its commands, or not at all."""

    category = "checkout"
    events = (PaymentRequested, CheckoutEnded)
    inputs = (OrderCreated,)

    status: str = "new"

    def react(self, input: OrderCreated | CommandReply | Timeout) -> None:
        # Other inputs need no step, such as a timeout after the reply, or the reverse.
        match self.status, input:
            case "new", OrderCreated(total_amount=amount, card=card):
                self.record(PaymentRequested())
                self.send(PAYMENT_COMMANDS, ChargePayment(self.id, amount, card))
                self.set_timeout("payment", PAYMENT_TIMEOUT_SECONDS)
            case "waiting", CommandReply("ChargePayment", error=None):
                self.record(CheckoutEnded("paid"))
                self.send(ORDER_COMMANDS, MarkOrderPaid(self.id))
            case "waiting", CommandReply("ChargePayment", error=str(reason)):
                self.record(CheckoutEnded("declined"))
                self.send(ORDER_COMMANDS, CancelOrder(self.id, reason))
            case "waiting", Timeout("payment"):
                # The card may have been charged, or may still be: compensate.
                self.record(CheckoutEnded("timed out"))
                self.send(PAYMENT_COMMANDS, RefundPayment(self.id))
                self.send(ORDER_COMMANDS, CancelOrder(self.id, "payment timed out"))

    def apply(self, event: PaymentRequested | CheckoutEnded) -> None:
        match event:
            case PaymentRequested():
                self.status = "waiting"
            case CheckoutEnded():
                self.status = event.outcome
