//! Tests of a time to live of 0, set on the queue or on the message.

use super::*;

fn sent() -> [Bench; 2] {
    let mut of_queue = Bench::new(QueueSettings { time_to_live_ms: 0, ..QueueSettings::default() });
    of_queue.send(1);
    let mut own = Bench::new(QueueSettings::default());
    own.send_with(Attributes { time_to_live_ms: Some(0), ..Attributes::default() }).unwrap();
    [of_queue, own]
}

#[test]
fn a_waiting_consumer_gets_it_once() {
    for mut bench in sent() {
        bench.tick();
        let grant = bench.receive(1)[0];
        bench.settle(&grant, Action::Release { delay_ms: None, failed: false });
        assert_eq!((bench.state().unsettled, bench.state().totals.dropped), (0, 1));
    }
}

#[test]
fn a_consumer_that_only_looks_does_not_get_it() {
    for mut bench in sent() {
        let wanted = vec![Acquire { max: 1, polls: true, ..Acquire::default() }];
        let reply = bench.apply(Command::Acquire { queue: QUEUE, wanted }, &[]);
        assert_eq!(reply, Ok(Reply::Acquired(vec![Vec::new()])));
        assert_eq!(bench.state().totals.dropped, 1);
    }
}

#[test]
fn without_a_consumer_it_expires() {
    for mut bench in sent() {
        bench.later(100);
        assert!(bench.state().due_ms.is_some_and(|due_ms| due_ms <= bench.now()));
        bench.tick();
        assert_eq!(bench.state().totals.dropped, 1);
    }
}
