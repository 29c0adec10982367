//! Restricts list results to the names that a client may see.

use std::fmt;
use std::sync::Arc;

type Predicate = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// A predicate on the names that a client may see.
#[derive(Clone, Default)]
pub struct NameFilter(Option<Predicate>);

impl NameFilter {
    /// Allows all names.
    pub fn all() -> Self {
        Self(None)
    }

    /// Allows the names that satisfy the predicate.
    pub fn matching(predicate: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(predicate)))
    }

    /// Whether the client may see `name`.
    pub fn allows(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|predicate| predicate(name))
    }
}

impl fmt::Debug for NameFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "NameFilter(some)" } else { "NameFilter(all)" })
    }
}
