//! Tests of retrying a receive with its attempt ID after the response was lost.

use super::*;

fn wanted(attempt: u64) -> Acquire {
    Acquire { max: 2, lease_ms: 600_000, attempt: Some(attempt), ..Acquire::default() }
}

fn granted(bench: &mut Bench, command: Command) -> Vec<Grant> {
    let Ok(Reply::Acquired(mut granted)) = bench.apply(command, &[]) else { panic!("refused") };
    granted.remove(0)
}

fn again(bench: &mut Bench, attempt: u64) -> Vec<Grant> {
    granted(bench, Command::Reacquire { queue: QUEUE, wanted: wanted(attempt) })
}

fn received() -> (Bench, Vec<Grant>) {
    let mut bench = Bench::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    bench.reload = true;
    bench.send(3);
    let first = granted(&mut bench, Command::Acquire { queue: QUEUE, wanted: vec![wanted(7)] });
    assert_eq!(first.len(), 2);
    (bench, first)
}

#[test]
fn the_same_leases_begin_anew_for_five_minutes() {
    let (mut bench, first) = received();
    bench.later(1_000);
    let renewed = again(&mut bench, 7);
    let until_ms = bench.now() + 600_000;
    assert_eq!(renewed, [Grant { until_ms, ..first[0] }, Grant { until_ms, ..first[1] }]);
    assert_eq!(bench.state().totals.acquired, 2);
    assert_eq!(again(&mut bench, 8), []);
    bench.later(300_000);
    assert_eq!(again(&mut bench, 7), []);
}

#[test]
fn a_lease_that_was_touched_is_not_granted_again() {
    let (mut bench, first) = received();
    bench.settle(&first[0], Action::Acknowledge);
    bench.settle(&first[1], Action::Extend { lease_ms: 5_000 });
    assert_eq!(again(&mut bench, 7), []);
}

#[test]
fn a_message_remembers_its_first_delivery() {
    let (mut bench, first) = received();
    let first_ms = Some(bench.now());
    bench.later(700_000);
    bench.tick();
    let second = bench.receive(1)[0];
    assert_eq!((first[0].first_ms, second.first_ms, second.acquired), (first_ms, first_ms, 2));
}
