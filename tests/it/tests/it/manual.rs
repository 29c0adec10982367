//! Runs the commands in the documentation exactly as written.
//!
//! The `sh` blocks of the README and of every page under `docs/` run on one cluster, so two pages
//! that create the same name fail the test. Blocks that need more than a cluster are marked
//! `console` and are not run.

use std::path::{Path, PathBuf};
use std::process::Command;

use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, process};

/// Lower bound on the pages with `sh` blocks, so that the test cannot pass by finding none.
const PAGES_MIN: usize = 9;

/// Placeholder in the documentation for the most recently printed receipt.
const RECEIPT: &str = "RECEIPT";

/// Returns the Markdown files with `sh` blocks under `directory`, sorted by path.
fn pages_under(directory: &Path) -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for entry in std::fs::read_dir(directory).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        if path.is_dir() {
            pages.extend(pages_under(&path));
        } else if path.extension().is_some_and(|e| e == "md") && !blocks(&path).is_empty() {
            pages.push(path);
        }
    }
    pages.sort();
    pages
}

/// Returns the `sh` blocks of a page.
fn blocks(page: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(page).expect("the page exists");
    let parts = text.split("\n```sh\n").skip(1);
    parts.filter_map(|part| Some(part.split_once("\n```")?.0.to_owned())).collect()
}

/// Splits a documented shell block into steps. A new step starts at each command that needs a
/// message receipt printed by an earlier one.
fn steps(block: &str) -> Vec<String> {
    let mut steps = vec![String::new()];
    for line in block.lines() {
        if line.contains(RECEIPT) {
            steps.push(String::new());
        }
        let step = steps.last_mut().expect("`steps` is never empty");
        step.push_str(line);
        step.push('\n');
    }
    steps
}

fn receipt(output: &str) -> Option<&str> {
    let mut words = output.split(|c: char| !(c.is_ascii_alphanumeric() || "-_".contains(c)));
    words.rfind(|word| word.starts_with("AQ") && word.len() > 30)
}

/// Runs the `sh` blocks of a page on `cluster`, with `path` as `PATH`.
fn run_page(page: &Path, cluster: &Cluster, path: &str) {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let (name, blocks) = (page.display(), blocks(page));
    assert!(!blocks.is_empty(), "{name} has no commands");
    let mut received = String::new();
    for step in blocks.iter().flat_map(|block| steps(block)) {
        let step = step.replace(RECEIPT, &received);
        let mut shell = Command::new("timeout");
        shell.args(["60", "bash", "-euo", "pipefail", "-c", &step]);
        shell.current_dir(cluster.directory()).env("PATH", path);
        shell.env("KONTIKI_BOOTSTRAP", addresses.join(","));
        let result = shell.output().expect("`timeout` is installed");
        let (output, error) =
            (String::from_utf8_lossy(&result.stdout), String::from_utf8_lossy(&result.stderr));
        assert!(result.status.success(), "{name}:\n{step}\n{output}\n{error}");
        if let Some(receipt) = receipt(&output) {
            received = receipt.to_owned();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_of_the_manual_works() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let bin = ScratchDir::new("bin");
    std::os::unix::fs::symlink(process::binary(), bin.path().join("kontiki")).unwrap();
    let path = format!("{}:{}", bin.path().display(), std::env::var("PATH").unwrap());
    let mut pages = pages_under(&root.join("docs"));
    assert!(pages.len() >= PAGES_MIN, "too few pages have commands: {pages:?}");
    // Run the pages in both orders, to catch a page that depends on another one.
    for _ in 0..2 {
        let cluster = Cluster::start_stable("manual").await;
        run_page(&root.join("README.md"), &cluster, &path);
        for page in &pages {
            run_page(page, &cluster, &path);
        }
        pages.reverse();
    }
}
