"""Manages exchanges and their bindings, and publishes to them."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Literal, get_args

from kontiki._blocking import blocking
from kontiki._connection import BaseConnection
from kontiki.errors import InvalidError, NotFoundError, from_proto
from kontiki.messages import Data, OutgoingMessage, encode_message, to_bytes
from kontiki.v1 import exchange_pb2 as pb

ExchangeKind = Literal[
    "direct", "topic", "fanout", "headers", "consistent_hash", "random", "modulus_hash"
]


@dataclass(frozen=True)
class Binding:
    """A route from an exchange to a destination.

    Attributes:
        key: The routing key; for a topic exchange, a pattern with `*` and `#`; for a
            consistent-hash exchange, the weight.
        to: The kind of the destination.
        headers: The values that a headers exchange matches. None matches any value.
        cel: A CEL expression that messages must also match.
    """

    exchange: str
    destination: str
    key: str = ""
    _: KW_ONLY
    to: Literal["queue", "exchange", "topic"] = "queue"
    headers: Mapping[str, Data | None] = field(default_factory=dict)
    cel: str | None = None


@dataclass(frozen=True)
class ExchangeInfo:
    """An exchange's definition, and the number of bindings from it."""

    name: str
    kind: str
    alternate: str | None
    bindings: int


class AsyncExchangeCalls:
    """`ExchangeCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def create_exchange(
        self, name: str, kind: ExchangeKind = "direct", *, alternate: str | None = None
    ) -> None:
        """Creates an exchange, unless an identical one exists.

        Args:
            alternate: The exchange for messages that match no binding.
        """
        if kind not in get_args(ExchangeKind):
            raise InvalidError(f"kind is {kind!r}, expected one of {get_args(ExchangeKind)}")
        number = pb.ExchangeKind.Value(f"EXCHANGE_KIND_{kind.upper()}")
        exchange = pb.Exchange(exchange=name, kind=number, alternate=alternate)
        request = pb.CreateExchangeRequest(exchange=exchange)
        await self._connection.call_async(
            "Exchanges/CreateExchange", request, pb.CreateExchangeResponse, idempotent=True
        )

    async def describe_exchange(self, name: str) -> ExchangeInfo:
        """Returns an exchange's definition."""
        request = pb.DescribeExchangeRequest(exchange=name)
        found = await self._connection.call_async(
            "Exchanges/DescribeExchange", request, pb.DescribeExchangeResponse, idempotent=True
        )
        kind = pb.ExchangeKind.Name(found.exchange.kind).removeprefix("EXCHANGE_KIND_").lower()
        alternate = found.exchange.alternate if found.exchange.HasField("alternate") else None
        return ExchangeInfo(name, kind, alternate, found.bindings_from)

    async def delete_exchange(self, name: str, *, missing_ok: bool = False) -> None:
        """Deletes an exchange, and all bindings from and to it."""
        request = pb.DeleteExchangeRequest(exchange=name)
        try:
            await self._connection.call_async(
                "Exchanges/DeleteExchange",
                request,
                pb.DeleteExchangeResponse,
                idempotent=missing_ok,
            )
        except NotFoundError:
            if not missing_ok:
                raise

    async def bind(self, binding: Binding) -> None:
        """Adds a binding, unless it exists."""
        request = pb.BindRequest(binding=_encode(binding))
        await self._connection.call_async(
            "Exchanges/Bind", request, pb.BindResponse, idempotent=True
        )

    async def unbind(self, binding: Binding) -> None:
        """Removes a binding, if it exists."""
        request = pb.UnbindRequest(binding=_encode(binding))
        await self._connection.call_async(
            "Exchanges/Unbind", request, pb.UnbindResponse, idempotent=True
        )

    async def publish(
        self,
        exchange: str,
        routing_key: str,
        message: Data | OutgoingMessage,
        *,
        mandatory: bool = False,
    ) -> int:
        """Publishes a message, and returns the number of queues that have stored it.

        An unroutable `mandatory` message raises `NotFoundError`, as does a missing queue with the
        default exchange `""`. If one queue fails, others may have the message, so that is not
        retried. `Unit.publish` reaches all queues or none.
        """
        publication = pb.Publication(
            routing_key=routing_key, mandatory=mandatory, message=encode_message(message)
        )
        request = pb.PublishRequest(exchange=exchange, messages=[publication])
        response = await self._connection.call_async(
            "Exchanges/Publish", request, pb.PublishResponse, idempotent=False
        )
        result = response.results[0]
        if result.HasField("error"):
            error = from_proto(result.error)
            error.outcome_unknown |= result.queues > 0
            self._connection.failed_in_response(error)
            raise error
        return result.queues


class ExchangeCalls:
    """The part of `Client` that handles exchanges."""

    create_exchange = blocking(AsyncExchangeCalls.create_exchange)
    describe_exchange = blocking(AsyncExchangeCalls.describe_exchange)
    delete_exchange = blocking(AsyncExchangeCalls.delete_exchange)
    bind = blocking(AsyncExchangeCalls.bind)
    unbind = blocking(AsyncExchangeCalls.unbind)
    publish = blocking(AsyncExchangeCalls.publish)


def _encode(binding: Binding) -> pb.Binding:
    encoded = pb.Binding(exchange=binding.exchange, key=binding.key, to_topic=binding.to == "topic")
    if binding.to == "exchange":
        encoded.to_exchange = binding.destination
    elif binding.to in ("queue", "topic"):
        encoded.queue = binding.destination
    else:
        raise InvalidError(f'to is {binding.to!r}, expected "queue", "exchange" or "topic"')
    for name, value in binding.headers.items():
        encoded.arguments.add(name=name, value=None if value is None else to_bytes(value))
    if binding.cel is not None:
        encoded.filter.cel = binding.cel
    return encoded
