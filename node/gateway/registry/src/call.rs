//! The context of one request.

use bytes::Bytes;
use kontiki_broker::Session;
use kontiki_broker::schemas::{Scope, Subjects};
use serde::de::DeserializeOwned;

use crate::context::{self, WILDCARD};
use crate::error::ApiError;
use crate::query::Query;

/// A request of an authenticated client.
pub(crate) struct Call {
    pub(crate) session: Session,
    /// The schema context that the path starts with; empty for the default one.
    pub(crate) context: String,
    pub(crate) query: Query,
    pub(crate) body: Bytes,
    /// Whether the client has declared that it ignores unknown members. Clients that read a
    /// schema's GUID from the response to a `POST` do so.
    pub(crate) accepts_unknown: bool,
}

impl Call {
    /// Returns the qualified form of a name in the query.
    pub(crate) fn qualified(&self, name: &str) -> String {
        context::without_default(&context::qualify(&self.context, name)).to_owned()
    }

    /// Returns the subjects that `subjectPrefix` selects. If it is absent, `default` applies unless
    /// the path has a context.
    pub(crate) fn selected_subjects(&self, default: &str) -> Subjects {
        let default = if self.context.is_empty() { default } else { "" };
        let given = self.query.get("subjectPrefix").unwrap_or(default);
        if let Some(prefix) = given.strip_prefix(WILDCARD) {
            let (prefix, scope) = (prefix.to_owned(), Scope::EachContext);
            return Subjects { prefix, scope, ..Subjects::default() };
        }
        let prefix = self.qualified(given);
        let is_default = context::of(&prefix).is_empty();
        let scope = if is_default { Scope::DefaultContext } else { Scope::Names };
        Subjects { prefix, scope, ..Subjects::default() }
    }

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
