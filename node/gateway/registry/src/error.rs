//! Errors with Confluent's codes. Clients match on the codes, and on the first words of messages.

use std::fmt::Display;

use http::StatusCode;
use kontiki_broker::schemas::Selector;
use kontiki_broker::{Code, Error, Kind};
use serde_json::json;

pub(crate) type Result<T = String, E = Failure> = std::result::Result<T, E>;

/// The error of an endpoint.
#[derive(Debug)]
pub(crate) enum Failure {
    Api(ApiError),
    /// Not translated yet, because its code and message depend on the request's [`Target`].
    Broker(Error),
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Broker(error)
    }
}

/// The objects that a request's path names.
#[derive(Clone, Copy, Default)]
pub(crate) struct Target<'a> {
    pub(crate) subject: &'a str,
    pub(crate) version: Option<Selector>,
    pub(crate) id: Option<u32>,
}

/// An error response.
#[derive(Debug)]
pub(crate) struct ApiError {
    /// An HTTP status, which two more digits may follow.
    code: u16,
    message: String,
}

impl ApiError {
    pub(crate) fn new(code: u16, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    /// Returns an error that has only a status, such as "HTTP 404 Not Found".
    pub(crate) fn http(status: StatusCode) -> Self {
        Self::new(status.as_u16(), format!("HTTP {status}"))
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        Self::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(version: impl Display) -> Self {
        Self::new(40402, format!("Version {version} not found."))
    }

    pub(crate) fn schema_not_found() -> Self {
        Self::new(40403, "Schema not found")
    }

    pub(crate) fn invalid_schema(reason: impl Display) -> Self {
        Self::new(42201, format!("Invalid schema: {reason}"))
    }

    pub(crate) fn invalid_version(version: impl Display) -> Self {
        let message = format!(
            "The specified version '{version}' is not a valid version id. Allowed values are \
             between [1, 2^31-1] and the string \"latest\""
        );
        Self::new(42202, message)
    }

    pub(crate) fn not_permitted(reason: impl Display) -> Self {
        Self::new(42205, reason)
    }

    /// Translates the broker's error for a request about `target`.
    pub(crate) fn about(error: Error, target: Target<'_>) -> Self {
        let (subject, detail) = (target.subject, &error.detail);
        let version = target.version.map(|version| match version {
            Selector::Latest => "latest".to_owned(),
            Selector::Number(number) => number.to_string(),
        });
        let (undeleted, permanent) = (
            "was not deleted first before being permanently deleted",
            "Set permanent=true to delete permanently",
        );
        let (code, message) = match (error.code, version, target.id) {
            (Code::SUBJECT_NOT_FOUND, ..) => return Self::subject_not_found(subject),
            (Code::SCHEMA_VERSION_NOT_FOUND, Some(version), _) => {
                return Self::version_not_found(version);
            }
            (Code::SCHEMA_VERSION_NOT_FOUND, None, _) => (40402, detail.clone()),
            (Code::SCHEMA_NOT_FOUND, _, Some(id)) => (40403, format!("Schema {id} not found")),
            (Code::SCHEMA_NOT_FOUND, _, None) => return Self::schema_not_found(),
            // Confluent's message has no space after the period.
            (Code::SCHEMA_SOFT_DELETED, None, _) => {
                (40404, format!("Subject '{subject}' was soft deleted.{permanent}"))
            }
            (Code::SCHEMA_NOT_SOFT_DELETED, None, _) => {
                (40405, format!("Subject '{subject}' {undeleted}"))
            }
            (Code::SCHEMA_SOFT_DELETED, Some(version), _) => (
                40406,
                format!("Subject '{subject}' Version {version} was soft deleted. {permanent}"),
            ),
            (Code::SCHEMA_NOT_SOFT_DELETED, Some(version), _) => {
                (40407, format!("Subject '{subject}' Version {version} {undeleted}"))
            }
            // Confluent has no converters, and does not use this code.
            (Code::CONVERTER_NOT_FOUND, ..) => (40490, detail.clone()),
            (Code::INCOMPATIBLE_SCHEMA, ..) => {
                let phrase = "Schema being registered is incompatible with an earlier schema";
                (409, format!("{phrase} for subject {subject:?}, details: {detail}"))
            }
            (Code::INVALID_SCHEMA, ..) => return Self::invalid_schema(detail),
            (Code::SCHEMA_IN_USE, ..) => {
                (42206, format!("One or more references exist to the schema: {detail}"))
            }
            // This conflict is temporary, so clients must retry.
            (Code::SUBJECT_CHANGED, ..) => (50002, detail.clone()),
            _ if error.kind == Kind::Invalid && detail.starts_with("subject is ") => {
                (42208, detail.clone())
            }
            _ => return error.into(),
        };
        Self { code, message }
    }

    pub(crate) fn status(&self) -> StatusCode {
        let status = if self.code < 1_000 { self.code } else { self.code / 100 };
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub(crate) fn json(&self) -> String {
        json!({ "error_code": self.code, "message": self.message }).to_string()
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let code = match error.kind {
            Kind::Denied if error.code == Code::NOT_AUTHENTICATED => 401,
            Kind::Denied => 40301,
            Kind::NotFound => 404,
            Kind::Invalid => 422,
            // Not 409, which clients report as an incompatible schema.
            Kind::Exists | Kind::Conflict | Kind::Fenced => 42205,
            // Clients retry after 500 and 503, and then try their next URL.
            Kind::NotLeader | Kind::Throttled | Kind::Unavailable => 503,
            Kind::Unknown => 50002,
            Kind::Internal => 50001,
        };
        Self { code, message: error.detail }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_failures_have_a_status_that_clients_retry() {
        let retried = Kind::ALL.into_iter().filter(|kind| {
            let error = Error::new(*kind, Code::INTERNAL, "");
            [500, 503].contains(&ApiError::about(error, Target::default()).status().as_u16())
        });
        let expected =
            [Kind::NotLeader, Kind::Throttled, Kind::Unavailable, Kind::Unknown, Kind::Internal];
        assert_eq!(retried.collect::<Vec<_>>(), expected);
        let changed = Error::new(Kind::Conflict, Code::SUBJECT_CHANGED, "");
        assert_eq!(ApiError::about(changed, Target::default()).status(), 500);
    }
}
