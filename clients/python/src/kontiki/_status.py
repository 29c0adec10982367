"""Converts gRPC statuses to exceptions."""

from typing import Any

import grpc
from google.protobuf import any_pb2, empty_pb2, unknown_fields
from google.protobuf.message import DecodeError

from kontiki import errors
from kontiki.v1 import errors_pb2

_DETAILS_FIELD = 3
_BY_STATUS: dict[grpc.StatusCode, type[errors.KontikiError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: errors.InvalidError,
    grpc.StatusCode.OUT_OF_RANGE: errors.InvalidError,
    grpc.StatusCode.NOT_FOUND: errors.NotFoundError,
    grpc.StatusCode.ALREADY_EXISTS: errors.ExistsError,
    grpc.StatusCode.PERMISSION_DENIED: errors.DeniedError,
    grpc.StatusCode.UNAUTHENTICATED: errors.UnauthenticatedError,
    grpc.StatusCode.FAILED_PRECONDITION: errors.ConflictError,
    grpc.StatusCode.RESOURCE_EXHAUSTED: errors.ThrottledError,
}


def from_status(status: grpc.RpcError, address: str) -> errors.KontikiError:
    """Converts a status from the node at `address`, or from the transport."""
    if (error := _details(status)) is not None:
        return errors.from_proto(error)
    code, text = status.code(), status.details() or ""
    if code == grpc.StatusCode.UNIMPLEMENTED:
        return errors.InvalidError(f"{address} does not support this call: upgrade the node")
    # Only this text tells a call that was never sent from one whose connection broke.
    if code == grpc.StatusCode.UNAVAILABLE and text.startswith("failed to connect to all addr"):
        return errors.UnavailableError(f"{address} is unreachable: {text}")
    return _BY_STATUS.get(code, errors.UnknownOutcomeError)(f"{address}: {text or code.name}")


def _details(status: grpc.RpcError) -> errors_pb2.Error | None:
    # Reads google.rpc.Status as unknown fields, which saves a dependency on its definition.
    trailers: Any = status.trailing_metadata()
    for name, value in trailers or ():
        if name != "grpc-status-details-bin":
            continue
        try:
            fields = unknown_fields.UnknownFieldSet(empty_pb2.Empty.FromString(value))
            for index in range(len(fields)):
                field = fields[index]
                if field.field_number == _DETAILS_FIELD and isinstance(field.data, bytes):
                    error = errors_pb2.Error()
                    if any_pb2.Any.FromString(field.data).Unpack(error):
                        return error
        except DecodeError:
            return None
    return None
