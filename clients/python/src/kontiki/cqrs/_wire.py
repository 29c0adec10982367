"""The headers of commands, queries and replies, which the Rust crate shares."""

import re
from collections.abc import Iterable

from kontiki.cqrs import _json, _types
from kontiki.errors import InvalidError, KontikiError
from kontiki.events import Event
from kontiki.messages import Message, error_text

TYPE = "type"
COMMAND_ID = "command-id"
REPLY_TO = "reply-to"
# On a command: its caller understands a reply with the header `FAILURE`, and then asks again.
REPORT_FAILURES = "report-failures"
# On a reply: the command is undecided, because its handler has raised this exception.
FAILURE = "handler-failure"
# The start of the error reply to a command or query that the worker does not know.
UNKNOWN_TYPE = "unknown type "

_GROUP_BYTES_MAX = 128


class UnsupportedError(KontikiError):
    """This program cannot process a message, but a newer one may. The message must be kept."""


def text(message: Message, header: str) -> str | None:
    value = message.header(header)
    return None if value is None else value.decode(errors="replace")


def utf8(subject: str, data: bytes | None) -> str:
    """Decodes an id or a key. Replacing invalid bytes could make two of them equal."""
    try:
        return (data or b"").decode()
    except UnicodeDecodeError:
        raise InvalidError(f"{subject} is not UTF-8: {data!r}") from None


def decode(message: Message, kinds: Iterable[type]) -> object:
    """Decodes a command, a query, or an event that a feed has copied."""
    name = text(message, TYPE) or text(message, "kontiki.event.type")
    if name is None:
        raise InvalidError(f"the message has no header {TYPE!r}")
    try:
        kind = _json.named(name, kinds)
    except InvalidError as error:
        if text(message, TYPE):
            raise UnsupportedError(str(error)) from None
        raise  # A feed without a filter copies every type, so no program may ever know this one.
    if message.convert_error is not None:
        raise UnsupportedError(f"{UNKNOWN_TYPE}version: {message.convert_error}")
    return _json.decode(message.body or b"{}", kind, name)


def decode_event(event: Event, kinds: Iterable[type]) -> object:
    """Decodes a stored event. One of another version could decode too, with another meaning."""
    if event.convert_error is not None:
        raise InvalidError(event.convert_error)
    return _json.decode_named(event.type, event.data, kinds)


def first_field(value: object) -> str:
    """Returns the id of the aggregate or saga that a command or an input is for."""
    kind: type = type(value)
    if not (fields := _types.fields(kind)):
        raise InvalidError(
            f"{kind.__name__} must be a dataclass, NamedTuple or model whose first field is an id"
        )
    return str(getattr(value, fields[0]))


def group(id: str) -> str:
    """Returns the message group for an id. Only FIFO and fair queues use it."""
    return id.encode()[:_GROUP_BYTES_MAX].decode(errors="ignore")


def reason(text: str) -> str:
    """Shortens a text to fit a reply. Without control characters, its JSON fits a key's result."""
    return re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", error_text(text))


def reply_address(message: Message) -> str:
    return text(message, "kontiki.reply-to") or text(message, REPLY_TO) or ""


def expects_reply(message: Message) -> bool:
    return bool(reply_address(message))


def has_caller(message: Message) -> bool:
    """Whether the sender waits for the reply, and can therefore send the message again."""
    return expects_reply(message) and not reply_address(message).startswith("queue:")
