//! Codec tests: round trips, frozen encodings, and corrupt input.

use std::collections::BTreeSet;

use super::*;

fn bytes(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn location() -> PayloadLocation {
    PayloadLocation { segment: SegmentId(7), offset: 300, length: 5_000, crc: 0xdead_beef }
}

fn entry(index: u64, payloads: Vec<Payload>) -> Entry {
    let command = Command { bytes: bytes("command"), payloads };
    let proposal = Proposal { time_ms: 1_700_000_000_000, commands: vec![command] };
    Entry { log_id: log_id(3, index), payload: EntryPayload::Normal(proposal) }
}

fn membership() -> Membership {
    let configs = vec![BTreeSet::from([1 << 32 | 1, 2 << 32 | 1])];
    let nodes = [1 << 32 | 1, 2 << 32 | 1, 3 << 32 | 4];
    Membership::new_with_defaults(configs, nodes)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn log_row_inlines_small_payloads_and_references_large_ones() {
    let large = Payload { bytes: Some(Bytes::from(vec![1; 5_000])), location: Some(location()) };
    let row = encode_row(&entry(9, vec![Payload::in_memory(bytes("small")), large]));
    let Entry { log_id: id, payload: EntryPayload::Normal(read) } =
        decode_row(row.clone()).expect("the row was just encoded")
    else {
        panic!("expected a proposal entry");
    };
    assert_eq!(id, log_id(3, 9));
    assert_eq!(decode_row_log_id(row).expect("the row starts with the log id"), id);
    let payloads = &read.commands[0].payloads;
    assert_eq!(payloads[0].bytes, Some(bytes("small")));
    assert_eq!(payloads[1].bytes, None, "a large payload is not in the row");
    assert_eq!(payloads[1].location, Some(location()));
}

#[test]
fn append_request_sends_payloads_as_attachments() {
    let stored = Payload { bytes: Some(bytes("large")), location: Some(location()) };
    let request = AppendRequest {
        vote: Vote { leader_id: LeaderId { term: 3, voted_for: 1 << 32 | 1 }, committed: true },
        prev_log_id: Some(log_id(2, 8)),
        entries: vec![
            entry(9, vec![stored, Payload::in_memory(bytes("small"))]),
            Entry { log_id: log_id(3, 10), payload: EntryPayload::Blank },
            Entry { log_id: log_id(3, 11), payload: EntryPayload::Membership(membership()) },
        ],
        leader_commit: None,
    };
    let (body, payloads) = encode_append(&request);
    assert_eq!(payloads, [bytes("large"), bytes("small")]);
    let read = decode_append(body, payloads).expect("the request was just encoded");
    assert_eq!(read.entries, request.entries);
    assert_eq!(read.vote, request.vote);
    assert_eq!(read.prev_log_id, request.prev_log_id);
    let EntryPayload::Normal(proposal) = &read.entries[0].payload else { panic!("not a proposal") };
    let location = proposal.commands[0].payloads[0].location;
    assert_eq!(location, None, "payload locations are local and are not sent");
}

#[test]
fn results_votes_and_snapshot_metadata_round_trip() {
    use openraft::raft::AppendError::{Conflict, HigherVote};
    let vote = Vote { leader_id: LeaderId { term: 8, voted_for: 77 }, committed: false };
    for result in [
        Ok(None),
        Ok(Some(log_id(1, 2))),
        Err(Conflict { log_id: log_id(5, 6), hint: None }),
        Err(HigherVote(vote)),
    ] {
        let read = decode_append_result(encode_append_result(&result)).expect("just encoded");
        assert_eq!(read, result);
    }
    let request = VoteRequest::new(vote, Some(log_id(7, 70)));
    assert_eq!(decode_vote_request(encode_vote_request(&request), None), Ok(request));
    let response = VoteResponse::new(vote, None, true);
    assert_eq!(decode_vote_response(encode_vote_response(&response)), Ok(response));
    let transfer = TransferRequest::new(vote, 9, Some(log_id(1, 1)));
    assert_eq!(decode_transfer(encode_transfer(&transfer)), Ok(transfer));
    let last_membership = StoredMembership::new(Some(log_id(1, 0)), membership());
    let meta = SnapshotMeta { last_log_id: Some(log_id(4, 40)), last_membership };
    assert_eq!(decode_meta(encode_meta(&meta)), Ok(meta.clone()));
    let applied =
        AppliedState { log_id: meta.last_log_id, membership: meta.last_membership, time_ms: -5 };
    assert_eq!(decode_applied(encode_applied(&applied)), Ok(applied));
}

/// Freezes the disk and wire format. A change needs a new version and a decoder for the old one.
#[test]
fn encoding_is_frozen() {
    let stored = Payload { bytes: None, location: Some(location()) };
    let row = encode_row(&entry(300, vec![Payload::in_memory(bytes("ab")), stored]));
    let frozen = "0103ac020180a0abfef96201\
                  07636f6d6d616e6402010261620207ac028827deadbeef";
    assert_eq!(hex(&row), frozen);
    let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 1 << 32 | 1 }, committed: true };
    assert_eq!(hex(&encode_vote(&vote)), "0103818080801001");
    assert_eq!(hex(&encode_log_id(&log_id(3, 300))), "010103ac02");
    let stored = StoredMembership::new(Some(log_id(1, 0)), membership());
    let applied = AppliedState { log_id: Some(log_id(3, 9)), membership: stored, time_ms: 1 };
    let frozen = "010103090101000102818080801081808080200381808080108180808020848080803002";
    assert_eq!(hex(&encode_applied(&applied)), frozen);
}

#[test]
fn corrupt_input_is_rejected_without_panic() {
    let row = encode_row(&entry(300, vec![Payload::in_memory(bytes("abcdef"))]));
    for end in 0..row.len() {
        assert!(decode_row(row.slice(..end)).is_err(), "truncated to {end} bytes");
    }
    for at in 0..row.len() {
        for bit in 0..8 {
            let mut corrupt = row.to_vec();
            corrupt[at] ^= 1 << bit;
            // Check only that decoding does not panic. A flipped bit often gives another valid
            // entry; detecting that is left to storage checksums.
            let _ = decode_row(Bytes::from(corrupt));
        }
    }
    let newer = Bytes::from_static(&[2, 0, 0]);
    let error = decode_row(newer).expect_err("the version is unknown");
    assert!(error.to_string().contains("newer release"), "{error}");
}

/// The bytes are those of release 0.2.0, whose vote requests mark a transfer with a flag.
#[test]
fn a_transfer_overrides_only_the_lease_of_the_leader_that_started_it() {
    let ordinary = VoteRequest::new(Vote::new(8, 2), Some(log_id(7, 70)));
    let leader = Vote::new_committed(7, 1);
    let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..ordinary };
    let (flagged, plain) = (encode_vote_request(&transfer), encode_vote_request(&ordinary));
    assert_eq!([hex(&flagged), hex(&plain)], ["0108020001074601", "0108020001074600"]);
    assert_eq!(decode_vote_request(flagged.clone(), Some(leader)), Ok(transfer));
    assert_eq!(decode_vote_request(plain, Some(leader)), Ok(ordinary.clone()));
    let others = [Vote::new(7, 1), Vote::new_committed(6, 1), Vote::new_committed(8, 3)];
    for own in others.map(Some).into_iter().chain([None]) {
        assert_eq!(decode_vote_request(flagged.clone(), own), Ok(ordinary.clone()), "{own:?}");
    }
    let request = TransferRequest::new(leader, 2, Some(log_id(7, 70)));
    assert_eq!(hex(&encode_transfer(&request)), "0107010102010746");
}

#[test]
fn a_conflict_is_sent_without_its_hint() {
    let hint = Some(openraft::raft::ConflictHint::new(vec![log_id(1, 1)]));
    let conflict = Err(AppendError::Conflict { log_id: log_id(5, 6), hint });
    assert_eq!(hex(&encode_append_result(&conflict)), "0101010506");
}
