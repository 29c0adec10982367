//! Claims, commits and frees idempotency keys.

use kontiki_storage::Error;
use kontiki_storage::key::transaction as keys;

use super::{Machine, check_name, decrease};
use crate::apply::ApplyError;
use crate::mutant::{self, Mutant};
use crate::rejection::{TransactionLimit, TransactionRejection};
use crate::transaction::{Decision, KeyClaim, KeyRow, KeyState, TransactionId};

impl Machine<'_> {
    pub(super) fn claim_key(
        &mut self,
        id: TransactionId,
        claim: &KeyClaim,
    ) -> Result<(), ApplyError> {
        let KeyClaim { name, fingerprint, result, keys_max, scope, .. } = claim;
        check_name("the idempotency key", name)?;
        let row_key = keys::idempotency(self.space, name);
        match self.get::<KeyRow>(&row_key)? {
            Some(row) if row.state == KeyState::Claimed => {
                let subject = format!("idempotency key {name:?}");
                return Err(TransactionRejection::Contended(subject).into());
            }
            Some(row)
                if row.is_expired(self.now_ms()) || mutant::is(Mutant::TransactionKeyIgnored) => {}
            Some(row) if row.fingerprint == *fingerprint => {
                return Err(TransactionRejection::KeyCommitted(name.clone()).into());
            }
            Some(_) => return Err(TransactionRejection::FingerprintMismatch(name.clone()).into()),
            None => {
                let totals = self.totals()?;
                if totals.keys >= *keys_max {
                    let limit = TransactionLimit::Keys;
                    return Err(TransactionRejection::Limit(limit, *keys_max).into());
                }
                totals.keys += 1;
            }
        }
        let (fingerprint, result) = (fingerprint.clone(), result.clone());
        let (state, scope) = (KeyState::Claimed, *scope);
        let row = KeyRow { transaction: id, state, fingerprint, result, scope };
        self.put(row_key, &row);
        Ok(())
    }

    /// Commits or frees a claimed key.
    pub(super) fn finish_key(
        &mut self,
        name: &str,
        retention_ms: i64,
        decision: Decision,
    ) -> Result<(), Error> {
        let row_key = keys::idempotency(self.space, name);
        if decision == Decision::Abort {
            self.delete(row_key);
            decrease(&mut self.totals()?.keys, 1);
        } else if let Some(row) = self.get::<KeyRow>(&row_key)? {
            let expires_ms = self.now_ms().saturating_add(retention_ms);
            self.schedule_expiry(&row_key, expires_ms)?;
            self.put(row_key, &KeyRow { state: KeyState::Committed { expires_ms }, ..row });
        }
        Ok(())
    }
}
