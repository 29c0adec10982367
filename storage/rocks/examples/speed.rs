//! Measures write throughput (1 KiB rows, one sync per 64 rows) against plain `fdatasync`, and the
//! engine's memory use.

#![allow(clippy::print_stdout, reason = "the program prints its results")]

use std::io::Write;

use futures_util::FutureExt;
use kontiki_storage::{Engine, Family, WriteBatch};
use kontiki_storage_rocks::{Options, RocksEngine};
use tokio::time::Instant;

const SYNCS: u64 = 300;

fn resident() -> String {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    status.lines().find(|l| l.starts_with("VmRSS")).expect("Linux reports VmRSS").to_owned()
}

fn main() {
    let dir = std::path::PathBuf::from(std::env::args().nth(1).expect("usage: speed DIR"));
    let mut file = std::fs::File::create(dir.join("bare")).expect("DIR is writable");
    let start = Instant::now();
    for _ in 0..SYNCS {
        file.write_all(&[7; 64 << 10]).expect("space");
        file.sync_data().expect("sync failed");
    }
    println!("bare: {:.0} rows/s", (SYNCS * 64) as f64 / start.elapsed().as_secs_f64());
    println!("before: {}", resident());
    let engine =
        RocksEngine::open(&dir.join("rows"), Options::default(), None).expect("open failed");
    println!("open: {}", resident());
    let start = Instant::now();
    for n in 0..SYNCS * 64 {
        let mut batch = WriteBatch::new();
        batch.put(Family::Log, n.to_be_bytes().to_vec(), vec![n as u8; 1024]);
        engine.write(batch).expect("write failed");
        if n % 64 == 63 {
            engine.sync().now_or_never().expect("sync is blocking").expect("sync failed");
        }
    }
    println!("engine: {:.0} rows/s", (SYNCS * 64) as f64 / start.elapsed().as_secs_f64());
    println!("after: {}\n{:?}", resident(), engine.stats());
}
