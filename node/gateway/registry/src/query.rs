//! Query parameters. As in Confluent's registry, unknown ones are ignored.

use crate::error::ApiError;

/// The decoded parameters of a request, in order.
pub(crate) struct Query(Vec<(String, String)>);

/// The part of a list that `offset` and `limit` select.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page {
    offset: usize,
    limit: usize,
}

/// The versions or subjects that `deleted` and `deletedOnly` select.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deleted {
    Excluded,
    Included,
    Only,
}

impl Query {
    pub(crate) fn parse(text: &str) -> Self {
        Self(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    /// Returns the values of a repeated parameter.
    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str()).collect()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether a parameter is `true`. Python clients send `True`.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn deleted(&self) -> Deleted {
        // The second spelling is that of Confluent's Python client.
        if self.flag("deletedOnly") || self.flag("deleted_only") {
            Deleted::Only
        } else if self.flag("deleted") {
            Deleted::Included
        } else {
            Deleted::Excluded
        }
    }

    /// Returns the requested page. A negative limit means none.
    pub(crate) fn page(&self) -> Result<Page, ApiError> {
        Ok(Page {
            offset: self.count("offset")?.unwrap_or(0),
            limit: self.count("limit")?.unwrap_or(usize::MAX),
        })
    }

    /// Returns an integer parameter; `None` if it is absent or negative.
    fn count(&self, name: &str) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let invalid = |_| ApiError::new(400, format!("{name} is {text:?}, expected an integer"));
        Ok(usize::try_from(text.parse::<i64>().map_err(invalid)?).ok())
    }
}

impl Page {
    /// Returns the length of the list up to the end of the page.
    pub(crate) fn end(self) -> usize {
        self.offset.saturating_add(self.limit)
    }

    pub(crate) fn select<T>(self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().skip(self.offset).take(self.limit).collect()
    }
}

impl Deleted {
    pub(crate) fn selects(self, is_deleted: bool) -> bool {
        match self {
            Self::Excluded => !is_deleted,
            Self::Included => true,
            Self::Only => is_deleted,
        }
    }
}
