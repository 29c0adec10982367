//! What a coordinator is told from outside, and what it leaves there.

use kontiki_storage::id::TopicId;
use minicbor::{Decode, Encode};

use crate::ask::{About, Answer, Refusal};

/// Who waits for an answer.
pub type Token = u64;

/// How a pattern is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
#[cbor(index_only)]
pub enum PatternSyntax {
    /// A regular expression for the whole name.
    #[n(0)]
    Regex,
    /// Words between dots, `*` for one and `#` for any number of them.
    #[n(1)]
    Amqp,
    /// Words between dots, `*` for one and `>` for all that follow.
    #[n(2)]
    Nats,
}

/// Topics by their names.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pattern {
    /// What it says.
    #[n(0)]
    pub text: String,
    /// How it is written.
    #[n(1)]
    pub syntax: PatternSyntax,
    /// Only topics that this user may read match; `None`: all do. Needs feature level 8.
    #[n(2)]
    pub reader: Option<Box<Reader>>,
}

/// The user of a member, as far as rules depend on it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Reader {
    /// The user's name.
    #[n(0)]
    pub user: String,
    /// The roles at the time of subscribing, which may come from a token.
    #[n(1)]
    pub roles: Vec<String>,
}

/// The topics that there are.
pub trait Topics {
    /// Rises when a topic, or the right to read it, changes.
    fn version(&self) -> u64;
    /// A topic with the number of its partitions.
    fn named(&self, name: &str) -> Option<(TopicId, u32)>;
    /// Those that match a pattern; `None`: it can't be understood.
    fn matching(&self, pattern: &Pattern) -> Option<Vec<(TopicId, u32)>>;
}

/// What is true while a question is answered.
pub struct Moment<'a> {
    /// Milliseconds since any moment; they never fall.
    pub now_ms: u64,
    /// The topics that there are.
    pub topics: &'a dyn Topics,
    /// A name that nobody else has.
    pub new_name: &'a dyn Fn() -> String,
}

/// How large a group may become, and how long things take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Members of one group.
    pub members_max: usize,
    /// The shortest session that a member may ask for.
    pub session_min_ms: u32,
    /// The longest one.
    pub session_max_ms: u32,
    /// The session of who doesn't say.
    pub session_ms: u32,
    /// How long a member that doesn't say it may take to give partitions up.
    pub rebalance_ms: u32,
    /// How often members are to be heard.
    pub heartbeat_ms: u32,
    /// The first members of a group wait so long for others before they begin.
    pub first_wait_ms: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            members_max: 1_000,
            session_min_ms: 1_000,
            session_max_ms: 1_800_000,
            session_ms: 45_000,
            rebalance_ms: 60_000,
            heartbeat_ms: 1_000,
            first_wait_ms: 100,
        }
    }
}

/// What both kinds of groups have in common while they answer.
pub(crate) struct Context<'a> {
    pub(crate) moment: &'a Moment<'a>,
    pub(crate) limits: &'a Limits,
    /// Of the group; it never falls.
    pub(crate) epoch: &'a mut u32,
    /// What is stored is out of date.
    pub(crate) changed: &'a mut bool,
    pub(crate) answers: &'a mut Vec<(Token, Result<Answer, Refusal>)>,
}

impl Context<'_> {
    pub(crate) fn now(&self) -> u64 {
        self.moment.now_ms
    }

    pub(crate) fn answer(&mut self, token: Token, answer: Result<Answer, Refusal>) {
        self.answers.push((token, answer));
    }

    pub(crate) fn new_id(&self, about: &About) -> String {
        about.new_id(&(self.moment.new_name)())
    }

    /// The members change: another epoch begins.
    pub(crate) fn next_epoch(&mut self) {
        *self.epoch += 1;
        *self.changed = true;
    }
}
