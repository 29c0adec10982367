"""The calls that send, receive and settle queue messages, and that reply to requests."""

import uuid
from collections.abc import Iterable

from google.protobuf.message import Message as Request

from kontiki import messages
from kontiki._blocking import blocking
from kontiki._connection import BaseConnection
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import InvalidError, RequestFailedError, from_proto
from kontiki.messages import Action, Data, Headers, Message, OutgoingMessage, Reply, to_ms
from kontiki.v1 import queue_pb2 as pb
from kontiki.v1 import requests_pb2


class AsyncQueueCalls:
    """`QueueCalls` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def send(self, queue: str, message: Data | OutgoingMessage) -> str:
        """Sends a message, and returns its id once a quorum has stored it.

        An attempt with an unknown outcome is retried only if the message has a deduplication id.
        """
        return (await self.send_batch(queue, [message]))[0]

    async def send_batch(self, queue: str, batch: Iterable[Data | OutgoingMessage]) -> list[str]:
        """Sends 1 to 1,000 messages atomically, and returns their ids."""
        if isinstance(batch, str | bytes):
            raise TypeError("expected several messages: use send() for one")
        request = pb.SendRequest(queue=queue, messages=map(messages.encode_message, batch))
        is_safe = all(message.deduplication_id for message in request.messages)
        response = await self._connection.call_async(
            "Queue/Send", request, pb.SendResponse, idempotent=is_safe
        )
        return [result.message_id for result in response.results]

    async def receive(
        self,
        queue: str,
        *,
        max_messages: int = 1,
        wait: float = 0,
        lease: float = 0,
        consumer: str = "",
        convert: Conversion | None = None,
    ) -> list[Message]:
        """Leases messages, waiting up to `wait` seconds (at most 60) for the first one.

        Args:
            lease: Seconds until an unsettled message is redelivered; 0 means the queue's setting.
            consumer: Consumer id. Required by exclusive and single-active-consumer queues.
            convert: The version or format in which to return the bodies.
        """
        request = receive_request(queue, max_messages, wait, lease, consumer)
        return await self._receive(request, convert)

    async def _receive(
        self,
        request: pb.ReceiveAttemptRequest,
        convert: Conversion | None,
        timeout: float | None = None,
    ) -> list[Message]:
        response = await self._connection.call_async(
            "Queue/ReceiveAttempt",
            request,
            pb.ReceiveResponse,
            idempotent=True,
            timeout=timeout,
            wait=request.receive.wait_ms / 1000,
            metadata=metadata_of(convert),
        )
        return [messages.decode_message(request.receive.queue, it) for it in response.messages]

    async def acknowledge(self, message: Message, *, even_if_ended: bool = False) -> None:
        """Removes a message from its queue.

        Raises `LeaseEndedError` if the lease has ended, unless `even_if_ended` is set and the
        queue is not FIFO.
        """
        request = pb.AcknowledgeRequest(
            queue=message.queue, receipts=[message.receipt], even_if_ended=even_if_ended
        )
        await self._settle(message, "acknowledge", request)

    async def release(
        self,
        message: Message,
        *,
        delay: float | None = None,
        error: str | None = None,
        error_class: str = "",
        unattempted: bool = False,
    ) -> None:
        """Releases a message for redelivery.

        Args:
            delay: Seconds until the redelivery. Default: the queue's backoff if there is an error.
            error: Counts the delivery as failed, for this reason.
            error_class: With `error`, selects the queue's `backoff.class.NAME` setting.
            unattempted: Do not count the delivery, because processing never started.
        """
        request = pb.ReleaseRequest(
            queue=message.queue,
            receipts=[message.receipt],
            delay_ms=None if delay is None else to_ms(delay),
            failed=error is not None,
            error=messages.error_text(error or ""),
            error_class=messages.error_class(error_class),
            unattempted=unattempted,
        )
        await self._settle(message, "release", request)

    async def reject(self, message: Message, error: str = "") -> None:
        """Moves a message to the dead-letter queue, or keeps it if there is none."""
        request = pb.RejectRequest(
            queue=message.queue, receipts=[message.receipt], error=messages.error_text(error)
        )
        await self._settle(message, "reject", request)

    async def extend(self, message: Message, lease: float) -> None:
        """Sets the lease of a message to end `lease` seconds from now."""
        request = pb.ExtendRequest(
            queue=message.queue, receipts=[message.receipt], lease_ms=to_ms(lease)
        )
        await self._connection.call_async(
            "Queue/Extend", request, pb.SettleResponse, idempotent=True, check=_check
        )

    async def request(
        self,
        queue: str,
        body: Data,
        *,
        headers: Headers = (),
        key: Data | None = None,
        group: str = "",
        priority: int = 0,
        timeout: float = 30.0,
    ) -> Reply:
        """Sends a request to a queue, and waits up to `timeout` seconds for the reply.

        Raises `RequestFailedError` if the responder reports an error, and `UnknownOutcomeError`
        if no reply arrives: the request may have been processed, and is not sent again.
        """
        request = requests_pb2.RequestRequest(
            queue=queue,
            body=messages.to_bytes(body),
            key=None if key is None else messages.to_bytes(key),
            headers=messages.encode_headers(headers),
            timeout_ms=max(1, to_ms(timeout)),
            priority=priority,
            group=group,
        )
        response = await self._connection.call_async(
            "Requests/Request",
            request,
            requests_pb2.RequestResponse,
            idempotent=False,
            timeout=timeout,
            wait=timeout + 1,  # Lets the node report the timeout itself.
        )
        if response.HasField("error"):
            raise RequestFailedError(response.error)
        return Reply(response.body, messages.decode_headers(response.headers))

    async def reply(
        self, message: Message, body: Data = b"", *, headers: Headers = (), error: str | None = None
    ) -> None:
        """Replies to a request. Raises `NotFoundError` if its caller is no longer waiting."""
        address = message.header("kontiki.reply-to") or message.header("reply-to")
        if not address:
            raise InvalidError("the message has no kontiki.reply-to or reply-to header")
        correlation = message.header("kontiki.correlation-id") or message.header("correlation-id")
        request = requests_pb2.ReplyRequest(
            reply_to=address.decode(errors="replace"),
            body=messages.to_bytes(body),
            headers=messages.encode_headers(headers),
            error=None if error is None else messages.error_text(error),
            correlation_id=(correlation or b"").decode(errors="replace"),
        )
        # A waiting caller takes one reply, but a reply queue would store each attempt.
        is_safe = not address.startswith(b"queue:")
        await self._connection.call_async(
            "Requests/Reply", request, requests_pb2.ReplyResponse, idempotent=is_safe
        )

    async def _settle(self, message: Message, action: Action, request: Request) -> None:
        method = f"Queue/{action.capitalize()}"
        await self._connection.call_async(
            method, request, pb.SettleResponse, idempotent=True, check=_check
        )
        message.settled = action


class QueueCalls:
    """The part of `Client` that handles messages."""

    send = blocking(AsyncQueueCalls.send)
    send_batch = blocking(AsyncQueueCalls.send_batch)
    receive = blocking(AsyncQueueCalls.receive)
    acknowledge = blocking(AsyncQueueCalls.acknowledge)
    release = blocking(AsyncQueueCalls.release)
    reject = blocking(AsyncQueueCalls.reject)
    extend = blocking(AsyncQueueCalls.extend)
    request = blocking(AsyncQueueCalls.request)
    reply = blocking(AsyncQueueCalls.reply)


def receive_request(
    queue: str, max_messages: int, wait: float, lease: float, consumer: str
) -> pb.ReceiveAttemptRequest:
    """Returns a request whose repetitions return the same messages."""
    receive = pb.ReceiveRequest(
        queue=queue,
        max_messages=max_messages,
        wait_ms=to_ms(wait),
        lease_ms=to_ms(lease),
        consumer=consumer,
    )
    return pb.ReceiveAttemptRequest(receive=receive, attempt_id=uuid.uuid4().hex)


def _check(response: pb.SettleResponse) -> None:
    if response.results[0].HasField("error"):
        raise from_proto(response.results[0].error)
