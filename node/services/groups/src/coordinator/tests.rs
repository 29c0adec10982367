//! Test fixtures that drive a coordinator with simulated clients, including faulty ones.

mod assignors;
mod classic;
mod consumer;
mod lost_grants;
mod mixed;
mod model;

use std::cell::Cell;
use std::collections::BTreeMap;

use kontiki_storage::id::TopicId;

use crate::coordinator::{
    Coordinator, CoordinatorRequest, CoordinatorResponse, Environment, GroupRejection, Limits,
    Pattern, PatternSyntax, StoredGroup, Token, Topics,
};

/// Test topics: id and partition count by name, and the metadata version.
#[derive(Debug, Clone, Default)]
pub(crate) struct TestTopics(pub(crate) BTreeMap<String, (TopicId, u32)>, pub(crate) u64);

impl TestTopics {
    pub(crate) fn set(&mut self, name: &str, topic: u64, partitions: u32) {
        self.0.insert(name.to_owned(), (TopicId(topic), partitions));
        self.1 += 1;
    }
}

impl Topics for TestTopics {
    fn version(&self) -> u64 {
        self.1
    }

    fn named(&self, name: &str) -> Option<(TopicId, u32)> {
        self.0.get(name).copied()
    }

    fn name(&self, topic: TopicId) -> Option<String> {
        self.0.iter().find(|(_, (id, _))| *id == topic).map(|(name, _)| name.clone())
    }

    /// Returns the topics that match `pattern`. This mock supports only a prefix followed by `*`.
    fn matching(&self, pattern: &Pattern) -> Option<Vec<(TopicId, u32)>> {
        assert_eq!(pattern.syntax, PatternSyntax::Regex);
        let prefix = pattern.text.strip_suffix('*')?;
        let found = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        Some(found.map(|(_, topic)| *topic).collect())
    }
}

/// A coordinator with a simulated clock, topics and storage.
pub(crate) struct Group {
    pub(crate) coordinator: Coordinator,
    pub(crate) topics: TestTopics,
    pub(crate) now_ms: u64,
    pub(crate) responses: BTreeMap<Token, Result<CoordinatorResponse, GroupRejection>>,
    pub(crate) saved: Option<StoredGroup>,
    /// Number of times that the group was stored.
    pub(crate) saves: usize,
    names: Cell<u32>,
    tokens: Token,
}

pub(crate) const LIMITS: fn() -> Limits = || Limits { members_max: 200, ..Limits::default() };

impl Group {
    pub(crate) fn new() -> Self {
        Self {
            coordinator: Coordinator::new(LIMITS()),
            topics: TestTopics::default(),
            now_ms: 1_000,
            responses: BTreeMap::new(),
            saved: None,
            saves: 0,
            names: Cell::new(0),
            tokens: 0,
        }
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut Coordinator, &Environment<'_>) -> T) -> T {
        let names = &self.names;
        let new_name = || {
            names.set(names.get() + 1);
            names.get().to_string()
        };
        let env = Environment {
            now_ms: self.now_ms,
            topics: &self.topics,
            new_name: &new_name,
            random: &|| new_name().parse::<u32>().expect("a number") * 1_000,
        };
        let done = act(&mut self.coordinator, &env);
        let step = self.coordinator.take_step();
        if let Some(saved) = step.save {
            let epoch = self.saved.as_ref().map_or(0, |previous| previous.epoch);
            assert!(saved.epoch >= epoch, "the epoch decreased from {epoch} to {}", saved.epoch);
            self.saved = Some(saved);
            self.saves += 1;
        }
        for (token, response) in step.responses {
            assert!(self.responses.insert(token, response).is_none(), "duplicate response");
        }
        done
    }

    /// Sends a request and returns its token; the response may come later.
    pub(crate) fn submit(&mut self, request: CoordinatorRequest) -> Token {
        self.tokens += 1;
        let token = self.tokens;
        self.with(|coordinator, env| coordinator.handle(env, token, request));
        token
    }

    /// Sends a request that completes immediately, and returns the response.
    pub(crate) fn call(
        &mut self,
        request: CoordinatorRequest,
    ) -> Result<CoordinatorResponse, GroupRejection> {
        let token = self.submit(request);
        self.responses.remove(&token).expect("the request completes immediately")
    }

    /// Advances the clock by `ms`, and ticks the coordinator at each deadline on the way.
    pub(crate) fn advance(&mut self, ms: u64) {
        let until = self.now_ms + ms;
        while let Some(due) = self.coordinator.due_ms().filter(|due| *due <= until) {
            self.now_ms = self.now_ms.max(due);
            self.with(|coordinator, env| coordinator.tick(env));
            let next = self.coordinator.due_ms();
            assert!(
                next.is_none_or(|next| next > self.now_ms),
                "the next deadline is not in the future"
            );
        }
        self.now_ms = until;
    }

    /// Simulates a new shard leader that loads the stored state. Pending requests get no response.
    pub(crate) fn fail_over(&mut self) {
        let Some(saved) = &self.saved else {
            self.coordinator = Coordinator::new(LIMITS());
            return;
        };
        let loaded = Coordinator::load(LIMITS(), saved.epoch, &saved.state, self.now_ms);
        self.coordinator = loaded.expect("the stored state decodes");
        assert_eq!(self.coordinator.to_stored(), *saved, "the loaded state equals the stored one");
    }
}
