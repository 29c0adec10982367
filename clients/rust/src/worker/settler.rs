//! Settles processed messages and extends the leases of the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, interval_at};

use super::leases::Leases;
use super::{Failure, SettleAction, Settlement, VERDICTS_MAX, WorkerSummary};
use crate::{Admin, Error};

/// Maximum number of concurrent settle requests.
const SETTLING_MAX: usize = 4;

/// The task that settles a worker's messages and extends their leases.
pub(super) struct Settler {
    admin: Admin,
    queue: String,
    leases: Leases,
    /// The receipts of unsettled messages, each with the time at which to extend its lease.
    extend_at: BTreeMap<String, Instant>,
    /// Batches of receipts that wait to be settled, one request each.
    pending: VecDeque<(SettleAction, Vec<String>)>,
    /// In-flight requests. They run concurrently so that a slow one cannot delay a lease extension.
    calls: JoinSet<CallResult>,
    /// The number of in-flight settle requests.
    settling: usize,
    /// Whether an extend request is in flight.
    extending: bool,
    summary: WorkerSummary,
}

/// The result of a settle or extend request.
enum CallResult {
    Settled(SettleAction, Result<v1::SettleResponse, Error>),
    /// A lease extension finished: the receipts of its messages, when it was sent, and its result.
    Extended(Vec<String>, Instant, Result<v1::SettleResponse, Error>),
}

impl Settler {
    pub(super) fn new(admin: Admin, queue: &str, leases: Leases) -> Self {
        Self {
            admin,
            queue: queue.to_owned(),
            leases,
            extend_at: BTreeMap::new(),
            pending: VecDeque::new(),
            calls: JoinSet::new(),
            settling: 0,
            extending: false,
            summary: WorkerSummary::default(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut leased: mpsc::Receiver<String>,
        mut verdicts: mpsc::Receiver<Settlement>,
    ) -> WorkerSummary {
        let half_lease = self.half_lease();
        let step = half_lease / 4;
        let mut tick = interval_at(Instant::now() + step, step);
        let mut batch = Vec::new();
        let mut ended = false;
        while !ended || self.settling > 0 {
            let has_capacity = !ended && self.pending.is_empty() && self.settling < SETTLING_MAX;
            tokio::select! {
                Some(receipt) = leased.recv() => {
                    self.extend_at.insert(receipt, Instant::now() + half_lease);
                }
                count = verdicts.recv_many(&mut batch, VERDICTS_MAX), if has_capacity => {
                    ended = count == 0;
                    // Record new leases before settling, so that a settled message is never tracked
                    // for lease extension.
                    while let Ok(receipt) = leased.try_recv() {
                        self.extend_at.insert(receipt, Instant::now() + half_lease);
                    }
                    self.settle_batch(batch.split_off(0));
                }
                Some(result) = self.calls.join_next() => self.handle_result(result),
                _ = tick.tick() => self.extend(),
            }
        }
        self.summary
    }

    fn half_lease(&self) -> Duration {
        self.leases.duration() / 2
    }

    fn settle_batch(&mut self, verdicts: Vec<Settlement>) {
        let mut by_kind: BTreeMap<SettleAction, Vec<String>> = BTreeMap::new();
        self.leases.remove(verdicts.iter().map(|settlement| &settlement.receipt));
        for Settlement { receipt, action, replied } in verdicts {
            self.extend_at.remove(&receipt);
            self.summary.replied += u64::from(replied);
            by_kind.entry(action).or_default().push(receipt);
        }
        self.pending.extend(by_kind);
        self.settle_pending();
    }

    fn settle_pending(&mut self) {
        while self.settling < SETTLING_MAX {
            let Some((action, receipts)) = self.pending.pop_front() else { return };
            self.settling += 1;
            let (admin, queue) = (self.admin.clone(), self.queue.clone());
            self.calls.spawn(async move {
                let result = match action.clone() {
                    SettleAction::Acknowledge => {
                        admin
                            .acknowledge(v1::AcknowledgeRequest {
                                queue,
                                receipts,
                                even_if_ended: false,
                            })
                            .await
                    }
                    SettleAction::Retry(failure) => {
                        admin.release(release(queue, receipts, Some(failure))).await
                    }
                    SettleAction::Release => admin.release(release(queue, receipts, None)).await,
                    SettleAction::Reject(Failure { class: error_class, error }) => {
                        let request = v1::RejectRequest { queue, receipts, error, error_class };
                        admin.reject(request).await
                    }
                };
                CallResult::Settled(action, result)
            });
        }
    }

    /// Handles the result of a settle or extend request.
    fn handle_result(&mut self, called: Result<CallResult, JoinError>) {
        match called.expect("request tasks neither panic nor are aborted") {
            CallResult::Settled(action, done) => {
                self.settling -= 1;
                self.update_summary(&action, done);
                self.settle_pending();
            }
            CallResult::Extended(_, since, Ok(response)) => {
                self.extending = false;
                let (expired, extended): (Vec<_>, Vec<_>) =
                    response.results.into_iter().partition(|result| result.error.is_some());
                for result in &expired {
                    self.extend_at.remove(&result.receipt);
                }
                self.leases.remove(expired.iter().map(|result| &result.receipt));
                // Skip messages that were settled in the meantime.
                let held = extended.iter().map(|result| &result.receipt);
                self.leases
                    .renew(held.filter(|receipt| self.extend_at.contains_key(*receipt)), since);
                // Extend again, because one request may not have covered all leases that are due.
                self.extend();
            }
            CallResult::Extended(receipts, _, Err(error)) => {
                self.extending = false;
                let queue = &self.queue;
                tracing::warn!(%queue, %error, "failed to extend leases; retrying");
                let now = Instant::now();
                for receipt in receipts {
                    // Make the lease due for extension again, unless the message was settled
                    // meanwhile.
                    self.extend_at.entry(receipt).and_modify(|at| *at = now);
                }
            }
        }
    }

    fn update_summary(&mut self, action: &SettleAction, done: Result<v1::SettleResponse, Error>) {
        let results = match done {
            Ok(response) => response.results,
            Err(error) => {
                let queue = &self.queue;
                tracing::warn!(%queue, %error, "failed to settle messages; they may be \
                     redelivered");
                return;
            }
        };
        let late = results.iter().filter(|result| result.error.is_some()).count() as u64;
        let settled = results.len() as u64 - late;
        if *action != SettleAction::Release {
            self.summary.too_late += late;
        }
        match action {
            SettleAction::Acknowledge => self.summary.acknowledged += settled,
            SettleAction::Retry(_) | SettleAction::Release => self.summary.retried += settled,
            SettleAction::Reject(_) => self.summary.rejected += settled,
        }
    }

    /// Extends the leases that are due, unless an extend request is in flight. Failures are retried
    /// at the next tick.
    fn extend(&mut self) {
        if self.extending {
            return;
        }
        let half_lease = self.half_lease();
        let now = Instant::now();
        let due: Vec<String> = (self.extend_at.iter())
            .filter(|(_, at)| **at <= now)
            .map(|(receipt, _)| receipt.clone())
            .take(VERDICTS_MAX)
            .collect();
        if due.is_empty() {
            return;
        }
        for receipt in &due {
            self.extend_at.insert(receipt.clone(), now + half_lease);
        }
        self.extending = true;
        let (admin, queue) = (self.admin.clone(), self.queue.clone());
        let lease_ms = u64::try_from(self.leases.duration().as_millis()).unwrap_or(u64::MAX);
        self.calls.spawn(async move {
            let request = v1::ExtendRequest { queue, receipts: due.clone(), lease_ms };
            // The timeout leaves time for a retry before the leases expire.
            let extended = tokio::time::timeout(half_lease / 2, admin.extend(request)).await;
            let timed_out = |_| Error::new(v1::ErrorKind::Unavailable, "lease extension timed out");
            CallResult::Extended(due, now, extended.map_err(timed_out).flatten())
        });
    }
}

/// Builds a release request for failed messages, or for unprocessed ones if `failure` is `None`.
pub(super) fn release(
    queue: String,
    receipts: Vec<String>,
    failure: Option<Failure>,
) -> v1::ReleaseRequest {
    let failed = failure.is_some();
    let Failure { class: error_class, error } = failure.unwrap_or_default();
    let unattempted = !failed;
    v1::ReleaseRequest { queue, receipts, failed, error_class, error, unattempted, delay_ms: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Client;

    #[tokio::test]
    async fn failed_extensions_are_retried_unless_settled_or_expired() {
        let client = Client::new(crate::Options::bootstrap(&["127.0.0.1:1"])).unwrap();
        let mut settler = Settler::new(client.admin(), "q", Leases::new(Duration::from_secs(30)));
        let now = Instant::now();
        let later = now + settler.half_lease();
        settler.extend_at = BTreeMap::from(["a", "b"].map(|receipt| (receipt.to_owned(), later)));
        let both = vec!["b".to_owned(), "settled".to_owned()];
        let failed = Error::new(v1::ErrorKind::Unavailable, "no node responds");
        settler.handle_result(Ok(CallResult::Extended(both, now, Err(failed))));
        assert_eq!(settler.extend_at.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert!(settler.extend_at["a"] == later && settler.extend_at["b"] < later);
        let ended = v1::settle_response::Result {
            receipt: "a".to_owned(),
            error: Some(v1::Error::default()),
            ..Default::default()
        };
        let response = v1::SettleResponse { results: vec![ended] };
        settler.handle_result(Ok(CallResult::Extended(vec!["a".to_owned()], now, Ok(response))));
        assert_eq!(settler.extend_at.keys().collect::<Vec<_>>(), ["b"]);
        assert!(settler.extending, "b is due");
    }
}
