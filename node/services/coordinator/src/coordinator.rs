//! The coordinator of one group, which runs on the leader of the group's shard.

use kontiki_state::codec::Undecodable;
use kontiki_state::group::Kind;
use kontiki_state::mutant::{self, Mutant};

use crate::ask::{Answer, Ask, Committer, Description, Refusal, State};
use crate::classic::Classic;
use crate::consumer::Consumer;
use crate::context::{Context, Limits, Moment, Token};
use crate::partitions::Partitions;
use crate::stored::Stored;

/// The state machine of one group. The caller must store [`Step::save`] before it sends any of that
/// step's responses.
#[derive(Debug, Default)]
pub struct Coordinator {
    limits: Limits,
    epoch: u32,
    members: Members,
    changed: bool,
    answers: Vec<(Token, Result<Answer, Refusal>)>,
}

#[derive(Debug, Default)]
enum Members {
    #[default]
    Nobody,
    Classic(Classic),
    Consumer(Consumer),
}

/// The coordinator's output since the previous step.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Group state that must be stored before any response is sent.
    pub save: Option<Saved>,
    /// Responses to send, each with the token of its request.
    pub answers: Vec<(Token, Result<Answer, Refusal>)>,
}

/// A group in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Saved {
    /// Group type, which determines whether a member or the coordinator assigns partitions.
    pub kind: Kind,
    /// Generation of a classic group, otherwise the group epoch.
    pub epoch: u32,
    /// Number of members.
    pub members: u32,
    /// Protocol type of the group, such as `consumer` or `connect`.
    pub protocol: String,
    /// The encoded members.
    pub state: Vec<u8>,
}

impl Coordinator {
    /// Creates the coordinator of a new group.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Restores a coordinator from stored state. Every member's session timeout starts again.
    ///
    /// # Errors
    /// The bytes are corrupt or were written by a newer release.
    pub fn load(
        limits: Limits,
        epoch: u32,
        state: &[u8],
        now_ms: u64,
    ) -> Result<Self, Undecodable> {
        let members = match Stored::decode(state)? {
            _ if mutant::is(Mutant::GroupForgetsMembers) => Members::Nobody,
            Stored::Nobody => Members::Nobody,
            Stored::Classic(stored) => Members::Classic(Classic::load(stored, now_ms)),
            Stored::Consumer(stored) => Members::Consumer(Consumer::load(stored, now_ms)),
        };
        Ok(Self { limits, epoch, members, ..Self::default() })
    }

    /// Sets the heartbeat interval that later responses return to members.
    pub fn hear_every(&mut self, heartbeat_ms: u32) {
        self.limits.heartbeat_ms = heartbeat_ms;
    }

    /// Handles a request. Its response is returned by [`take`](Self::take), possibly in a much
    /// later step.
    pub fn ask(&mut self, moment: &Moment<'_>, token: Token, ask: Ask) {
        if let Err(refusal) = self.make_ready(&ask) {
            self.answers.push((token, Err(refusal)));
            return;
        }
        let description = matches!(ask, Ask::Describe).then(|| self.describe());
        let Self { limits, epoch, members, changed, answers } = self;
        let mut context = Context { moment, limits, epoch, changed, answers };
        let context = &mut context;
        match (ask, members) {
            (Ask::Describe, _) => {
                let described = description.expect("computed above for a describe request");
                context.answer(token, Ok(Answer::Described(described)));
            }
            (Ask::Join(join), Members::Classic(group)) => group.join(context, token, join),
            (Ask::Sync(sync), Members::Classic(group)) => group.sync(context, token, sync),
            (Ask::Beat(beat), Members::Classic(group)) => {
                let heard = group.beat(context, &beat);
                context.answer(token, heard.map(|()| Answer::Done));
            }
            (Ask::Leave(leavers), Members::Classic(group)) => {
                let left = leavers.iter().map(|one| group.leave(context, one).err()).collect();
                context.answer(token, Ok(Answer::Left(left)));
            }
            (Ask::Leave(leavers), Members::Consumer(group)) => {
                let left = leavers.iter().map(|one| group.leave(context, one).err()).collect();
                context.answer(token, Ok(Answer::Left(left)));
            }
            (Ask::Leave(leavers), Members::Nobody) => {
                let left = leavers.iter().map(|_| Some(Refusal::UnknownMember)).collect();
                context.answer(token, Ok(Answer::Left(left)));
            }
            (Ask::Heartbeat(beat), Members::Consumer(group)) => {
                group.heartbeat(context, token, beat);
            }
            (Ask::Commit { by, partitions }, members) => {
                let may = members.may_commit(context, &by, &partitions);
                context.answer(token, may.map(|()| Answer::Done));
            }
            (Ask::Change, members) => {
                let may =
                    if members.is_empty() { Ok(Answer::Done) } else { Err(Refusal::NotEmpty) };
                context.answer(token, may);
            }
            // The group uses the other protocol or has no members, so the sender is not a member.
            (Ask::Join(_) | Ask::Sync(_) | Ask::Beat(_) | Ask::Heartbeat(_), _) => {
                context.answer(token, Err(Refusal::UnknownMember));
            }
        }
    }

    /// Processes timeouts and topic changes. Call it at the time that [`due_ms`](Self::due_ms)
    /// returns.
    pub fn tick(&mut self, moment: &Moment<'_>) {
        let Self { limits, epoch, members, changed, answers } = self;
        let mut context = Context { moment, limits, epoch, changed, answers };
        match members {
            Members::Nobody => {}
            Members::Classic(group) => group.tick(&mut context),
            Members::Consumer(group) => group.tick(&mut context),
        }
    }

    /// Returns the time of the next timeout, if there is one.
    #[must_use]
    pub fn due_ms(&self) -> Option<u64> {
        match &self.members {
            Members::Nobody => None,
            Members::Classic(group) => group.due_ms(),
            Members::Consumer(group) => group.due_ms(),
        }
    }

    /// Takes the pending state change and responses. The responses are valid only once the state is
    /// stored.
    pub fn take(&mut self) -> Step {
        let changed = std::mem::take(&mut self.changed);
        let answers = std::mem::take(&mut self.answers);
        Step { save: changed.then(|| self.saved()), answers }
    }

    /// Whether the group has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the group in its stored form.
    #[must_use]
    pub fn saved(&self) -> Saved {
        let (kind, members, protocol, stored) = match &self.members {
            Members::Nobody => (Kind::Offsets, 0, String::new(), Stored::Nobody),
            Members::Classic(group) => {
                let stored = group.stored();
                let protocol = stored.protocol_type.clone();
                (Kind::Classic, stored.members.len(), protocol, Stored::Classic(stored))
            }
            Members::Consumer(group) => {
                let (stored, protocol) = (group.stored(), "consumer".to_owned());
                (Kind::Consumer, stored.members.len(), protocol, Stored::Consumer(stored))
            }
        };
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        Saved { kind, epoch: self.epoch, members, protocol, state: stored.encode() }
    }

    /// Switches an empty group to the protocol of a joining member. Rejects a join whose protocol
    /// differs from that of the existing members.
    fn make_ready(&mut self, ask: &Ask) -> Result<(), Refusal> {
        let is_empty = self.members.is_empty();
        match (ask, &self.members) {
            (Ask::Join(_), Members::Nobody | Members::Consumer(_)) if is_empty => {
                self.members = Members::Classic(Classic::default());
            }
            (Ask::Heartbeat(beat), Members::Nobody | Members::Classic(_))
                if is_empty && beat.epoch == 0 =>
            {
                self.members = Members::Consumer(Consumer::default());
            }
            (Ask::Join(_), Members::Consumer(_)) | (Ask::Heartbeat(_), Members::Classic(_))
                if !is_empty =>
            {
                return Err(Refusal::OtherProtocol);
            }
            (_, _) => {}
        }
        Ok(())
    }

    /// Returns the group's state and members.
    #[must_use]
    pub fn describe(&self) -> Description {
        let epoch = self.epoch;
        match &self.members {
            Members::Nobody => Description {
                kind: Kind::Offsets,
                state: State::Empty,
                epoch,
                protocol_type: String::new(),
                protocol: String::new(),
                members: Vec::new(),
            },
            Members::Classic(group) => group.describe(epoch),
            Members::Consumer(group) => group.describe(epoch),
        }
    }
}

impl Members {
    fn is_empty(&self) -> bool {
        match self {
            Self::Nobody => true,
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
        }
    }

    fn may_commit(
        &mut self,
        context: &Context<'_>,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), Refusal> {
        if by.epoch.is_none() && by.member.is_empty() {
            return if self.is_empty() { Ok(()) } else { Err(Refusal::UnknownMember) };
        }
        match self {
            Self::Nobody => Err(Refusal::UnknownMember),
            Self::Classic(group) => group.may_commit(context, by),
            Self::Consumer(group) => group.may_commit(context, by, partitions),
        }
    }
}
