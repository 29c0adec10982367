//! The context of one request.

use bytes::Bytes;
use kontiki_broker::Session;
use serde::de::DeserializeOwned;

use crate::error::ApiError;
use crate::query::Query;

/// A request of an authenticated client.
pub(crate) struct Call {
    pub(crate) session: Session,
    pub(crate) query: Query,
    pub(crate) body: Bytes,
    /// Whether the client has declared that it ignores unknown members. Clients that read a
    /// schema's GUID from the response to a `POST` do so.
    pub(crate) accepts_unknown: bool,
}

impl Call {
    /// Parses the body, which must be a JSON object.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let text = kontiki_text::decode(&self.body)
            .map_err(|reason| ApiError::new(400, format!("invalid request body: {reason}")))?;
        // Serde would also read a struct from an array.
        if !text.trim_start().starts_with('{') {
            return Err(ApiError::new(422, "invalid request body: expected a JSON object"));
        }
        serde_json::from_str(&text).map_err(|error| {
            let code = if error.is_data() { 422 } else { 400 };
            ApiError::new(code, format!("invalid request body: {error}"))
        })
    }
}
