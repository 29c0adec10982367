//! Refuses requests for an encryption that the cluster does not have.
//!
//! SQS and SNS store such a request in a label, which every protocol can set.

use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::Labels;

use super::Session;

/// Whether a label makes SQS or SNS report encryption.
fn claims_encryption(label: &str, value: &str) -> bool {
    match label {
        "sqs.KmsMasterKeyId" | "sns.KmsMasterKeyId" => !value.is_empty(),
        "sqs.SqsManagedSseEnabled" => value == "true",
        _ => false,
    }
}

impl Session {
    /// Checks a request for encryption with the named attribute. A development cluster, which has
    /// no logins, accepts it, so that it runs the provisioning code of production.
    ///
    /// # Errors
    /// Logins are on, and the data of a node is not encrypted.
    pub fn require_encryption(&self, attribute: &str) -> Result<(), Error> {
        if !self.caller.auth.is_enabled() || self.is_encrypted_at_rest() {
            return Ok(());
        }
        let detail = format!(
            "{attribute} requests encryption, but this cluster does not encrypt its data: remove \
             the attribute, or encrypt every node (storage.key_file, or storage.volume_encrypted \
             for an encrypted volume)"
        );
        Err(Error::new(Kind::Invalid, Code::UNSUPPORTED, detail))
    }

    /// Checks the new `labels` of a queue or exchange. Tools repeat the `stored` ones.
    ///
    /// # Errors
    /// As [`require_encryption`](Self::require_encryption), for a label that requests it.
    pub fn check_encryption(&self, stored: Option<&Labels>, labels: &Labels) -> Result<(), Error> {
        let mut claims = labels.iter().filter(|(label, value)| claims_encryption(label, value));
        let new = claims.find(|(label, value)| stored.and_then(|it| it.get(*label)) != Some(value));
        new.map_or(Ok(()), |(label, _)| self.require_encryption(label))
    }

    /// Like [`check_encryption`](Self::check_encryption), for an exchange that may exist.
    pub(super) fn check_exchange_encryption(
        &self,
        name: &str,
        labels: &Labels,
    ) -> Result<(), Error> {
        let stored = self.services.queues.exchange_info(name).ok();
        self.check_encryption(stored.as_ref().map(|it| &it.labels), labels)
    }
}
