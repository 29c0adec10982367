//! The specification's "Schema Resolution" rules, with Confluent's names for the failures.
//!
//! Each pair of types is visited once, from a queue: references can chain types to any depth.

use std::collections::{BTreeSet, VecDeque};
use std::mem::discriminant;

use super::types::{self, Id, Name, Primitive, Record, Type, Types, Union};
use crate::error::{Incompatibility, truncate};
use crate::limits::INCOMPATIBILITIES_MAX;

/// Limit of the work for one comparison. Aliases can pair each type with every other.
const STEPS_MAX: usize = 1_000_000;

pub(super) fn compare(
    readers: &Types,
    reader: Id,
    writers: &Types,
    writer: Id,
) -> Vec<Incompatibility> {
    let root = Pair { reader, writer, path: None, is_in_union: false };
    let mut comparison = Comparison {
        readers,
        writers,
        pending: VecDeque::from([root]),
        visited: BTreeSet::new(),
        segments: Vec::new(),
        steps: 0,
        found: Vec::new(),
    };
    while let Some(pair) = comparison.pending.pop_front() {
        if comparison.steps > STEPS_MAX {
            let reason = format!("comparing the schemas takes more than {STEPS_MAX} steps");
            comparison.report(root, "SCHEMA_TOO_COMPLEX", reason);
            break;
        }
        comparison.visit(pair);
    }
    comparison.found
}

#[derive(Clone, Copy)]
struct Pair {
    reader: Id,
    writer: Id,
    /// The last segment of the field path.
    path: Option<usize>,
    /// Confluent reports every failure inside a reader's union as a missing branch.
    is_in_union: bool,
}

struct Comparison<'a> {
    readers: &'a Types,
    writers: &'a Types,
    pending: VecDeque<Pair>,
    /// Only pairs of named types: the others form trees, and each of their fields is reported.
    visited: BTreeSet<(Id, Id)>,
    /// Field names, each with the segment before it.
    segments: Vec<(Option<usize>, &'a str)>,
    steps: usize,
    found: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    fn visit(&mut self, pair: Pair) {
        let (reader, writer) = (&self.readers[pair.reader], &self.writers[pair.writer]);
        if let (Some(new), Some(old)) = (name(reader), name(writer)) {
            if !self.visited.insert((pair.reader, pair.writer)) {
                return;
            }
            if discriminant(reader) == discriminant(writer) && !names_match(new, old) {
                let (new, old) = (&new.full, &old.full);
                let reason = format!("the reader's type {new:?} needs the alias {old:?}");
                self.report(pair, "NAME_MISMATCH", reason);
            }
        }
        match (reader, writer) {
            (_, Type::Union(union)) => {
                union.branches.iter().for_each(|&writer| self.push(Pair { writer, ..pair }));
            }
            (Type::Union(union), _) => match self.branch(union, writer) {
                Some(reader) => self.push(Pair { reader, is_in_union: true, ..pair }),
                None => {
                    let reason = format!("the reader's union cannot hold {:?}", writer.label());
                    self.report(pair, "MISSING_UNION_BRANCH", reason);
                }
            },
            (&Type::Array(reader), &Type::Array(writer))
            | (&Type::Map(reader), &Type::Map(writer)) => {
                self.push(Pair { reader, writer, ..pair })
            }
            (Type::Record(_, new), Type::Record(_, old)) => self.fields(pair, new, old),
            (Type::Fixed(_, new), Type::Fixed(_, old)) if new != old => {
                let reason = format!("the reader's size is {new}, but the writer's is {old}");
                self.report(pair, "FIXED_SIZE_MISMATCH", reason);
            }
            (Type::Enum(_, new), Type::Enum(_, old)) if !new.has_default => {
                self.steps += old.symbols.len();
                let missing = old.symbols.iter().filter(|symbol| !new.symbol_set.contains(*symbol));
                let missing: Vec<_> = missing.take(20).collect();
                if !missing.is_empty() {
                    let reason = format!("the reader's enum has no default and lacks {missing:?}");
                    self.report(pair, "MISSING_ENUM_SYMBOLS", reason);
                }
            }
            (Type::Fixed(..), Type::Fixed(..)) | (Type::Enum(..), Type::Enum(..)) => {}
            (Type::Primitive(new), Type::Primitive(old)) if promotes(*old, *new) => {}
            _ => {
                let (new, old) = (reader.label(), writer.label());
                let reason = format!("the reader's type {new:?} cannot read the writer's {old:?}");
                self.report(pair, "TYPE_MISMATCH", reason);
            }
        }
    }

    fn push(&mut self, pair: Pair) {
        self.steps += 1;
        self.pending.push_back(pair);
    }

    fn fields(&mut self, pair: Pair, reader: &'a Record, writer: &Record) {
        for field in &reader.fields {
            self.steps += 1 + field.aliases.len();
            self.segments.push((pair.path, &field.name));
            let pair = Pair { path: Some(self.segments.len() - 1), ..pair };
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            match names.find_map(|name| writer.positions.get(name)) {
                Some(&position) => {
                    self.push(Pair {
                        reader: field.id,
                        writer: writer.fields[position].id,
                        ..pair
                    });
                }
                None if field.default.is_some() => {}
                None => {
                    let name = &field.name;
                    let reason = format!("the writer lacks field {name:?}, which has no default");
                    self.report(pair, "READER_FIELD_MISSING_DEFAULT_VALUE", reason);
                }
            }
        }
    }

    /// The branch that a reader chooses: the same type if it exists, else the first that matches.
    fn branch(&mut self, union: &Union, writer: &Type) -> Option<Id> {
        let is_same_kind = |id: &Id| discriminant(&self.readers[*id]) == discriminant(writer);
        if let Some(id) = union.by_label.get(writer.label()).copied().filter(is_same_kind) {
            return Some(id);
        }
        self.steps += union.branches.len();
        union.branches.iter().copied().filter(is_same_kind).find(|id| {
            match (&self.readers[*id], writer) {
                (Type::Primitive(new), Type::Primitive(old)) => promotes(*old, *new),
                (reader, _) => {
                    name(reader).zip(name(writer)).is_some_and(|(r, w)| names_match(r, w))
                }
            }
        })
    }

    fn report(&mut self, pair: Pair, kind: &'static str, reason: String) {
        if self.found.len() == INCOMPATIBILITIES_MAX {
            return;
        }
        let segment = |index: Option<usize>| index.map(|index| self.segments[index]);
        let names: Vec<_> = std::iter::successors(segment(pair.path), |s| segment(s.0)).collect();
        let path = names.iter().rev().take(256).flat_map(|(_, name)| ["/", name]).collect();
        let kind = if pair.is_in_union { "MISSING_UNION_BRANCH" } else { kind };
        self.found.push(Incompatibility { kind, path: truncate(path), reason: truncate(reason) });
    }
}

fn name(of: &Type) -> Option<&Name> {
    match of {
        Type::Record(name, _) | Type::Enum(name, _) | Type::Fixed(name, _) => Some(name),
        Type::Primitive(_) | Type::Array(_) | Type::Map(_) | Type::Union(_) => None,
    }
}

/// Names match without their namespaces; an alias must match the full name.
fn names_match(reader: &Name, writer: &Name) -> bool {
    let (new, old) = (types::split(&reader.full, ""), types::split(&writer.full, ""));
    new.1 == old.1
        || (new.0 == old.0 && reader.aliases.contains(old.1))
        || (!reader.aliases.is_empty() && reader.aliases.contains(&format!("{}.{}", old.0, old.1)))
}

fn promotes(writer: Primitive, reader: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    writer == reader
        || matches!(
            (writer, reader),
            (Int, Long | Float | Double)
                | (Long, Float | Double)
                | (Float, Double)
                | (String, Bytes)
                | (Bytes, String)
        )
}
