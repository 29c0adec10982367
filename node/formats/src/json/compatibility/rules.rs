//! The rules for types, combinations, enumerations, numbers and strings.

use boon::Type;

use super::condition::Conditions;
use super::containers;
use super::term::{Kind, Pair, Term};
use crate::json::divisor::Decimal;
use crate::json::graph::Node;

const SUBSCHEMAS_CHANGED: &str = "COMBINED_TYPE_SUBSCHEMAS_CHANGED";

/// Adds the conditions under which the reader accepts the writer's data.
pub(super) fn apply<'a>(conditions: &mut Conditions<'a>, (writer, reader): Pair<'a>) {
    if reader.kind == Kind::Any || writer.kind == Kind::Never {
        return;
    }
    if writer.is_sum() {
        compare_sum(conditions, writer, reader);
    } else if reader.is_product() {
        compare_product(conditions, writer, reader);
    } else if writer.is_product() || reader.is_sum() {
        let alternatives = if reader.is_sum() { reader.operands() } else { Vec::new() };
        let mut options: Vec<_> = alternatives.into_iter().map(|other| (writer, other)).collect();
        options.extend(writer.operands().into_iter().map(|part| (part, reader)));
        conditions.require_any(&[], changed_kind(writer, reader), changed(writer, reader), options);
    } else if writer.is_unlike(reader) {
        // Kafka Connect changed its representation of decimals, and Confluent allows that.
        if !(writer.node().is_connect_bytes && reader.node().is_connect_bytes) {
            conditions.refuse(&[], "TYPE_CHANGED", changed(writer, reader));
        }
    } else if let Some(kind) = reader.single_type() {
        compare_single(conditions, writer, reader, kind);
    } else if reader.kind == Kind::Values {
        compare_values(conditions, writer.node(), reader.node());
    } else if let (Kind::Not, Some(old), Some(new)) =
        (reader.kind, writer.node().not, reader.node().not)
    {
        let (reason, swapped) =
            ("the reader excludes more values", (reader.at(new), writer.at(old)));
        conditions.require_any(&["not"], "NOT_TYPE_EXTENDED", reason, vec![swapped]);
        conditions.list.iter_mut().for_each(|condition| condition.is_negated = true);
    }
}

fn changed(writer: Term<'_>, reader: Term<'_>) -> String {
    format!("the writer has {}, but the reader expects {}", writer.name(), reader.name())
}

fn changed_kind(writer: Term<'_>, reader: Term<'_>) -> &'static str {
    let is_combined = |term: Term<'_>| term.is_product() || term.is_sum();
    if is_combined(writer) && is_combined(reader) {
        "COMBINED_TYPE_CHANGED"
    } else {
        "TYPE_CHANGED"
    }
}

/// The reader must accept each of the writer's alternatives.
fn compare_sum<'a>(conditions: &mut Conditions<'a>, writer: Term<'a>, reader: Term<'a>) {
    let (written, read) = (writer.operands(), reader.operands());
    conditions.steps += read.len();
    if writer.kind != Kind::OneOf && reader.kind == Kind::OneOf && written.len() > 1 {
        let reason = "the reader's oneOf refuses values that match several alternatives";
        let options = read.into_iter().map(|alternative| (writer, alternative)).collect();
        return conditions.require_any(&[], "COMBINED_TYPE_CHANGED", reason, options);
    }
    let kind = match (reader.is_sum(), written.len() > read.len()) {
        (true, true) => "SUM_TYPE_NARROWED",
        (true, false) => SUBSCHEMAS_CHANGED,
        (false, _) => changed_kind(writer, reader),
    };
    for (index, alternative) in written.into_iter().enumerate() {
        if conditions.is_over_limit() {
            return;
        }
        let mut options = Vec::new();
        if reader.is_sum() && !alternative.is_sum() {
            options.extend(nearest_first(&read, index).map(|other| (alternative, other)));
        }
        if options.is_empty() || alternative.is_product() {
            options.push((alternative, reader));
        }
        let name = alternative.name();
        let reason =
            format!("the reader does not accept the writer's alternative {index} ({name})");
        conditions.require_any(&[], kind, reason, options);
    }
}

/// The writer must satisfy each of the reader's parts.
fn compare_product<'a>(conditions: &mut Conditions<'a>, writer: Term<'a>, reader: Term<'a>) {
    let (written, read) = (writer.operands(), reader.operands());
    conditions.steps += written.len();
    let kind = match (writer.is_product(), read.len() > written.len()) {
        (true, true) => "PRODUCT_TYPE_EXTENDED",
        (true, false) => SUBSCHEMAS_CHANGED,
        (false, _) => "TYPE_CHANGED",
    };
    for (index, part) in read.into_iter().enumerate() {
        if conditions.is_over_limit() {
            return;
        }
        let mut options: Vec<_> = nearest_first(&written, index).map(|old| (old, part)).collect();
        if options.is_empty() || part.is_product() || part.is_sum() {
            options.push((writer, part));
        }
        let reason = format!("the writer does not satisfy the reader's {}", part.name());
        conditions.require_any(&[], kind, reason, options);
    }
}

/// Operands rarely move far between versions, so this order finds a match early.
fn nearest_first<'a>(terms: &[Term<'a>], index: usize) -> impl Iterator<Item = Term<'a>> {
    (0..terms.len()).map(move |attempt| {
        let distance = attempt.div_ceil(2);
        let offset = if attempt % 2 == 1 { distance } else { terms.len() - distance };
        terms[(index + offset) % terms.len()]
    })
}

fn compare_values(conditions: &mut Conditions<'_>, writer: &Node, reader: &Node) {
    let (Some(written), Some(read)) = (&writer.values, &reader.values) else { return };
    conditions.steps += (written.bytes + read.bytes) / 32;
    if written.is_subset(read) {
        return;
    }
    let kind = if read.is_subset(written) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
    let string = written.strings.difference(&read.strings).next().map(|lost| format!("{lost:?}"));
    let other = || written.others.iter().find(|(key, _)| !read.others.contains_key(*key));
    let lost = string.or_else(|| other().map(|(_, lost)| lost.to_string())).unwrap_or_default();
    conditions.refuse(&["enum"], kind, format!("the reader does not allow the value {lost}"));
}

fn compare_single<'a>(
    conditions: &mut Conditions<'a>,
    writer: Term<'a>,
    reader: Term<'a>,
    kind: Type,
) {
    let (old, new) = (writer.node(), reader.node());
    if kind == Type::Integer && writer.single_type() == Some(Type::Number) {
        conditions.refuse(&[], "TYPE_NARROWED", changed(writer, reader));
    }
    let kind = if kind == Type::Integer { Type::Number } else { kind };
    for (bound, limit) in new.bounds.iter().filter(|(bound, _)| bound.quantity.owner() == kind) {
        let keyword = bound.keyword;
        match old.bounds.iter().find(|(other, _)| other.keyword == keyword) {
            None => {
                let reason = format!("the reader has {keyword} {limit}, but the writer has none");
                conditions.refuse(&[keyword], bound.added, reason);
            }
            Some((_, old)) if if bound.is_maximum { limit < old } else { limit > old } => {
                let reason = format!("the reader has {keyword} {limit}, but the writer has {old}");
                conditions.refuse(&[keyword], bound.tightened, reason);
            }
            Some(_) => {}
        }
    }
    match kind {
        Type::Null | Type::Boolean => {}
        Type::Integer | Type::Number => compare_divisors(conditions, old, new),
        Type::String => compare_patterns(conditions, old, new),
        Type::Array => containers::compare_arrays(conditions, writer, reader),
        Type::Object => containers::compare_objects(conditions, writer, reader),
    }
}

fn compare_patterns(conditions: &mut Conditions<'_>, writer: &Node, reader: &Node) {
    let Some(new) = &reader.pattern else { return };
    let (kind, reason) = match &writer.pattern {
        None => ("PATTERN_ADDED", "the reader has a pattern, but the writer has none"),
        Some(old) if old.source == new.source => return,
        Some(_) => ("PATTERN_CHANGED", "the reader and the writer have different patterns"),
    };
    conditions.refuse(&["pattern"], kind, reason);
}

fn compare_divisors(conditions: &mut Conditions<'_>, writer: &Node, reader: &Node) {
    let Some(new) = reader.multiple_of else { return };
    let is_multiple =
        |number: f64, divisor: f64| Decimal::from(number).is_multiple_of(divisor.into());
    let kind = match writer.multiple_of {
        None => "MULTIPLE_OF_ADDED",
        Some(old) if is_multiple(old, new) => return,
        Some(old) if is_multiple(new, old) => "MULTIPLE_OF_EXPANDED",
        Some(_) => "MULTIPLE_OF_CHANGED",
    };
    let reason = format!("the writer allows numbers that are not multiples of {new}");
    conditions.refuse(&["multipleOf"], kind, reason);
}
