"""The exceptions of the client: one class for each error kind, and subclasses for some codes."""

from kontiki import _codes
from kontiki.conditions import Conflict, Expected, StreamInfo, TagCondition
from kontiki.v1 import errors_pb2 as pb


class KontikiError(Exception):
    """An error that a node returned, or that the client raised itself.

    Attributes:
        code: The stable number from docs/reference/errors.md, or 0 if the error has only a kind.
        retry_after: The delay that the node suggests before a retry, in seconds, or 0.
        outcome_unknown: Whether this or an earlier attempt of the request may have taken effect.
    """

    _retryable = False

    def __init__(self, message: str, code: int = 0, retry_after: float = 0.0) -> None:
        super().__init__(message)
        self.code = code
        self.retry_after = retry_after
        self.outcome_unknown = isinstance(self, UnknownOutcomeError)

    @property
    def is_retryable(self) -> bool:
        """Whether the same request may succeed later. Check `outcome_unknown` before a retry."""
        return self._retryable or self.code == _codes.STATE_LEADER_EPOCH_CHANGED


class InvalidError(KontikiError, ValueError):
    """The request violates a rule or limit."""


class InvalidSchemaError(InvalidError):
    """A schema or converter cannot be parsed, or exceeds a limit."""


class SchemaViolationError(InvalidError):
    """A value does not match the schema that its destination requires. The text names the field."""


class NotFoundError(KontikiError):
    """The topic, queue or other resource does not exist."""


class OffsetOutOfRangeError(NotFoundError):
    """The offset is below the start of the log or above its end."""


class ExistsError(KontikiError):
    """The resource to create already exists."""


class DeniedError(KontikiError):
    """The caller lacks a permission."""


class UnauthenticatedError(DeniedError):
    """The credentials are missing or wrong."""


class FencedError(KontikiError):
    """A newer producer or group member has replaced this one."""


class ConflictError(KontikiError):
    """The request conflicts with the current state."""


class LeaseEndedError(ConflictError):
    """The message was already settled, or its lease has expired."""


class OffsetChangedError(ConflictError):
    """The group's committed offset is not the one that the unit of work expects."""


class AppendConflictError(ConflictError):
    """A condition of an append does not hold.

    Attributes:
        conflicts: Each such condition. Empty for a unit of work or a deletion, where only the
            error's text has the values.
    """

    conflicts: tuple[Conflict, ...] = ()

    @property
    def expected(self) -> Expected | TagCondition | None:
        """The first condition that does not hold."""
        return self.conflicts[0].expected if self.conflicts else None

    @property
    def actual(self) -> StreamInfo | int | None:
        """The state of its stream; for the tag condition, the position of a matching event."""
        return self.conflicts[0].actual if self.conflicts else None


class StreamTombstonedError(ConflictError):
    """The stream is deleted permanently."""


class IncompatibleSchemaError(ConflictError):
    """A schema violates its subject's compatibility level. The text names the fields."""


class ThrottledError(KontikiError):
    """A limit is temporarily exceeded. The request had no effect."""

    _retryable = True


class UnavailableError(KontikiError):
    """No node could serve the request. It had no effect."""

    _retryable = True


class ProjectorBehindError(UnavailableError):
    """A projector did not reach a position in time. The client does not wait a second time."""

    _retryable = False


class UnknownOutcomeError(KontikiError):
    """The request may or may not have taken effect."""

    _retryable = True


class FlushTimeoutError(UnknownOutcomeError):
    """A flush has timed out. The producer keeps sending, so do not send the records again.

    Attributes:
        pending: The number of records that are not confirmed yet.
    """

    pending = 0


class InternalError(KontikiError):
    """A node has encountered a bug or corrupt data."""


class ClosedError(KontikiError):
    """The client, producer or consumer is closed."""


class RequestFailedError(KontikiError):
    """The responder replied to a request with an error."""


_BY_KIND: dict[int, type[KontikiError]] = {
    pb.ERROR_KIND_INVALID: InvalidError,
    pb.ERROR_KIND_NOT_FOUND: NotFoundError,
    pb.ERROR_KIND_EXISTS: ExistsError,
    pb.ERROR_KIND_DENIED: DeniedError,
    pb.ERROR_KIND_FENCED: FencedError,
    pb.ERROR_KIND_CONFLICT: ConflictError,
    pb.ERROR_KIND_NOT_LEADER: UnavailableError,
    pb.ERROR_KIND_THROTTLED: ThrottledError,
    pb.ERROR_KIND_UNAVAILABLE: UnavailableError,
    pb.ERROR_KIND_INTERNAL: InternalError,
}
_BY_CODE: dict[int, type[KontikiError]] = {
    _codes.STATE_OFFSET_OUT_OF_RANGE: OffsetOutOfRangeError,
    _codes.TRANSACTION_LEASE_ENDED: LeaseEndedError,
    _codes.OFFSET_CHANGED: OffsetChangedError,
    _codes.OFFSET_OUT_OF_RANGE: OffsetOutOfRangeError,
    _codes.LEASE_ENDED: LeaseEndedError,
    _codes.NOT_AUTHENTICATED: UnauthenticatedError,
    _codes.APPEND_CONFLICT: AppendConflictError,
    _codes.PROJECTOR_BEHIND: ProjectorBehindError,
    _codes.STREAM_TOMBSTONED: StreamTombstonedError,
    _codes.INVALID_SCHEMA: InvalidSchemaError,
    _codes.INCOMPATIBLE_SCHEMA: IncompatibleSchemaError,
    _codes.SCHEMA_VIOLATION: SchemaViolationError,
}


def from_proto(error: pb.Error) -> KontikiError:
    """Converts an error of the gRPC API. An unrecognized kind leaves the outcome unknown."""
    kind = _BY_KIND.get(error.kind, UnknownOutcomeError)
    specific = _BY_CODE.get(error.code, kind)
    chosen = specific if issubclass(specific, kind) else kind
    return chosen(error.message, error.code, error.retry_after_ms / 1000)
