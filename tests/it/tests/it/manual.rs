//! Tests that the commands in the documentation run as written.
//!
//! Blocks marked `sh` are run, each page on a new cluster. Blocks that need more than a
//! cluster are marked `console`.

use std::path::Path;
use std::process::Command;

use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, process};

const PAGES: [&str; 9] = [
    "README.md",
    "docs/topics.md",
    "docs/groups.md",
    "docs/subscriptions.md",
    "docs/queues.md",
    "docs/exchanges.md",
    "docs/operating.md",
    "docs/configuration.md",
    "docs/backup.md",
];

/// The placeholder that the documentation uses for a receipt printed by an earlier command.
const RECEIPT: &str = "RECEIPT";

fn blocks(page: &str) -> Vec<String> {
    let parts = page.split("\n```sh\n").skip(1);
    parts.filter_map(|part| Some(part.split_once("\n```")?.0.to_owned())).collect()
}

/// Splits a code block into steps, starting a new step at each command that needs a receipt.
fn steps(block: &str) -> Vec<String> {
    let mut steps = vec![String::new()];
    for line in block.lines() {
        if line.contains(RECEIPT) {
            steps.push(String::new());
        }
        let step = steps.last_mut().expect("`steps` is not empty");
        step.push_str(line);
        step.push('\n');
    }
    steps
}

fn receipt(output: &str) -> Option<&str> {
    let mut words = output.split(|c: char| !(c.is_ascii_alphanumeric() || "-_".contains(c)));
    words.rfind(|word| word.starts_with("AQ") && word.len() > 30)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_commands_succeed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let bin = ScratchDir::new("bin");
    std::os::unix::fs::symlink(process::binary(), bin.path().join("kontiki")).unwrap();
    let path = format!("{}:{}", bin.path().display(), std::env::var("PATH").unwrap());
    for page in PAGES {
        let text = std::fs::read_to_string(root.join(page)).expect("the page exists");
        let cluster = Cluster::start_stable("manual").await;
        let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
        let blocks = blocks(&text);
        assert!(!blocks.is_empty(), "{page} has no commands");
        let mut received = String::new();
        for step in blocks.iter().flat_map(|block| steps(block)) {
            let step = step.replace(RECEIPT, &received);
            let mut shell = Command::new("timeout");
            shell.args(["60", "bash", "-euo", "pipefail", "-c", &step]);
            shell.current_dir(cluster.directory()).env("PATH", &path);
            shell.env("KONTIKI_BOOTSTRAP", addresses.join(","));
            let result = shell.output().expect("bash is installed");
            let (output, error) =
                (String::from_utf8_lossy(&result.stdout), String::from_utf8_lossy(&result.stderr));
            assert!(result.status.success(), "{page}:\n{step}\n{output}\n{error}");
            if let Some(receipt) = receipt(&output) {
                received = receipt.to_owned();
            }
        }
    }
}
