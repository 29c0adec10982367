//! Checks that relative links in Markdown files resolve.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use crate::Finding;
use crate::repository::{Repository, TextFile};

/// Finds links to files or headings that do not exist.
pub fn broken(repository: &Repository) -> Vec<Finding> {
    let texts = repository.texts.iter().map(|text| text.path.as_path());
    let others = repository.binary_files.iter().map(PathBuf::as_path);
    let files: BTreeSet<&Path> = texts.chain(others).collect();
    let is_page = |text: &&TextFile| text.path.extension().is_some_and(|e| e == "md");
    let pages = || repository.texts.iter().filter(is_page);
    let anchors: BTreeMap<&Path, BTreeSet<String>> =
        pages().map(|page| (page.path.as_path(), headings(&page.text))).collect();
    let mut findings = Vec::new();
    for page in pages() {
        for (index, line) in page.text.lines().enumerate() {
            for link in links(line).filter(|link| !link.contains("://")) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let target = if file.is_empty() { page.path.clone() } else { resolve(page, file) };
                let exists = files.contains(target.as_path())
                    || files.iter().any(|f| f.starts_with(&target));
                let has_anchor = anchor.is_empty()
                    || anchors.get(target.as_path()).is_some_and(|all| all.contains(anchor));
                if !exists || !has_anchor {
                    let message = format!("broken link: {link}");
                    findings.push(Finding::new(&page.path, index + 1, message));
                }
            }
        }
    }
    findings
}

fn links(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0))
}

/// Resolves `link` relative to the directory of `page`.
fn resolve(page: &TextFile, link: &str) -> PathBuf {
    let mut path = page.path.parent().map(Path::to_path_buf).unwrap_or_default();
    for part in Path::new(link).components() {
        match part {
            Component::ParentDir => {
                path.pop();
            }
            Component::Normal(name) => path.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path
}

/// Returns the anchors that a Markdown renderer generates for a page's headings.
fn headings(page: &str) -> BTreeSet<String> {
    let titles = page.lines().filter(|line| line.starts_with('#'));
    titles
        .map(|title| {
            let title = title.trim_start_matches('#').trim().to_lowercase();
            let characters = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
            characters.map(|c| if c == ' ' { '-' } else { c }).collect()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_broken_links_are_reported() {
        let text = |path: &str, text: &str| TextFile { path: path.into(), text: text.to_owned() };
        let page = "# One page\n[a](../README.md) [b](#one-page) [c](https://x.y/z)\n\
                    [d](two.md) [e](#two) [f](../README.md#what-isnt-there)\n";
        let repository = Repository {
            texts: vec![text("README.md", "# It's\n[docs](docs)\n"), text("docs/one.md", page)],
            ..Repository::default()
        };
        let found: Vec<String> = broken(&repository).iter().map(Finding::to_string).collect();
        let expected = ["two.md", "#two", "../README.md#what-isnt-there"];
        let expected = expected.map(|link| format!("docs/one.md:3: broken link: {link}"));
        assert_eq!(found, expected);
    }
}
