//! Confluent's contexts: groups of subjects with their own schema ids and settings.
//!
//! The subject `:.a:orders` is in the context `:.a:`, and the subject with exactly that name holds
//! the context's settings. `None` stands for the default context.
//!
//! Below feature level 9, such names are ordinary ones. Each version stores its context, so a
//! subject from that time stays in the default context as long as it has versions.

use super::config::{Config, Mode};
use super::registry::Registry;
use super::rows::SchemaId;
use crate::catalog::FeatureLevel;

/// Returns the context with which a name starts, such as `:.a:`.
pub fn context_prefix(name: &str) -> Option<&str> {
    let length = name.strip_prefix(":.")?.find(':').filter(|length| *length > 0)?;
    Some(&name[..length + ":.:".len()])
}

impl Registry {
    pub(crate) fn set_level(&mut self, level: FeatureLevel) {
        self.has_contexts = level >= FeatureLevel::SCHEMA_CONTEXTS;
    }

    /// Returns the context of a subject, which need not exist.
    pub fn context_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        let prefix = context_prefix(name)?;
        let version = self.subject(name).and_then(|subject| subject.versions(true).next());
        version.map_or(self.has_contexts, |version| version.context.is_some()).then_some(prefix)
    }

    /// Whether a name stands for a context instead of a subject.
    pub(crate) fn is_context(&self, name: &str) -> bool {
        self.context_of(name) == Some(name)
    }

    /// Returns the id as the subject `name` understands it.
    pub fn id_for(&self, name: &str, id: u32) -> SchemaId {
        SchemaId { id, context: self.context_of(name).map(str::to_owned) }
    }

    /// Returns the settings that a subject, a context or the registry inherits. As in Confluent's
    /// registry, only the mode that overrides all others reaches from the registry into a context.
    pub fn inherited(&self, name: &str) -> Config {
        let parent = self.context_of(name).unwrap_or_default();
        let mut config = if name == parent { Config::default() } else { self.own_config(parent) };
        if !parent.is_empty() && self.own_config("").mode == Some(Mode::ReadOnlyOverride) {
            config.mode = Some(Mode::ReadOnlyOverride);
        }
        config
    }
}
