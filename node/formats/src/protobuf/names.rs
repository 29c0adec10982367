//! Spells references to types and extensions. A descriptor does not record the original spelling.

use std::collections::BTreeSet;

use prost_reflect::FileDescriptor;

/// Words that the parser would not read as the start of a type name.
const KEYWORDS: &str = "bool bytes double enum extend extensions fixed32 fixed64 float group int32 \
    int64 map message oneof option optional repeated required reserved sfixed32 sfixed64 sint32 \
    sint64 stream string uint32 uint64";

pub(super) struct Names {
    package: String,
    /// The full names that can hide an outer name.
    symbols: BTreeSet<String>,
}

impl Names {
    pub(super) fn new(file: &FileDescriptor) -> Self {
        let pool = file.parent_pool();
        let mut symbols = BTreeSet::new();
        symbols.extend(pool.all_messages().map(|found| found.full_name().to_owned()));
        symbols.extend(pool.all_enums().map(|found| found.full_name().to_owned()));
        symbols.extend(pool.all_extensions().map(|found| found.full_name().to_owned()));
        symbols.extend(pool.services().map(|found| found.full_name().to_owned()));
        for file in pool.files() {
            symbols.extend(scopes(file.package_name()).map(str::to_owned));
        }
        Self { package: file.package_name().to_owned(), symbols }
    }

    /// The shortest name that means `full` inside `scope`. Other packages are written in full.
    pub(super) fn shortest(&self, scope: &str, full: &str, package: &str) -> String {
        let mut candidates =
            scopes(scope).filter(|outer| outer.is_empty() || package == self.package);
        candidates
            .find_map(|outer| {
                let name = match outer {
                    "" => full,
                    _ => full.strip_prefix(outer)?.strip_prefix('.')?,
                };
                let first = name.split('.').next()?;
                let mut inner = scopes(scope).take_while(|inner| inner.len() > outer.len());
                let is_hidden = inner.any(|s| self.symbols.contains(&format!("{s}.{first}")));
                let is_keyword = KEYWORDS.split(' ').any(|keyword| keyword == first);
                (!is_hidden && !is_keyword).then(|| name.to_owned())
            })
            .unwrap_or_else(|| format!(".{full}"))
    }
}

/// `scope` and the scopes around it, ending with "".
pub(super) fn scopes(scope: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(scope), |scope| {
        (!scope.is_empty()).then(|| scope.rsplit_once('.').map_or("", |(outer, _)| outer))
    })
}

/// The full name of `name` in `scope`.
pub(super) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// The JSON name of a field that declares none.
pub(super) fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    parts.next().into_iter().map(str::to_owned).chain(parts.map(capitalized)).collect()
}

/// The name of the entry message of a map field.
pub(super) fn entry_name(field: &str) -> String {
    capitalized(&camel_case(field)) + "Entry"
}

fn capitalized(word: &str) -> String {
    let mut word = word.to_owned();
    if let Some(first) = word.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    word
}
