//! Reads the repository's files by walking its directory tree, without git. Build output, data
//! directories, generated code and code frozen from earlier releases are skipped.

use std::fs;
use std::path::{Path, PathBuf};

use crate::source::Source;

/// Names of directories that are skipped at any depth.
const SKIPPED_DIRECTORIES: [&str; 6] =
    ["target", ".git", "data", "generated", "node_modules", "released"];

/// A text file.
#[derive(Debug, Clone)]
pub struct TextFile {
    /// The path, relative to the repository root.
    pub path: PathBuf,
    /// The file's contents.
    pub text: String,
}

/// The files of the repository, which all lint checks take as input.
#[derive(Debug, Default)]
pub struct Repository {
    /// Every text file, Rust or not.
    pub texts: Vec<TextFile>,
    /// The parsed Rust files.
    pub sources: Vec<Source>,
    /// The paths of binary files, such as images.
    pub binary_files: Vec<PathBuf>,
}

impl Repository {
    /// Reads the repository that contains this crate.
    ///
    /// # Panics
    /// If a file cannot be read.
    pub fn read() -> Self {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"))
            .ancestors()
            .nth(2)
            .expect("the crate is two levels below the repository root")
            .to_path_buf();
        let mut paths = Vec::new();
        walk(&root, &mut paths);
        paths.sort();
        let mut repository = Self::default();
        for path in paths {
            let bytes = fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            let path = path.strip_prefix(&root).expect("the path is below the root").to_path_buf();
            let Ok(text) = String::from_utf8(bytes) else {
                repository.binary_files.push(path);
                continue;
            };
            if path.extension().is_some_and(|e| e == "rs") {
                repository.sources.push(Source::parse(path.clone(), &text));
            }
            repository.texts.push(TextFile { path, text });
        }
        assert!(repository.sources.len() > 10, "{} contains too few Rust files", root.display());
        repository
    }

    /// Returns the text files with this file name, such as `Cargo.toml`.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a TextFile> {
        self.texts.iter().filter(move |text| text.path.file_name().is_some_and(|n| n == name))
    }
}

fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
    let entries =
        fs::read_dir(directory).unwrap_or_else(|e| panic!("{}: {e}", directory.display()));
    for entry in entries {
        let entry = entry.unwrap_or_else(|e| panic!("{}: {e}", directory.display()));
        let kind = entry.file_type().unwrap_or_else(|e| panic!("{}: {e}", directory.display()));
        let name = entry.file_name();
        if kind.is_dir() {
            if !SKIPPED_DIRECTORIES.iter().any(|skipped| name == *skipped) {
                walk(&entry.path(), found);
            }
        } else if kind.is_file() {
            found.push(entry.path());
        }
    }
}
