//! Shrinks a failure to the faults that cause it, by dropping faults as long as the run still
//! fails.
//!
//! This is delta debugging (Zeller, Hildebrandt: Simplifying and Isolating Failure-Inducing Input,
//! 2002), with several trials in parallel.

use std::collections::BTreeSet;

/// The result of reducing a failed simulation run to the faults that cause the failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShrinkResult {
    /// The faults that are needed to reproduce the failure, by their number in the fault plan.
    pub kept: Vec<usize>,
    /// Number of trials that were run.
    pub trials: usize,
    /// Whether every remaining fault is needed for the failure. False if the limit on trial runs
    /// was reached first.
    pub is_minimal: bool,
}

/// Finds a short list of faults that still fails.
///
/// The fault lists in `guesses` are tried first. The callback `fails` runs up to `concurrency`
/// lists at a time, and reports which reproduce the failure. At most `budget` lists are run in
/// total.
pub fn shrink(
    all: &[usize],
    guesses: Vec<Vec<usize>>,
    concurrency: usize,
    budget: usize,
    fails: impl FnMut(&[Vec<usize>]) -> Vec<bool>,
) -> ShrinkResult {
    let mut trials = Trials { passing: BTreeSet::new(), count: 0, concurrency, budget, fails };
    let mut kept = all.to_vec();
    let guesses = guesses.into_iter().filter(|guess| guess.len() < all.len()).collect();
    if let TrialResult::Fails(shorter) = trials.first_failing(guesses) {
        kept = shorter;
    }
    let mut parts = 2;
    let is_minimal = loop {
        if kept.is_empty() {
            break true;
        }
        parts = parts.min(kept.len());
        match trials.first_failing(without_each_part(&kept, parts)) {
            TrialResult::Fails(shorter) => {
                kept = shorter;
                parts = (parts - 1).max(2);
            }
            TrialResult::NoneFails if parts == kept.len() => break true,
            TrialResult::NoneFails => parts *= 2,
            TrialResult::NoMoreTrials => break false,
        }
    };
    ShrinkResult { kept, trials: trials.count, is_minimal }
}

/// Splits the list into `parts` chunks and returns, for each chunk, the list without it.
fn without_each_part(list: &[usize], parts: usize) -> Vec<Vec<usize>> {
    let bound = |part: usize| part * list.len() / parts;
    let rest = |part: usize| [&list[..bound(part)], &list[bound(part + 1)..]].concat();
    // Drop later faults first: they are needed less often than earlier ones.
    (0..parts).rev().map(rest).collect()
}

enum TrialResult {
    Fails(Vec<usize>),
    NoneFails,
    NoMoreTrials,
}

struct Trials<F> {
    /// Fault lists that are known not to fail.
    passing: BTreeSet<Vec<usize>>,
    count: usize,
    concurrency: usize,
    budget: usize,
    fails: F,
}

impl<F: FnMut(&[Vec<usize>]) -> Vec<bool>> Trials<F> {
    fn first_failing(&mut self, mut lists: Vec<Vec<usize>>) -> TrialResult {
        lists.retain(|list| !self.passing.contains(list));
        for group in lists.chunks(self.concurrency.max(1)) {
            let group = &group[..group.len().min(self.budget - self.count)];
            if group.is_empty() {
                return TrialResult::NoMoreTrials;
            }
            self.count += group.len();
            let results = (self.fails)(group);
            assert_eq!(results.len(), group.len(), "there is one result per list");
            if let Some(index) = results.iter().position(|fails| *fails) {
                return TrialResult::Fails(group[index].clone());
            }
            self.passing.extend(group.iter().cloned());
        }
        TrialResult::NoneFails
    }
}

#[cfg(test)]
mod tests;
