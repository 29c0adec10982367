//! Settles processed messages and extends the leases of the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, interval_at};

use super::leases::Leases;
use super::{Failure, Judged, Settle, VERDICTS_MAX, WorkerSummary};
use crate::{Admin, Error};

/// Maximum number of concurrent settle requests.
const SETTLING_MAX: usize = 4;

/// The task that settles a worker's messages and extends their leases.
pub(super) struct Settler {
    admin: Admin,
    queue: String,
    leases: Leases,
    /// The receipts of unsettled messages, each with the time at which to extend its lease.
    held: BTreeMap<String, Instant>,
    /// Batches of receipts that wait to be settled, one request each.
    waiting: VecDeque<(Settle, Vec<String>)>,
    /// In-flight requests. They run concurrently so that a slow one cannot delay a lease extension.
    calls: JoinSet<Called>,
    /// The number of in-flight settle requests.
    settling: usize,
    /// Whether an extend request is in flight.
    extending: bool,
    summary: WorkerSummary,
}

/// The result of a settle or extend request.
enum Called {
    Settled(Settle, Result<v1::SettleResponse, Error>),
    /// The receipts, the time at which the request was sent, and its result.
    Extended(Vec<String>, Instant, Result<v1::SettleResponse, Error>),
}

impl Settler {
    pub(super) fn new(admin: Admin, queue: &str, leases: Leases) -> Self {
        Self {
            admin,
            queue: queue.to_owned(),
            leases,
            held: BTreeMap::new(),
            waiting: VecDeque::new(),
            calls: JoinSet::new(),
            settling: 0,
            extending: false,
            summary: WorkerSummary::default(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut taken: mpsc::Receiver<String>,
        mut verdicts: mpsc::Receiver<Judged>,
    ) -> WorkerSummary {
        let half = self.half();
        let step = half / 4;
        let mut tick = interval_at(Instant::now() + step, step);
        let mut some = Vec::new();
        let mut ended = false;
        while !ended || self.settling > 0 {
            let room = !ended && self.waiting.is_empty() && self.settling < SETTLING_MAX;
            tokio::select! {
                Some(receipt) = taken.recv() => {
                    self.held.insert(receipt, Instant::now() + half);
                }
                count = verdicts.recv_many(&mut some, VERDICTS_MAX), if room => {
                    ended = count == 0;
                    // Register new receipts first, so that none is added after it is settled.
                    while let Ok(receipt) = taken.try_recv() {
                        self.held.insert(receipt, Instant::now() + half);
                    }
                    self.settle(some.split_off(0));
                }
                Some(called) = self.calls.join_next() => self.called(called),
                _ = tick.tick() => self.extend(),
            }
        }
        self.summary
    }

    fn half(&self) -> Duration {
        self.leases.length() / 2
    }

    fn settle(&mut self, verdicts: Vec<Judged>) {
        let mut by_kind: BTreeMap<Settle, Vec<String>> = BTreeMap::new();
        self.leases.end(verdicts.iter().map(|judged| &judged.receipt));
        for Judged { receipt, settle, replied } in verdicts {
            self.held.remove(&receipt);
            self.summary.replied += u64::from(replied);
            by_kind.entry(settle).or_default().push(receipt);
        }
        self.waiting.extend(by_kind);
        self.settle_waiting();
    }

    fn settle_waiting(&mut self) {
        while self.settling < SETTLING_MAX {
            let Some((settle, receipts)) = self.waiting.pop_front() else { return };
            self.settling += 1;
            let (admin, queue) = (self.admin.clone(), self.queue.clone());
            self.calls.spawn(async move {
                let done = match settle.clone() {
                    Settle::Acknowledge => {
                        admin
                            .acknowledge(v1::AcknowledgeRequest {
                                queue,
                                receipts,
                                even_if_ended: false,
                            })
                            .await
                    }
                    Settle::Retry(failure) => {
                        admin.release(release(queue, receipts, Some(failure))).await
                    }
                    Settle::GiveBack => admin.release(release(queue, receipts, None)).await,
                    Settle::Reject(Failure { class: error_class, error }) => {
                        let request = v1::RejectRequest { queue, receipts, error, error_class };
                        admin.reject(request).await
                    }
                };
                Called::Settled(settle, done)
            });
        }
    }

    /// Handles the result of a settle or extend request.
    fn called(&mut self, called: Result<Called, JoinError>) {
        match called.expect("request tasks neither panic nor are aborted") {
            Called::Settled(settle, done) => {
                self.settling -= 1;
                self.count(&settle, done);
                self.settle_waiting();
            }
            Called::Extended(_, since, Ok(answer)) => {
                self.extending = false;
                let (ended, last): (Vec<_>, Vec<_>) =
                    answer.results.into_iter().partition(|result| result.error.is_some());
                for result in &ended {
                    self.held.remove(&result.receipt);
                }
                self.leases.end(ended.iter().map(|result| &result.receipt));
                // Skip messages that were settled in the meantime.
                let held = last.iter().map(|result| &result.receipt);
                self.leases.renew(held.filter(|receipt| self.held.contains_key(*receipt)), since);
                // More leases may be due than fit in one request.
                self.extend();
            }
            Called::Extended(receipts, _, Err(error)) => {
                self.extending = false;
                let queue = &self.queue;
                tracing::warn!(%queue, %error, "failed to extend leases; retrying");
                let now = Instant::now();
                for receipt in receipts {
                    // Retry at the next tick, unless the message was settled meanwhile.
                    self.held.entry(receipt).and_modify(|at| *at = now);
                }
            }
        }
    }

    fn count(&mut self, settle: &Settle, done: Result<v1::SettleResponse, Error>) {
        let results = match done {
            Ok(answer) => answer.results,
            Err(error) => {
                let queue = &self.queue;
                tracing::warn!(%queue, %error, "failed to settle messages; they may be \
                     redelivered");
                return;
            }
        };
        let late = results.iter().filter(|result| result.error.is_some()).count() as u64;
        let settled = results.len() as u64 - late;
        if *settle != Settle::GiveBack {
            self.summary.too_late += late;
        }
        match settle {
            Settle::Acknowledge => self.summary.acknowledged += settled,
            Settle::Retry(_) | Settle::GiveBack => self.summary.retried += settled,
            Settle::Reject(_) => self.summary.rejected += settled,
        }
    }

    /// Extends the leases that are due, unless an extend request is in flight. Failures are retried
    /// at the next tick.
    fn extend(&mut self) {
        if self.extending {
            return;
        }
        let half = self.half();
        let now = Instant::now();
        let due: Vec<String> = (self.held.iter())
            .filter(|(_, at)| **at <= now)
            .map(|(receipt, _)| receipt.clone())
            .take(VERDICTS_MAX)
            .collect();
        if due.is_empty() {
            return;
        }
        for receipt in &due {
            self.held.insert(receipt.clone(), now + half);
        }
        self.extending = true;
        let (admin, queue) = (self.admin.clone(), self.queue.clone());
        let lease_ms = u64::try_from(self.leases.length().as_millis()).unwrap_or(u64::MAX);
        self.calls.spawn(async move {
            let request = v1::ExtendRequest { queue, receipts: due.clone(), lease_ms };
            // The timeout leaves time for a retry before the leases expire.
            let extended = tokio::time::timeout(half / 2, admin.extend(request)).await;
            let late = |_| Error::new(v1::ErrorKind::Unavailable, "lease extension timed out");
            Called::Extended(due, now, extended.map_err(late).flatten())
        });
    }
}

/// Builds a release request for failed messages, or for unprocessed ones if `failure` is `None`.
fn release(queue: String, receipts: Vec<String>, failure: Option<Failure>) -> v1::ReleaseRequest {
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
    async fn what_was_not_made_longer_is_due_again_unless_it_is_settled_or_too_late() {
        let client = Client::new(crate::Options::bootstrap(&["127.0.0.1:1"])).unwrap();
        let mut settler = Settler::new(client.admin(), "q", Leases::new(Duration::from_secs(30)));
        let now = Instant::now();
        let later = now + settler.half();
        settler.held = BTreeMap::from(["a", "b"].map(|receipt| (receipt.to_owned(), later)));
        let both = vec!["b".to_owned(), "settled".to_owned()];
        let failed = Error::new(v1::ErrorKind::Unavailable, "no node responds");
        settler.called(Ok(Called::Extended(both, now, Err(failed))));
        assert_eq!(settler.held.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert!(settler.held["a"] == later && settler.held["b"] < later);
        let ended = v1::settle_response::Result {
            receipt: "a".to_owned(),
            error: Some(v1::Error::default()),
            ..Default::default()
        };
        let answer = v1::SettleResponse { results: vec![ended] };
        settler.called(Ok(Called::Extended(vec!["a".to_owned()], now, Ok(answer))));
        assert_eq!(settler.held.keys().collect::<Vec<_>>(), ["b"]);
        assert!(settler.extending, "b is due");
    }
}
