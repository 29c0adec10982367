//! Import cycles between the files of a crate. Changing one file of a cycle requires understanding
//! all of them.
//!
//! An import is a `use` of an item from another file; re-exports are not followed. Imports between
//! a module and its own submodules do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::Finding;
use crate::source::Source;

/// The maximum number of files in an import cycle.
pub const CYCLE_FILES_MAX: usize = 5;

/// A module's path from the root of its crate.
type Module = Vec<String>;
/// The modules that each module of a crate imports.
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// Finds cycles of more than [`CYCLE_FILES_MAX`] files.
pub fn large(sources: &[Source]) -> Vec<Finding> {
    let mut crates: BTreeMap<PathBuf, BTreeMap<Module, &Source>> = BTreeMap::new();
    for source in sources {
        let is_test = source.lines.iter().all(|line| line.is_test);
        if let (Some((directory, module)), false) = (source.crate_and_module(), is_test) {
            crates.entry(directory).or_default().insert(module, source);
        }
    }
    let mut findings = Vec::new();
    for modules in crates.values() {
        for cycle in find_cycles(&imports(modules)) {
            if cycle.len() <= CYCLE_FILES_MAX {
                continue;
            }
            let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            let message = format!(
                "import cycle of {} files exceeds the limit of {CYCLE_FILES_MAX}: {}",
                cycle.len(),
                names.join(", ")
            );
            findings.push(Finding::new(&modules[&cycle[0]].path, 1, message));
        }
    }
    findings
}

fn imports(modules: &BTreeMap<Module, &Source>) -> Imports {
    let mut imports = Imports::new();
    for (module, source) in modules {
        let used = uses(source).into_iter().filter_map(|path| absolute(module, &path));
        let files = used.filter_map(|mut path| {
            while !modules.contains_key(&path) {
                path.pop()?;
            }
            Some(path)
        });
        let others = files.filter(|file| !file.starts_with(module) && !module.starts_with(file));
        imports.insert(module.clone(), others.collect());
    }
    imports
}

/// Returns the paths of a file's `use` declarations, with braces expanded.
fn uses(source: &Source) -> Vec<String> {
    let mut paths = Vec::new();
    let mut open: Option<String> = None;
    for (_, line) in source.non_test_lines() {
        let code = line.code.trim();
        if open.is_none() {
            let visible = code.strip_prefix("pub").map_or(code, |rest| {
                let rest = rest.trim_start();
                rest.strip_prefix('(').and_then(|r| r.split_once(')')).map_or(rest, |(_, r)| r)
            });
            open = visible.trim_start().strip_prefix("use ").map(str::to_owned);
        } else if let Some(declaration) = &mut open {
            declaration.push_str(code);
        }
        if let Some(end) = open.as_ref().and_then(|declaration| declaration.find(';')) {
            let declaration = open.take().unwrap_or_default();
            expand_use_tree("", &declaration[..end], &mut paths);
        }
    }
    paths
}

/// Expands a use tree: `a::{b, c::{d, e}}` becomes `a::b`, `a::c::d` and `a::c::e`.
fn expand_use_tree(prefix: &str, tree: &str, paths: &mut Vec<String>) {
    let mut depth = 0_usize;
    let branches = tree.split(|character| {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        character == ',' && depth == 0
    });
    for branch in branches.map(str::trim).filter(|branch| !branch.is_empty()) {
        match branch.split_once('{') {
            Some((stem, rest)) => {
                let inner = rest.strip_suffix('}').unwrap_or(rest);
                expand_use_tree(&format!("{prefix}{stem}"), inner, paths);
            }
            None => paths.push(format!("{prefix}{branch}")),
        }
    }
}

/// Resolves `path`, as written in `module`, from the crate root; `None` if it names another crate.
fn absolute(module: &[String], path: &str) -> Option<Module> {
    let path = path.split(" as ").next()?;
    let mut names = path.split("::").map(str::trim).peekable();
    let mut resolved = module.to_vec();
    match names.next()? {
        "crate" => resolved.clear(),
        "self" => {}
        "super" => {
            resolved.pop();
            while names.next_if_eq(&"super").is_some() {
                resolved.pop();
            }
        }
        _ => return None,
    }
    resolved.extend(names.map(str::to_owned));
    Some(resolved)
}

/// Returns the strongly connected components that have more than one module.
fn find_cycles(imports: &Imports) -> Vec<Vec<Module>> {
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        imports.keys().map(|module| (module, reachable(imports, module))).collect();
    let mut cycles = BTreeSet::new();
    for (module, others) in &reached {
        let back = others.iter().filter(|other| reached[**other].contains(module));
        let cycle: Vec<Module> = back.map(|other| (*other).clone()).collect();
        if cycle.len() > 1 {
            cycles.insert(cycle);
        }
    }
    cycles.into_iter().collect()
}

fn reachable<'a>(imports: &'a Imports, start: &Module) -> BTreeSet<&'a Module> {
    let mut reached = BTreeSet::new();
    let mut pending: Vec<&Module> = imports[start].iter().collect();
    while let Some(module) = pending.pop() {
        if reached.insert(module) {
            pending.extend(&imports[module]);
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `files` files, each of which imports the next; the last imports the first.
    fn ring(files: usize) -> Vec<Source> {
        let file = |index: usize| {
            let next = (index + 1) % files;
            let text =
                format!("//! x\nuse std::fmt;\nuse crate::{{\n    m{next}::{{A, B as C}},\n}};\n");
            Source::parse(PathBuf::from(format!("raft/src/m{index}.rs")), &text)
        };
        (0..files).map(file).collect()
    }

    #[test]
    fn large_cycles_are_reported() {
        assert_eq!(large(&ring(CYCLE_FILES_MAX)), []);
        let findings = large(&ring(CYCLE_FILES_MAX + 1));
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].path, PathBuf::from("raft/src/m0.rs"));
    }

    #[test]
    fn imports_between_a_module_and_its_submodules_do_not_count() {
        let parse = |path: &str, text: &str| Source::parse(PathBuf::from(path), text);
        let sources = [
            parse("a/src/lib.rs", "pub use self::b::B;\n"),
            parse("a/src/b.rs", "pub(crate) use self::c::C;\nuse super::d::D;\n"),
            parse("a/src/b/c.rs", "use super::B;\nuse crate::d::D;\n"),
            parse("a/src/d.rs", "use crate::B;\nuse crate::b::c::C;\n"),
        ];
        let all: BTreeMap<Module, &Source> =
            sources.iter().filter_map(|s| Some((s.crate_and_module()?.1, s))).collect();
        let imports = imports(&all);
        let name = |names: &[&str]| names.iter().map(|&n| n.to_owned()).collect::<Module>();
        assert_eq!(imports[&name(&["b"])], BTreeSet::from([name(&["d"])]));
        assert_eq!(imports[&name(&["b", "c"])], BTreeSet::from([name(&["d"])]));
        assert_eq!(imports[&name(&["d"])], BTreeSet::from([name(&["b", "c"])]));
        assert_eq!(find_cycles(&imports), [[name(&["b", "c"]), name(&["d"])]]);
    }
}
