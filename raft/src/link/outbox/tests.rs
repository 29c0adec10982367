//! An outbox on a modeled link with an unlimited FIFO buffer, and a paused clock.

use bytes::Bytes;
use futures_util::StreamExt as _;
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until};

use super::*;
use crate::Options;
use crate::link::fragments::Reassembly;

const MIB: usize = 1 << 20;

fn outbox() -> Arc<Outbox> {
    Outbox::new(NodeId(1), Load::new(&Options::default()))
}

fn frame(shard: u32, payloads: Vec<Bytes>) -> Frame {
    let (kind, session) = (FrameKind::Append as i32, u64::from(shard) + 1);
    Frame { kind, shard, session, body: "body".into(), payloads, ..Frame::default() }
}

fn fill(outbox: &Outbox, shard: u32, count: usize, priority: Priority) {
    let large = frame(shard, vec![vec![0; MIB].into()]);
    (0..count).for_each(|_| assert!(outbox.push(large.clone(), priority)));
}

/// Returns the reassembled frames that arrive over a link of `rate` bytes per second.
fn connect(outbox: &Arc<Outbox>, rate: f64, round_trip_ms: u64) -> mpsc::Receiver<Frame> {
    let ((wire, mut arrivals), (sender, frames)) = (mpsc::channel(1 << 16), mpsc::channel(1 << 16));
    let mut messages = outbox.clone().messages().boxed();
    tokio::spawn(async move {
        let mut free_at = Instant::now();
        while let Some(message) = messages.next().await {
            let bytes: usize = message.frames.iter().map(frame_bytes).sum();
            free_at = free_at.max(Instant::now()) + Duration::from_secs_f64(bytes as f64 / rate);
            wire.try_send((free_at + Duration::from_millis(round_trip_ms), message)).unwrap();
        }
    });
    let (outbox, ticked) = (outbox.clone(), outbox.clone());
    tokio::spawn(async move {
        let mut fragments = Reassembly::new(80 * MIB);
        while let Some((at, message)) = arrivals.recv().await {
            sleep_until(at).await;
            for mut frame in message.frames {
                fragments.accept(&mut frame).unwrap();
                if frame.session == RECEIPT_SESSION {
                    outbox.on_receipt();
                } else if frame.kind() == FrameKind::Append {
                    let _ = sender.try_send(frame);
                }
            }
        }
    });
    tokio::spawn(async move {
        loop {
            sleep(Duration::from_secs(1)).await;
            ticked.tick();
        }
    });
    frames
}

#[tokio::test(start_paused = true)]
async fn bulk_fills_the_link_and_delays_another_shard_only_briefly() {
    for (rate, round_trip_ms) in [(1.25e6, 1), (6.25e6, 2), (25e6, 20), (25e6, 150)] {
        let (outbox, started) = (outbox(), Instant::now());
        let (mut frames, mut received) = (connect(&outbox, rate, round_trip_ms), 0);
        fill(&outbox, 1, 1_000, Priority::Client);
        while started.elapsed().as_secs() < 15 {
            sleep(Duration::from_millis(730)).await;
            let sent_at = Instant::now();
            outbox.push(frame(2, Vec::new()), Priority::Client);
            while frames.recv().await.unwrap().shard == 1 {
                received += MIB;
            }
            let wait = sent_at.elapsed();
            assert!(wait < Duration::from_millis(80 + 4 * round_trip_ms), "{wait:?} at {rate}");
        }
        let share = received as f64 / started.elapsed().as_secs_f64() / rate;
        assert!(share > 0.8, "{share} of {rate} with round trips of {round_trip_ms} ms");
        outbox.close();
    }
}

#[tokio::test(start_paused = true)]
async fn shards_get_equal_shares_and_a_catch_up_gets_less() {
    let outbox = outbox();
    let mut frames = connect(&outbox, 6.25e6, 1);
    // Earlier traffic does not count against a shard.
    fill(&outbox, 0, 10, Priority::Client);
    for _ in 0..10 {
        frames.recv().await.unwrap();
    }
    for (shard, priority) in [(0, Priority::Client), (1, Priority::Client), (2, Priority::CatchUp)]
    {
        fill(&outbox, shard, 32, priority);
    }
    let mut counts = [0; 3];
    for _ in 0..20 {
        counts[frames.recv().await.unwrap().shard as usize] += 1;
    }
    assert_eq!(counts, [9, 9, 2]);
}

#[tokio::test(start_paused = true)]
async fn frames_arrive_whole_and_in_order_after_a_stream_was_closed_mid_frame() {
    let outbox = outbox();
    let mut frames = connect(&outbox, 1.25e6, 1);
    fill(&outbox, 0, 2, Priority::Client);
    sleep(Duration::from_millis(300)).await;
    outbox.push(Frame { kind: FrameKind::Close as i32, ..frame(0, Vec::new()) }, Priority::Client);
    let sizes = [0, 1, 8_191, 0, 100_003, 32_768, 0];
    let payload = |size: &usize| (0..*size).map(|at| (at % 251) as u8).collect();
    let sent: Vec<Frame> = (0..=sizes.len())
        .map(|count| Frame { session: 9, ..frame(0, sizes[..count].iter().map(payload).collect()) })
        .collect();
    sent.iter().for_each(|frame| assert!(outbox.push(frame.clone(), Priority::Client)));
    for frame in sent {
        assert!(frames.recv().await.unwrap() == frame);
    }
}

#[tokio::test(start_paused = true)]
async fn small_frames_share_a_receipt() {
    let outbox = outbox();
    outbox.next_batch().unwrap();
    for _ in 0..100 {
        outbox.push(frame(1, vec![vec![0; 100].into()]), Priority::Client);
        assert_eq!(outbox.next_batch().unwrap().len(), 1);
    }
}
