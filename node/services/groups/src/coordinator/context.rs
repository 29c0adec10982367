//! The coordinator's inputs (time, topics, limits) and the context that collects its outputs.

use kontiki_storage::id::TopicId;
use minicbor::{Decode, Encode};

use crate::coordinator::messages::{CoordinatorResponse, GroupRejection, MemberInfo};

/// Identifies a request, so that its response can be matched to it.
pub type Token = u64;

/// The syntax of a topic pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
#[cbor(index_only)]
pub enum PatternSyntax {
    /// A regular expression that must match the whole name.
    #[n(0)]
    Regex,
    /// Dot-separated words; `*` matches one word and `#` any number of words.
    #[n(1)]
    Amqp,
    /// Dot-separated words; `*` matches one word and `>` all remaining words.
    #[n(2)]
    Nats,
}

/// A pattern that selects topics by name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pattern {
    /// The pattern's source text.
    #[n(0)]
    pub text: String,
    /// The syntax of `text`.
    #[n(1)]
    pub syntax: PatternSyntax,
    /// If set, the pattern matches only topics that this user may read.
    #[n(2)]
    pub reader: Option<Box<PatternUser>>,
}

/// The user that a consumer group member is authenticated as. Determines which topics its pattern
/// may match.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct PatternUser {
    /// The user's name.
    #[n(0)]
    pub user: String,
    /// The roles that the user had when the group member subscribed, possibly from a bearer token.
    #[n(1)]
    pub roles: Vec<String>,
}

/// The topic metadata that a coordinator needs.
pub trait Topics {
    /// Returns a version that increases when a topic, or the permission to read it, changes.
    fn version(&self) -> u64;
    /// Returns the id and partition count of the topic with this name.
    fn named(&self, name: &str) -> Option<(TopicId, u32)>;
    /// Returns the name of the topic with this id.
    fn name(&self, topic: TopicId) -> Option<String>;
    /// Returns the ids and partition counts of matching topics; `None` if the pattern is invalid.
    fn matching(&self, pattern: &Pattern) -> Option<Vec<(TopicId, u32)>>;
}

/// The external inputs while the coordinator handles a request or a tick.
pub struct Environment<'a> {
    /// Monotonic time in milliseconds since an arbitrary origin.
    pub now_ms: u64,
    /// The existing topics.
    pub topics: &'a dyn Topics,
    /// Generates a unique suffix for a member id.
    pub new_name: &'a dyn Fn() -> String,
    /// Generates a random number.
    pub random: &'a dyn Fn() -> u32,
}

/// Size limit and timeouts of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of members per group.
    pub members_max: usize,
    /// Minimum session timeout that a member may request.
    pub session_min_ms: u32,
    /// Maximum session timeout that a member may request.
    pub session_max_ms: u32,
    /// Session timeout of members that do not specify one.
    pub session_ms: u32,
    /// Rebalance timeout of members that do not specify one.
    pub rebalance_ms: u32,
    /// Heartbeat interval that is returned to members.
    pub heartbeat_ms: u32,
    /// Initial rebalance delay: the time that an empty group waits for more members to join.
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

impl Limits {
    /// Checks a session timeout that a member requests.
    pub(crate) fn check_session(&self, session_ms: u32) -> Result<(), GroupRejection> {
        let is_valid = (self.session_min_ms..=self.session_max_ms).contains(&session_ms);
        if is_valid { Ok(()) } else { Err(GroupRejection::InvalidSessionTimeout) }
    }
}

/// The inputs and outputs that both group protocols use while handling a request.
pub(crate) struct Context<'a> {
    pub(crate) env: &'a Environment<'a>,
    pub(crate) limits: &'a Limits,
    /// The group's generation or epoch; it never decreases.
    pub(crate) epoch: &'a mut u32,
    /// Whether the group has changed since it was last stored.
    pub(crate) changed: &'a mut bool,
    pub(crate) responses: &'a mut Vec<(Token, Result<CoordinatorResponse, GroupRejection>)>,
}

impl Context<'_> {
    pub(crate) fn now(&self) -> u64 {
        self.env.now_ms
    }

    pub(crate) fn respond(
        &mut self,
        token: Token,
        response: Result<CoordinatorResponse, GroupRejection>,
    ) {
        self.responses.push((token, response));
    }

    pub(crate) fn new_id(&self, info: &MemberInfo) -> String {
        info.new_id(&(self.env.new_name)())
    }

    /// Starts a new generation or epoch, and marks the group as changed.
    pub(crate) fn next_epoch(&mut self) {
        *self.epoch += 1;
        *self.changed = true;
    }
}
