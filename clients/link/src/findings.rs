//! The results of a link's checks, which the dry run, the status and the promotion share.

use kontiki_client::v1::ErrorKind;
use serde::Serialize;

use crate::{Error, Notice};

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The object, such as `topic orders`.
    pub subject: String,
    /// The link's treatment of it.
    pub outcome: Outcome,
    /// The amount, or the reason.
    pub detail: String,
    /// Whether the finding may go away without a correction, so that a promotion waits.
    #[serde(skip)]
    pub(crate) is_retryable: bool,
    /// Whether the check could not run, because a system is unreachable or denies access.
    #[serde(skip)]
    pub(crate) is_unchecked: bool,
}

/// The treatment of the subject of a [`Finding`], in order of severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It is copied or delivered.
    Included,
    /// It stays behind.
    Skipped,
    /// It may be unintended, but does not prevent a promotion.
    Warning,
    /// A promotion waits for it. That is normal while the applications run.
    Waiting,
    /// A promotion refuses unless a flag confirms it.
    Unconfirmed,
    /// The link or its promotion cannot work until this is corrected.
    Blocked,
}

impl Finding {
    pub(crate) fn new(subject: impl ToString, outcome: Outcome, detail: impl ToString) -> Self {
        let (subject, detail) = (subject.to_string(), kontiki_text::mask_urls(&detail.to_string()));
        let is_retryable = outcome == Outcome::Waiting;
        Self { subject, outcome, detail, is_retryable, is_unchecked: false }
    }

    /// Returns the finding of a check that ended with an error.
    pub(crate) fn failed(subject: impl ToString, error: &Error) -> Self {
        let is_denied = matches!(error, Error::Cluster(it) if it.kind == ErrorKind::Denied);
        let (is_retryable, blocked) = (error.is_retryable(), Outcome::Blocked);
        let is_unchecked = is_retryable || is_denied;
        Self { is_retryable, is_unchecked, ..Self::new(subject, blocked, error) }
    }

    /// Whether it prevents a promotion.
    pub(crate) fn refuses(&self) -> bool {
        self.outcome >= Outcome::Waiting
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let outcome = format!("{:?}", self.outcome).to_lowercase();
        write!(f, "{outcome}: {}: {}", self.subject, self.detail)
    }
}

/// Prints all findings except the included ones, and fails if any prevents a promotion.
pub(crate) fn conclude(findings: &[Finding], notice: Notice<'_>) -> Result<(), Error> {
    let shown = findings.iter().filter(|it| it.outcome != Outcome::Included);
    let (refusals, others): (Vec<_>, Vec<_>) = shown.partition(|it| it.refuses());
    others.iter().for_each(|it| notice(&it.to_string()));
    let text = format!("nothing was promoted: {}", summarize(&refusals, notice));
    match refusals.iter().all(|it| it.is_retryable) {
        true if refusals.is_empty() => Ok(()),
        true => Err(Error::Unavailable(text)),
        false => Err(Error::Conflict(text)),
    }
}

/// Returns the most severe finding as the single line of an error. Prints all if there are several.
pub(crate) fn summarize(findings: &[&Finding], notice: Notice<'_>) -> String {
    let Some(worst) = findings.iter().max_by_key(|it| it.outcome) else { return String::new() };
    let mut text = format!("{}: {}", worst.subject, worst.detail);
    if findings.len() > 1 {
        findings.iter().for_each(|it| notice(&it.to_string()));
        text += &format!(" (and {} more, listed above)", findings.len() - 1);
    }
    text
}
