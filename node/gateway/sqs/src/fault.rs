//! SQS and SNS errors. SDKs use the error code and HTTP status to choose the exception and to
//! decide whether to retry.

use std::borrow::Cow;
use std::fmt::Display;

use kontiki_broker::access::policy::Service;
use kontiki_broker::violation::without_index;
use kontiki_broker::{Code as BrokerCode, Error, Kind};

/// Maximum number of characters of client input that an error message quotes.
const QUOTED_CHARS_MAX: usize = 300;

macro_rules! codes {
    ($($code:ident $status:literal $($column:ident $text:literal)*,)*) => {
        /// An SQS or SNS error code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Code { $($code,)* }

        impl Code {
            /// Returns the HTTP status.
            pub(crate) fn status(self) -> u16 {
                match self { $(Self::$code => $status,)* }
            }

            fn spelled(self, column: &str) -> &'static str {
                let (plain, others): (_, &[(&str, &str)]) = match self {
                    $(Self::$code => (stringify!($code), &[$((stringify!($column), $text),)*]),)*
                };
                others.iter().find(|(of, _)| *of == column).map_or(plain, |(_, text)| text)
            }
        }
    };
}

// Each line has an error code and its HTTP status. `sqs`, `sns` and `shape` give its name in SQS,
// in SNS and in the JSON `__type` field, where that differs.
codes! {
    AccessDenied 403 shape "AccessDeniedException" sns "AuthorizationError",
    BadDigest 400,
    BatchEntryIdsNotDistinct 400 sqs "AWS.SimpleQueueService.BatchEntryIdsNotDistinct",
    BatchRequestTooLong 400 sqs "AWS.SimpleQueueService.BatchRequestTooLong",
    EmptyBatchRequest 400 sqs "AWS.SimpleQueueService.EmptyBatchRequest",
    IncompleteSignature 400,
    InternalError 500,
    InvalidAction 400,
    InvalidAddress 404,
    InvalidAttributeName 400,
    InvalidAttributeValue 400,
    InvalidBatchEntryId 400 sqs "AWS.SimpleQueueService.InvalidBatchEntryId",
    InvalidClientTokenId 403,
    InvalidMessageContents 400 sns "InvalidParameter",
    InvalidParameterValue 400 shape "InvalidParameterValueException" sns "InvalidParameter",
    MalformedQueryString 400,
    MethodNotAllowed 405,
    MissingAction 400,
    MissingAuthenticationToken 403,
    MissingParameter 400 shape "MissingRequiredParameterException" sns "InvalidParameter",
    OverLimit 403,
    PurgeQueueInProgress 403 sqs "AWS.SimpleQueueService.PurgeQueueInProgress",
    QueueDoesNotExist 400 sqs "AWS.SimpleQueueService.NonExistentQueue" sns "InvalidParameter",
    QueueNameExists 400 sqs "QueueAlreadyExists" sns "InvalidParameter",
    ReceiptHandleIsInvalid 404,
    RequestEntityTooLarge 413,
    RequestThrottled 403 sns "Throttling",
    RequestTimeout 408,
    ResourceNotFound 404,
    ResourceNotFoundException 404 sns "NotFound",
    Serialization 400 shape "SerializationException" sqs "MalformedInput",
    ServiceUnavailable 503,
    SignatureDoesNotMatch 403,
    TagLimitExceeded 400,
    TooManyEntriesInBatchRequest 400 sqs "AWS.SimpleQueueService.TooManyEntriesInBatchRequest",
    UnknownOperationException 404,
    UnsupportedOperation 400 sqs "AWS.SimpleQueueService.UnsupportedOperation",
}

impl Code {
    pub(crate) fn with(self, message: impl Into<String>) -> Fault {
        Fault { code: self, message: message.into() }
    }

    /// Returns the code as used in XML, in `x-amzn-query-error` and in failed batch entries.
    pub(crate) fn name(self, service: Service) -> &'static str {
        match service {
            Service::Sqs => self.spelled("sqs"),
            Service::Sns => self.spelled("sns"),
        }
    }

    /// Returns the shape name for the `__type` field of a JSON error.
    pub(crate) fn shape(self) -> &'static str {
        self.spelled("shape")
    }

    pub(crate) fn is_sender_fault(self) -> bool {
        self.status() < 500
    }

    /// Returns the error type: `Sender` or `Receiver`.
    pub(crate) fn error_type(self) -> &'static str {
        if self.is_sender_fault() { "Sender" } else { "Receiver" }
    }
}

/// The error of a failed request or batch entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub code: Code,
    pub message: String,
}

impl Fault {
    pub(crate) fn missing(parameter: &str) -> Self {
        Code::MissingParameter.with(format!("The request must contain the parameter {parameter}."))
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Code::InvalidParameterValue.with(message)
    }

    /// Creates the error for an invalid parameter value.
    pub(crate) fn invalid_value(
        parameter: &str,
        value: impl Display,
        reason: impl Display,
    ) -> Self {
        let value = value.to_string();
        let value = truncated(&value);
        Self::invalid(format!(
            "Value {value} for parameter {parameter} is invalid. Reason: {reason}."
        ))
    }

    /// Creates the error for an invalid queue attribute value.
    pub(crate) fn invalid_attribute(name: &str, reason: impl Display) -> Self {
        let message = format!("Invalid value for the parameter {name}. Reason: {reason}.");
        Code::InvalidAttributeValue.with(message)
    }

    pub(crate) fn queue_does_not_exist() -> Self {
        Code::QueueDoesNotExist.with("The specified queue does not exist.")
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        let code = match (error.code, error.kind) {
            (BrokerCode::UNKNOWN_QUEUE | BrokerCode::NOT_A_QUEUE, _) => {
                return Self::queue_does_not_exist();
            }
            (BrokerCode::SCHEMA_VIOLATION, _) => {
                return Code::InvalidMessageContents.with(without_index(error).detail);
            }
            (BrokerCode::INVALID_RECEIPT, _) => Code::ReceiptHandleIsInvalid,
            (BrokerCode::IN_FLIGHT_LIMIT, _) => Code::OverLimit,
            (BrokerCode::UNSUPPORTED, _) => Code::UnsupportedOperation,
            (_, Kind::Invalid | Kind::Conflict | Kind::Fenced) => Code::InvalidParameterValue,
            (_, Kind::NotFound) => Code::ResourceNotFoundException,
            (_, Kind::Exists) => Code::QueueNameExists,
            (_, Kind::Denied) => Code::AccessDenied,
            (_, Kind::Throttled) => Code::RequestThrottled,
            (_, Kind::NotLeader | Kind::Unavailable) => Code::ServiceUnavailable,
            (_, Kind::Unknown | Kind::Internal) => Code::InternalError,
        };
        code.with(error.detail)
    }
}

/// Truncates client input for quoting in an error message.
pub(crate) fn truncated(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]).into(),
        None => text.into(),
    }
}
