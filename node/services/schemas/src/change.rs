//! Deletes versions, and changes settings and converters.

use std::sync::Arc;

use kontiki_base::{Code, Error};
use kontiki_formats::convert::Patch;
use kontiki_shards::boxed;
use kontiki_state::catalog::schemas::{
    self as stored, Change, Configs, Converter, Registry, Selector, check_converter, check_subject,
};

use crate::compile::invalid;
use crate::proposal::Proposal;
use crate::{ConfigChange, Schemas};

impl Schemas {
    /// Deletes one version of a subject, or all. Returns their numbers.
    ///
    /// # Errors
    /// The versions do not exist, are in the wrong state or are in use, the subject is read-only,
    /// or the catalog is unavailable.
    #[boxed]
    pub async fn delete(
        &self,
        subject: &str,
        selector: Option<Selector>,
        is_permanent: bool,
    ) -> Result<Vec<u32>, Error> {
        let mut proposal = Proposal::begin(&self.node, subject).await?;
        loop {
            let selected = self.registry(|it| it.deletion(subject, selector, is_permanent))?;
            let reply = proposal.attempt(Change::Delete { is_permanent, selector }).await?;
            // Deleting "the latest" again would delete a second version.
            let was_applied = |registry: &Registry| is_deleted(registry, &selected, is_permanent);
            if reply.is_some() || proposal.maybe_applied && self.registry(was_applied) {
                proposal.finish().await;
                return Ok(selected.iter().map(|version| version.number).collect());
            }
        }
    }

    /// Changes the settings of a subject or context, or for the empty name those of the registry.
    ///
    /// # Errors
    /// The name is invalid, the mode forbids the change, or the catalog is unavailable.
    #[boxed]
    pub async fn alter_config(
        &self,
        subject: &str,
        change: ConfigChange,
    ) -> Result<Configs, Error> {
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        let mut proposal = Proposal::begin(&self.node, subject).await?;
        loop {
            let (old, inherited) = self.registry(|it| (it.configs(subject), it.inherited(subject)));
            let config = change.applied_to(&old.own);
            config.check(self.node.feature_level())?;
            let last_id = change.last_id.filter(|id| *id > old.last_id);
            let change = Change::Configure { config: config.clone(), force: change.force, last_id };
            if config == old.own && last_id.is_none() || proposal.attempt(change).await?.is_some() {
                proposal.finish().await;
                return Ok(Configs::new(config, &inherited, last_id.unwrap_or(old.last_id)));
            }
        }
    }

    /// Adds a converter to a subject, or replaces the one between the same labels.
    ///
    /// # Errors
    /// The converter is invalid, the subject has no live version or is read-only, a limit is
    /// reached, or the catalog is unavailable.
    #[boxed]
    pub async fn set_converter(
        self: &Arc<Self>,
        subject: &str,
        converter: Converter,
    ) -> Result<(), Error> {
        check_subject(subject)?;
        check_converter(&converter)?;
        let mut proposal = Proposal::begin(&self.node, subject).await?;
        let patch = converter.patch.clone();
        let parse = move |_: &Self| {
            Patch::parse(&patch).map(drop).map_err(|it| invalid(format!("invalid converter: {it}")))
        };
        self.on_worker(proposal.deadline, parse).await?;
        while proposal.attempt(Change::SetConverter(converter.clone())).await?.is_none() {}
        proposal.finish().await;
        Ok(())
    }

    /// Deletes a converter.
    ///
    /// # Errors
    /// The converter does not exist, the subject is read-only, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_converter(&self, subject: &str, from: &str, to: &str) -> Result<(), Error> {
        check_subject(subject)?;
        let converter =
            Converter { from: from.to_owned(), to: to.to_owned(), patch: String::new() };
        check_converter(&converter)?;
        let change = Change::DeleteConverter { from: converter.from, to: converter.to };
        let mut proposal = Proposal::begin(&self.node, subject).await?;
        loop {
            let reply = proposal.attempt(change.clone()).await;
            let is_missing = reply.as_ref().is_err_and(|it| it.code == Code::CONVERTER_NOT_FOUND);
            if is_missing && proposal.maybe_applied || reply?.is_some() {
                proposal.finish().await;
                return Ok(());
            }
        }
    }
}

/// Whether all these versions have been deleted since they were read.
fn is_deleted(registry: &Registry, versions: &[stored::Version], is_permanent: bool) -> bool {
    versions.iter().all(|old| {
        let now = registry.version(&old.subject, old.number);
        let same = now.filter(|now| (now.id, now.created_ms) == (old.id, old.created_ms));
        same.is_none_or(|now| now.is_deleted && !is_permanent)
    })
}
