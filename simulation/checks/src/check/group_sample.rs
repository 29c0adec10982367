//! A test fixture that builds consumer group histories: one topic, sequential operations.

use super::{Evidence, FinalLog};
use crate::history::{
    Assignment, Call, ClientId, FetchedRecord, GroupCall, GroupResponse, Ms, Op, OpId, OpRejection,
    OpResponse, Outcome, PartitionName,
};
use crate::names::{GROUPS, SHARED};

pub(super) const SESSION_MS: Ms = 1_000;

#[derive(Default)]
pub(super) struct Sample(pub(super) Evidence);

pub(super) fn part(partition: u32) -> PartitionName {
    PartitionName { topic: SHARED[0].to_owned(), partition }
}

fn fetched(offset: u64) -> FetchedRecord {
    FetchedRecord { offset, record: None, checksum: 1, timestamp_ms: 1 }
}

impl Sample {
    pub(super) fn add(&mut self, client: u32, call: Call, outcome: Outcome) {
        let index = self.0.history.ops.len() as u64;
        self.0.history.ops.push(Op {
            id: OpId(index),
            client: ClientId(client),
            call,
            invoked: index * 10,
            returned: Some((index * 10 + 5, outcome)),
        });
    }

    pub(super) fn op(&mut self, client: u32, call: GroupCall, response: OpResponse) {
        let group = GROUPS[0].to_owned();
        self.add(client, Call::Group { group, call }, Outcome::Ok(response));
    }

    fn assign(
        &mut self,
        client: u32,
        call: GroupCall,
        epoch: i32,
        assigned: &[(u32, Option<u64>)],
    ) {
        let partitions = assigned.iter().map(|(at, offset)| (part(*at), *offset)).collect();
        let assignment = Assignment { member: format!("m{client}"), epoch, partitions };
        self.op(client, call, OpResponse::Group(GroupResponse::Assigned(assignment)));
    }

    /// Adds an operation to the test history in which `client` joins the group and is assigned
    /// partitions.
    pub(super) fn join(&mut self, client: u32, epoch: i32, assigned: &[(u32, Option<u64>)]) {
        self.assign(client, GroupCall::Join { session_ms: SESSION_MS }, epoch, assigned);
    }

    /// Adds an operation to the test history in which `client` receives a new partition assignment.
    pub(super) fn reassign(&mut self, client: u32, epoch: i32, assigned: &[(u32, Option<u64>)]) {
        self.assign(client, GroupCall::Poll, epoch, assigned);
    }

    /// Adds an operation to the test history in which `client` learns that it was removed from the
    /// group.
    pub(super) fn evict(&mut self, client: u32) {
        let call = Call::Group { group: GROUPS[0].to_owned(), call: GroupCall::Poll };
        let rejection = OpRejection { kind: "NOT_FOUND".to_owned(), text: String::new() };
        self.add(client, call, Outcome::Rejected(rejection));
    }

    pub(super) fn release(&mut self, client: u32, partition: u32) {
        self.op(client, GroupCall::GiveUp(vec![part(partition)]), OpResponse::Done);
    }

    pub(super) fn commit(&mut self, client: u32, partition: u32, offset: u64) {
        let call = GroupCall::Commit(vec![(part(partition), offset)]);
        self.op(client, call, OpResponse::Group(GroupResponse::Committed { refused: Vec::new() }));
    }

    /// Adds an operation to the test history that reads the group's committed offset and gets
    /// `offset`.
    pub(super) fn describe(&mut self, partition: u32, offset: u64) {
        let response = GroupResponse::Offsets(vec![(part(partition), offset)]);
        self.op(99, GroupCall::Describe, OpResponse::Group(response));
    }

    /// Adds an operation to the test history in which `client` fetches the offsets `from..next`.
    pub(super) fn fetch(&mut self, client: u32, partition: u32, from: u64, next: u64) {
        let records = (from..next).map(fetched).collect();
        let response = OpResponse::Fetched { records, high_watermark: next, log_start: 0, next };
        let call = Call::Fetch { at: part(partition), from };
        self.add(client, call, Outcome::Ok(response));
    }

    /// Sets which offsets partition 0 contains at the end of the test history:
    /// `log_start..high_watermark`.
    pub(super) fn log(&mut self, log_start: u64, high_watermark: u64) {
        let records = (log_start..high_watermark).map(fetched).collect();
        let log = FinalLog { log_start, high_watermark, records };
        self.0.logs.entry(SHARED[0].to_owned()).or_default().insert(0, log);
        self.0.end.whole_at = Some(1);
    }
}
