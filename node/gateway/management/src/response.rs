//! Responses and errors, in the format that RabbitMQ's tools expect.

use std::fmt::Display;

use bytes::Bytes;
use http::StatusCode;
use kontiki_amqp::topology::AmqpError;
use kontiki_broker::Error;
use kontiki_gateway::http::Continuation;
use serde_json::{Value, json};

pub(crate) type Result<T = ApiResponse> = std::result::Result<T, ApiError>;

pub(crate) enum ApiResponse {
    Json(Value),
    /// 200, with the first chunk of JSON and any further ones.
    Chunks(Bytes, Option<Continuation>),
    Created,
    /// 201, with the path of the new resource.
    CreatedAt(String),
    NoContent,
    /// 503, with the details of a failed health check.
    Unhealthy(Value),
}

impl ApiResponse {
    /// Returns the response to a `PUT`: 204 if the resource existed, otherwise 201.
    pub(crate) fn put(existed: bool) -> Self {
        if existed { Self::NoContent } else { Self::Created }
    }
}

#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
    /// The response's field `error`, unless it follows from the status.
    pub(crate) name: Option<&'static str>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, reason: impl Display) -> Self {
        Self { status, reason: reason.to_string(), name: None }
    }

    pub(crate) fn bad_request(reason: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(crate) fn unavailable(reason: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }

    pub(crate) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "Not Found")
    }

    pub(crate) fn json(&self) -> Value {
        let error = match self.status {
            StatusCode::SERVICE_UNAVAILABLE => {
                return json!({ "status": "failed", "reason": self.reason });
            }
            StatusCode::NOT_FOUND => "Object Not Found",
            StatusCode::UNAUTHORIZED => "not_authorised",
            StatusCode::PRECONDITION_FAILED => "precondition_failed",
            StatusCode::INTERNAL_SERVER_ERROR => "internal_server_error",
            _ => "bad_request",
        };
        json!({ "error": self.name.unwrap_or(error), "reason": self.reason })
    }
}

impl From<AmqpError> for ApiError {
    fn from(error: AmqpError) -> Self {
        let status = match error.code {
            AmqpError::NOT_FOUND => StatusCode::NOT_FOUND,
            AmqpError::ACCESS_REFUSED => StatusCode::UNAUTHORIZED,
            AmqpError::CONNECTION_FORCED => StatusCode::SERVICE_UNAVAILABLE,
            AmqpError::RESOURCE_ERROR => StatusCode::TOO_MANY_REQUESTS,
            AmqpError::INTERNAL_ERROR => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.reason())
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        Self { reason: error.detail.clone(), ..AmqpError::from(error).into() }
    }
}
