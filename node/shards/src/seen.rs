//! Restricts list results to the names that a client may see.

use std::fmt;
use std::sync::Arc;

type Which = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// A predicate on the names that a client may see.
#[derive(Clone, Default)]
pub struct Seen(Option<Which>);

impl Seen {
    /// Allows all names.
    #[must_use]
    pub fn all() -> Self {
        Self(None)
    }

    /// Allows the names that satisfy the predicate.
    #[must_use]
    pub fn those(which: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(which)))
    }

    /// Whether the client may see `name`.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|which| which(name))
    }
}

impl fmt::Debug for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "NameFilter(some)" } else { "NameFilter(all)" })
    }
}
