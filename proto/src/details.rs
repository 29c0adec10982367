//! Carries a typed [`Error`](crate::v1::Error) in a gRPC status. The error is packed into a
//! `google.rpc.Status` in the `grpc-status-details-bin` trailer, where libraries in other languages
//! expect it.

use bytes::Bytes;
use prost::Message;

use crate::v1::Error;

const TYPE_URL: &str = "type.googleapis.com/kontiki.v1.Error";

/// A minimal definition of `google.rpc.Status`.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<prost_types::Any>,
}

/// Builds a gRPC status with the given code and `error` in its details.
#[must_use]
pub fn status(code: tonic::Code, error: &Error) -> tonic::Status {
    let packed = RpcStatus {
        code: code as i32,
        message: error.message.clone(),
        details: vec![prost_types::Any {
            type_url: TYPE_URL.to_owned(),
            value: error.encode_to_vec().into(),
        }],
    };
    let details = Bytes::from(packed.encode_to_vec());
    tonic::Status::with_details(code, error.message.clone(), details)
}

/// Extracts the Kontiki error from the details of a status; `None` if there is none.
#[must_use]
pub fn error(status: &tonic::Status) -> Option<Error> {
    let packed = RpcStatus::decode(status.details()).ok()?;
    let any = packed.details.into_iter().find(|any| any.type_url == TYPE_URL)?;
    Error::decode(any.value.as_ref()).ok()
}
