//! Compiles the filters and patterns of bindings, subscriptions and redrives, and limits how long
//! their evaluation may occupy a thread.

mod thread;

use kontiki_filter::limits::COST_LIMIT_MIN;
use kontiki_filter::{EvaluationError, Filter, FilterError, Scope};
use kontiki_records::Header;
use kontiki_routing::Syntax;
use kontiki_state::filter::{FilterText, Language, PatternSyntax};

pub use self::thread::{message_bytes, run};
use crate::error::{Code, Error, Kind};

/// Number of filter evaluation steps after which a task yields, so that it does not starve Raft
/// heartbeats and other tasks: about 1 ms, at up to 40 ns a step. A single filter runs to its
/// end, so callers evaluate it through [`run`].
pub const YIELD_STEPS: u64 = COST_LIMIT_MIN / 10;

/// The text that identifies the error of [`verdict`], also when another node has sent it.
const LIMIT_REACHED: &str = "a filter reached its resource limit";

/// Returns whether a message matches, or `None` if the filter does not apply to its content, for
/// example because a field is missing.
///
/// # Errors
/// The evaluation reached a resource limit. The message may match, so it must not be skipped.
pub fn verdict(matches: Result<bool, EvaluationError>) -> Result<Option<bool>, Error> {
    match matches {
        Err(error) if error.is_limit() => {
            let detail = format!("{LIMIT_REACHED} ({error}): simplify the filter or the message");
            Err(Error::new(Kind::Invalid, Code::INVALID_FIELD, detail))
        }
        matches => Ok(matches.ok()),
    }
}

/// Whether `error` comes from [`verdict`].
pub fn is_limit(error: &Error) -> bool {
    error.kind == Kind::Invalid && error.detail.contains(LIMIT_REACHED)
}

/// Counts the work that a task has spent evaluating filters since it last yielded to the scheduler.
#[derive(Debug, Default)]
pub struct YieldBudget {
    steps: u64,
}

impl YieldBudget {
    /// Counts `steps` of filter evaluation, and yields to the scheduler if the task has run long
    /// enough. Returns whether it yielded.
    pub async fn consume(&mut self, steps: u64) -> bool {
        self.steps = self.steps.saturating_add(steps);
        let is_spent = self.steps >= YIELD_STEPS;
        if is_spent {
            self.steps = 0;
            tokio::task::yield_now().await;
        }
        is_spent
    }

    /// Returns the number of filter evaluation steps left before the task must yield.
    pub fn remaining(&self) -> u64 {
        YIELD_STEPS - self.steps
    }
}

/// Compiles a filter.
pub fn compile(filter: &FilterText) -> Result<Filter, FilterError> {
    match filter.language {
        Language::Cel => Filter::cel(&filter.text),
        Language::PolicyOnHeaders => Filter::policy(&filter.text, Scope::Attributes),
        Language::PolicyOnBody => Filter::policy(&filter.text, Scope::Body),
    }
}

/// Compiles the filter of a scan or redrive, which may search for text.
pub fn compile_for_scan(filter: &FilterText) -> Result<Filter, FilterError> {
    if filter.language == Language::Cel {
        Filter::cel_for_scan(&filter.text)
    } else {
        compile(filter)
    }
}

/// Converts a stored pattern syntax to that of the pattern matcher.
pub fn syntax(stored: PatternSyntax) -> Syntax {
    match stored {
        PatternSyntax::Amqp => Syntax::Amqp,
        PatternSyntax::Nats => Syntax::Nats,
    }
}

/// Exposes record headers by name to filters and routing. Skips names that are not valid UTF-8.
pub struct NamedHeaders<'a>(pub &'a [Header]);

impl kontiki_filter::Headers for NamedHeaders<'_> {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        for header in self.0 {
            if let Ok(name) = std::str::from_utf8(&header.name) {
                visitor(name, header.value.as_deref().unwrap_or_default());
            }
        }
    }
}

impl kontiki_routing::Headers for NamedHeaders<'_> {
    fn for_each_header(&self, visit: &mut dyn FnMut(&str, &[u8])) {
        kontiki_filter::Headers::visit(self, &mut |name, value| visit(name, value));
    }
}

/// Runs a future, and returns its output and the number of times it yielded. For tests.
#[doc(hidden)]
pub async fn counting_yields<T>(work: impl Future<Output = T>) -> (T, u64) {
    let mut yields = 0;
    let mut work = std::pin::pin!(work);
    let done = std::future::poll_fn(|context| {
        let polled = work.as_mut().poll(context);
        yields += u64::from(polled.is_pending());
        polled
    });
    (done.await, yields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_yields_when_its_budget_is_spent() {
        let mut budget = YieldBudget::default();
        assert_eq!(counting_yields(budget.consume(YIELD_STEPS - 1)).await, (false, 0));
        assert_eq!(budget.remaining(), 1);
        assert_eq!(counting_yields(budget.consume(1)).await, (true, 1));
        assert_eq!(budget.remaining(), YIELD_STEPS);
        assert_eq!(counting_yields(budget.consume(u64::MAX)).await, (true, 1));
    }
}
