//! Runs the Raft log store conformance suite on the production storage: RocksDB and segment files.

use std::sync::Arc;

use kontiki_storage::engine::Engine;
use kontiki_storage::files::Files;
use kontiki_storage::payload::Payloads;
use kontiki_storage_rocks::RocksEngine;

#[tokio::test(start_paused = true)]
async fn openrafts_suite_passes_on_files() {
    let open_storage = || {
        let dir = tempfile::tempdir().expect("temp dir is created");
        let rows = RocksEngine::open(&dir.path().join("rows"), Default::default(), None);
        let engine: Arc<dyn Engine> = rows.expect("an empty directory opens");
        let options = kontiki_storage::files::Options::default();
        let files = Files::open(&dir.path().join("segments"), options, None);
        let payloads: Arc<dyn Payloads> = Arc::new(files.expect("an empty directory opens"));
        (engine, payloads, dir)
    };
    let result =
        kontiki_raft::conformance::log_store(kontiki_raft::Options::default(), open_storage).await;
    assert_eq!(result, Ok(()));
}
