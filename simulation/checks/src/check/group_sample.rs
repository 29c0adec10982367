//! A test fixture that builds consumer group histories: one topic, sequential operations.

use super::{Evidence, FinalLog};
use crate::history::{
    Answer, Assignment, Call, ClientId, GroupAnswer, GroupCall, Ms, Op, OpId, Outcome, Part,
    Refusal, Seen,
};
use crate::names::{GROUPS, SHARED};

pub(super) const SESSION_MS: Ms = 1_000;

#[derive(Default)]
pub(super) struct Sample(pub(super) Evidence);

pub(super) fn part(partition: u32) -> Part {
    Part { topic: SHARED[0].to_owned(), partition }
}

fn seen(offset: u64) -> Seen {
    Seen { offset, record: None, checksum: 1, timestamp_ms: 1 }
}

impl Sample {
    pub(super) fn add(&mut self, client: u32, call: Call, outcome: Outcome) {
        let place = self.0.history.ops.len() as u64;
        self.0.history.ops.push(Op {
            id: OpId(place),
            client: ClientId(client),
            call,
            invoked: place * 10,
            returned: Some((place * 10 + 5, outcome)),
        });
    }

    pub(super) fn op(&mut self, client: u32, call: GroupCall, answer: Answer) {
        let group = GROUPS[0].to_owned();
        self.add(client, Call::Group { group, call }, Outcome::Ok(answer));
    }

    fn told(&mut self, client: u32, call: GroupCall, epoch: i32, has: &[(u32, Option<u64>)]) {
        let partitions = has.iter().map(|(at, offset)| (part(*at), *offset)).collect();
        let told = Assignment { member: format!("m{client}"), epoch, partitions };
        self.op(client, call, Answer::Group(GroupAnswer::Assigned(told)));
    }

    /// Adds a join that returns the given assignment.
    pub(super) fn join(&mut self, client: u32, epoch: i32, has: &[(u32, Option<u64>)]) {
        self.told(client, GroupCall::Join { session_ms: SESSION_MS }, epoch, has);
    }

    /// Adds an assignment update on the member's stream.
    pub(super) fn hear(&mut self, client: u32, epoch: i32, has: &[(u32, Option<u64>)]) {
        self.told(client, GroupCall::Hear, epoch, has);
    }

    /// Adds a notification that the member was evicted.
    pub(super) fn lose(&mut self, client: u32) {
        let call = Call::Group { group: GROUPS[0].to_owned(), call: GroupCall::Hear };
        let refusal = Refusal { kind: "NOT_FOUND".to_owned(), text: String::new() };
        self.add(client, call, Outcome::Refused(refusal));
    }

    pub(super) fn give_up(&mut self, client: u32, partition: u32) {
        self.op(client, GroupCall::GiveUp(vec![part(partition)]), Answer::Done);
    }

    pub(super) fn commit(&mut self, client: u32, partition: u32, offset: u64) {
        let call = GroupCall::Commit(vec![(part(partition), offset)]);
        self.op(client, call, Answer::Group(GroupAnswer::Committed { refused: Vec::new() }));
    }

    /// Adds a query of the group's committed offset.
    pub(super) fn look(&mut self, partition: u32, offset: u64) {
        let answer = GroupAnswer::Offsets(vec![(part(partition), offset)]);
        self.op(99, GroupCall::Describe, Answer::Group(answer));
    }

    /// Adds a fetch of the offsets `from..next`.
    pub(super) fn fetch(&mut self, client: u32, partition: u32, from: u64, next: u64) {
        let records = (from..next).map(seen).collect();
        let answer = Answer::Fetched { records, high_watermark: next, log_start: 0, next };
        let call = Call::Fetch { at: part(partition), from };
        self.add(client, call, Outcome::Ok(answer));
    }

    /// Sets the final log of partition 0 to the offsets `log_start..high_watermark`.
    pub(super) fn log(&mut self, log_start: u64, high_watermark: u64) {
        let records = (log_start..high_watermark).map(seen).collect();
        let log = FinalLog { log_start, high_watermark, records };
        self.0.logs.entry(SHARED[0].to_owned()).or_default().insert(0, log);
        self.0.end.whole_at = Some(1);
    }
}
