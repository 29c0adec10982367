//! Idempotency keys: validates them, and recognizes the repeat of a committed unit of work.

use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::rejection::TransactionRejection;
use kontiki_state::transaction::{KeyClaim, KeyRow, KeyState};
use kontiki_storage::id::ShardId;

use crate::propose::rejection_error;
use crate::unit::{
    FINGERPRINT_BYTES_MAX, IdempotencyKey, RESULT_BYTES_MAX, UnitOutcome, UnitWrite,
};
use crate::{TransactionId, Transactions, scope};

impl Transactions {
    /// Validates an idempotency key, and returns its shard and the write that claims it.
    pub(crate) fn claim(
        &self,
        key: IdempotencyKey,
        writes: &[UnitWrite],
    ) -> Result<(ShardId, KeyClaim), Error> {
        let IdempotencyKey { name, fingerprint, result, retention, user } = key;
        let shard = self.shard_of("idempotency key", &name)?;
        for (field, bytes, limit) in [
            ("the size of the key's fingerprint", fingerprint.len(), FINGERPRINT_BYTES_MAX),
            ("the size of the key's result", result.len(), RESULT_BYTES_MAX),
        ] {
            if bytes > limit {
                return Err(Error::invalid(field, bytes, &format!("at most {limit} bytes")));
            }
        }
        let options = &self.node.options.transactions;
        let retention_ms = retention.map_or(options.key_retention_ms, |retention| {
            u64::try_from(retention.as_millis()).unwrap_or(u64::MAX)
        });
        let limit = options.key_retention_ms_max;
        if !(1..=limit).contains(&retention_ms) {
            let expected = format!("1 to {limit} ms (broker.transactions.key_retention_ms_max)");
            return Err(Error::invalid("the key's retention", retention_ms, &expected));
        }
        let has_scope = self.node.supports(FeatureLevel::KEY_SCOPES);
        let claim = KeyClaim {
            name,
            fingerprint: fingerprint.to_vec(),
            result: result.to_vec(),
            retention_ms: retention_ms.cast_signed(),
            keys_max: options.keys_max,
            scope: has_scope.then(|| scope::of(writes, user.as_deref())),
        };
        Ok((shard, claim))
    }

    /// Checks whether a unit that failed with `error` repeats a committed one. A repeat often fails
    /// for another reason first, for example because the original has settled its leases. `own` is
    /// the id under which the failed unit may still hold the key.
    pub(crate) async fn find_duplicate(
        &self,
        shard: ShardId,
        claim: &KeyClaim,
        own: Option<TransactionId>,
        error: Error,
    ) -> Result<UnitOutcome, Error> {
        resolve(claim, own, error, self.read_key(shard, &claim.name).await)
    }
}

/// Returns the answer for a failed unit, given the row of its key. A permanent error is returned
/// only if the key is known to be free, because the client concludes that the work was never done.
fn resolve(
    claim: &KeyClaim,
    own: Option<TransactionId>,
    error: Error,
    row: Result<Option<KeyRow>, Error>,
) -> Result<UnitOutcome, Error> {
    let subject = || format!("idempotency key {:?}", claim.name);
    let contended = || rejection_error(TransactionRejection::Contended(subject()));
    let row = match row {
        Ok(row) => row.filter(|row| Some(row.transaction) != own),
        Err(_) if error.is_retryable() => return Err(error),
        Err(unreadable) => {
            let detail = format!(
                "nothing was written, but {} could not be read to check for a duplicate \
                 ({unreadable}): retry",
                subject()
            );
            return Err(Error::new(Kind::Unavailable, Code::NO_LEADER, detail));
        }
    };
    let Some(row) = row else {
        // A key that caused the refusal has expired since, so a retry can claim it.
        let has_expired = [Code::KEY_COMMITTED, Code::FINGERPRINT_MISMATCH].contains(&error.code);
        return Err(if has_expired { contended() } else { error });
    };
    match row.state {
        KeyState::Claimed => Err(contended()),
        KeyState::Committed { .. } if row.fingerprint != claim.fingerprint => {
            Err(rejection_error(TransactionRejection::FingerprintMismatch(claim.name.clone())))
        }
        KeyState::Committed { .. } => {
            check_scope(claim, &row)?;
            let duplicate = Some(row.result.into());
            Ok(UnitOutcome { id: row.transaction, duplicate, writes: Vec::new() })
        }
    }
}

/// Refuses a unit that has the key of `row`, but is not a repeat of the unit that committed it.
fn check_scope(claim: &KeyClaim, row: &KeyRow) -> Result<(), Error> {
    let Some((stored, new)) = row.scope.zip(claim.scope) else { return Ok(()) };
    let Some(cause) = scope::difference(stored, new, !claim.fingerprint.is_empty()) else {
        return Ok(());
    };
    let detail = format!(
        "idempotency key {:?} was committed {cause}, so this unit of work has written nothing: \
         if it is a retry, `describe_key` has the result; otherwise, give each application its \
         own prefix for keys",
        claim.name
    );
    Err(Error::new(Kind::Conflict, Code::FINGERPRINT_MISMATCH, detail))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const OWN: TransactionId = TransactionId([1; 16]);
    const OTHER: TransactionId = TransactionId([2; 16]);
    const COMMITTED: KeyState = KeyState::Committed { expires_ms: 5 };

    fn row(transaction: TransactionId, state: KeyState, fingerprint: u8) -> Option<KeyRow> {
        let (fingerprint, result) = (vec![fingerprint], b"ok".to_vec());
        Some(KeyRow { transaction, state, fingerprint, result, scope: None })
    }

    fn answer(error: Error, row: Result<Option<KeyRow>, Error>) -> Result<UnitOutcome, Error> {
        let (name, fingerprint, result) = ("k".to_owned(), vec![1], Vec::new());
        // The rows have no scope, like those of earlier releases, so they match any.
        let scope = Some(scope::of(&[], Some("ann")));
        let claim = KeyClaim { name, fingerprint, result, retention_ms: 1, keys_max: 1, scope };
        resolve(&claim, Some(OWN), error, row)
    }

    fn refusal() -> Error {
        Error::unknown_topic("a")
    }

    #[test]
    fn a_committed_key_takes_precedence_over_any_refusal() {
        let outcome = answer(refusal(), Ok(row(OTHER, COMMITTED, 1))).unwrap();
        assert_eq!((outcome.id, outcome.duplicate), (OTHER, Some(Bytes::from_static(b"ok"))));
        let error = answer(refusal(), Ok(row(OTHER, COMMITTED, 2))).unwrap_err();
        assert_eq!(error.code, Code::FINGERPRINT_MISMATCH);
    }

    #[test]
    fn a_refusal_stands_if_no_other_unit_holds_the_key() {
        assert_eq!(answer(refusal(), Ok(None)), Err(refusal()));
        assert_eq!(answer(refusal(), Ok(row(OWN, KeyState::Claimed, 1))), Err(refusal()));
    }

    #[test]
    fn a_claimed_unreadable_or_just_expired_key_makes_the_error_retryable() {
        let committed = rejection_error(TransactionRejection::KeyCommitted("k".to_owned()));
        for (error, row) in [
            (refusal(), Ok(row(OTHER, KeyState::Claimed, 1))),
            (refusal(), Err(Error::internal("storage failed"))),
            (committed, Ok(None)),
        ] {
            assert_eq!(answer(error, row).unwrap_err().kind, Kind::Unavailable);
        }
    }
}
