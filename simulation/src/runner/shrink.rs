//! Shrinks a failure to the faults that cause it, by dropping faults as long as the run still
//! fails.
//!
//! This is delta debugging (Zeller, Hildebrandt: Simplifying and Isolating Failure-Inducing Input,
//! 2002), with several trials in parallel.

use std::collections::BTreeSet;

/// The result of shrinking.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shrunk {
    /// Numbers of the faults that the failure needs.
    pub kept: Vec<usize>,
    /// Number of trials that were run.
    pub trials: usize,
    /// Whether no single remaining fault can be dropped; false if the trial budget ran out first.
    pub is_minimal: bool,
}

/// Finds a short list of faults that still fails.
///
/// `guesses` are tried first. `fails` receives at most `at_a_time` lists per call, and returns for
/// each whether it reproduces the original failure. It receives at most `budget` lists in total.
pub fn shrink(
    all: &[usize],
    guesses: Vec<Vec<usize>>,
    at_a_time: usize,
    budget: usize,
    fails: impl FnMut(&[Vec<usize>]) -> Vec<bool>,
) -> Shrunk {
    let mut trials = Trials { known: BTreeSet::new(), made: 0, at_a_time, budget, fails };
    let mut kept = all.to_vec();
    let guesses = guesses.into_iter().filter(|guess| guess.len() < all.len()).collect();
    if let Found::Fails(shorter) = trials.first_failing(guesses) {
        kept = shorter;
    }
    let mut parts = 2;
    let is_minimal = loop {
        if kept.is_empty() {
            break true;
        }
        parts = parts.min(kept.len());
        match trials.first_failing(without_each_part(&kept, parts)) {
            Found::Fails(shorter) => {
                kept = shorter;
                parts = (parts - 1).max(2);
            }
            Found::NoneFails if parts == kept.len() => break true,
            Found::NoneFails => parts *= 2,
            Found::NoMoreTrials => break false,
        }
    };
    Shrunk { kept, trials: trials.made, is_minimal }
}

/// Splits the list into `parts` chunks and returns, for each chunk, the list without it.
fn without_each_part(list: &[usize], parts: usize) -> Vec<Vec<usize>> {
    let bound = |part: usize| part * list.len() / parts;
    let rest = |part: usize| [&list[..bound(part)], &list[bound(part + 1)..]].concat();
    // Drop later faults first: they are needed less often than earlier ones.
    (0..parts).rev().map(rest).collect()
}

enum Found {
    Fails(Vec<usize>),
    NoneFails,
    NoMoreTrials,
}

struct Trials<F> {
    /// Fault lists that are known not to fail.
    known: BTreeSet<Vec<usize>>,
    made: usize,
    at_a_time: usize,
    budget: usize,
    fails: F,
}

impl<F: FnMut(&[Vec<usize>]) -> Vec<bool>> Trials<F> {
    fn first_failing(&mut self, mut lists: Vec<Vec<usize>>) -> Found {
        lists.retain(|list| !self.known.contains(list));
        for group in lists.chunks(self.at_a_time.max(1)) {
            let group = &group[..group.len().min(self.budget - self.made)];
            if group.is_empty() {
                return Found::NoMoreTrials;
            }
            self.made += group.len();
            let answers = (self.fails)(group);
            assert_eq!(answers.len(), group.len(), "there is one result per list");
            if let Some(place) = answers.iter().position(|fails| *fails) {
                return Found::Fails(group[place].clone());
            }
            self.known.extend(group.iter().cloned());
        }
        Found::NoneFails
    }
}

#[cfg(test)]
#[path = "shrink_test.rs"]
mod tests;
