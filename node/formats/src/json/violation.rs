//! Turns the tree of errors from `boon` into one [`Violation`]. Its own messages quote values.

use boon::{ErrorKind, Type, ValidationError};

use super::divisor::MULTIPLE_OF;
use crate::error::Violation;
use crate::value::push_segment;

/// The name of the format that implements this keyword.
pub(super) const UNIQUE_ITEMS: &str = "uniqueItems";

type Error<'a> = ValidationError<'a, 'a>;

/// `path` leads to the value that was validated.
pub(super) fn describe(mut path: String, error: &Error<'_>) -> Violation {
    let error = cause(error);
    path.push_str(&error.instance_location.to_string());
    if let ErrorKind::Required { want: names }
    | ErrorKind::Dependency { missing: names, .. }
    | ErrorKind::DependentRequired { missing: names, .. } = &error.kind
    {
        return missing(path, names.first().copied().unwrap_or_default());
    }
    if let ErrorKind::PropertyName { prop } = &error.kind {
        push_segment(&mut path, prop);
    }
    if matches!(error.kind, ErrorKind::FalseSchema) && !path.is_empty() {
        let name =
            path.rsplit('/').next().unwrap_or_default().replace("~1", "/").replace("~0", "~");
        return Violation::new(path, format!("unexpected field or item {name:?}"));
    }
    Violation::new(path, reason(error))
}

/// `path` leads to the object that lacks the field.
pub(super) fn missing(mut path: String, name: &str) -> Violation {
    push_segment(&mut path, name);
    Violation::new(path, format!("required field {name:?} is missing"))
}

/// Finds the most specific error.
fn cause<'a>(error: &'a Error<'a>) -> &'a Error<'a> {
    let mut causes = error.causes.iter().map(cause);
    if matches!(
        error.kind,
        ErrorKind::Schema { .. }
            | ErrorKind::Group
            | ErrorKind::Reference { .. }
            | ErrorKind::AllOf
    ) {
        return causes.next().unwrap_or(error);
    }
    if !matches!(error.kind, ErrorKind::AnyOf | ErrorKind::OneOf(None)) {
        return error;
    }
    // An alternative for another type, or with another tag, is unlikely to be the intended one.
    let depth = error.instance_location.tokens.len();
    let is_other_type = |found: &&Error<'_>| {
        matches!(found.kind, ErrorKind::Type { .. })
            && found.instance_location.tokens.len() == depth
    };
    let candidates = causes.filter(|found| !is_other_type(found));
    candidates.min_by_key(|found| matches!(found.kind, ErrorKind::Enum { .. })).unwrap_or(error)
}

fn reason(error: &Error<'_>) -> String {
    match &error.kind {
        ErrorKind::Type { got, want } => expected(want.iter(), *got),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => no_alternative(error),
        ErrorKind::OneOf(Some(_)) => "matches more than one alternative of \"oneOf\"".into(),
        ErrorKind::Not => "matches the schema of \"not\"".into(),
        ErrorKind::FalseSchema => "the schema allows no value".into(),
        ErrorKind::Enum { .. } | ErrorKind::Const { .. } => "not one of the allowed values".into(),
        ErrorKind::PropertyName { prop } => format!("unexpected field name {prop:?}"),
        ErrorKind::Format { want: UNIQUE_ITEMS, .. } | ErrorKind::UniqueItems { .. } => {
            "the items must be unique".into()
        }
        ErrorKind::Format { want, err, .. } if want.starts_with(MULTIPLE_OF) => err.to_string(),
        ErrorKind::Format { want, .. } => format!("does not have the format {want:?}"),
        ErrorKind::Pattern { want, .. } => format!("does not match the pattern {want:?}"),
        ErrorKind::MinLength { want, .. } => format!("must have at least {want} characters"),
        ErrorKind::MaxLength { want, .. } => format!("must have at most {want} characters"),
        ErrorKind::MinItems { want, .. } => format!("must have at least {want} items"),
        ErrorKind::MaxItems { want, .. } => format!("must have at most {want} items"),
        ErrorKind::MinProperties { want, .. } => format!("must have at least {want} fields"),
        ErrorKind::MaxProperties { want, .. } => format!("must have at most {want} fields"),
        ErrorKind::Contains => "no item matches \"contains\"".into(),
        ErrorKind::MinContains { want, .. } => {
            format!("fewer than {want} items match \"contains\"")
        }
        ErrorKind::MaxContains { want, .. } => format!("more than {want} items match \"contains\""),
        ErrorKind::Minimum { want, .. } => format!("must be at least {}", number(want)),
        ErrorKind::Maximum { want, .. } => format!("must be at most {}", number(want)),
        ErrorKind::ExclusiveMinimum { want, .. } => format!("must be more than {}", number(want)),
        ErrorKind::ExclusiveMaximum { want, .. } => format!("must be less than {}", number(want)),
        ErrorKind::MultipleOf { want, .. } => format!("must be a multiple of {}", number(want)),
        ErrorKind::Group
        | ErrorKind::Schema { .. }
        | ErrorKind::Reference { .. }
        | ErrorKind::RefCycle { .. }
        | ErrorKind::AllOf
        | ErrorKind::Required { .. }
        | ErrorKind::Dependency { .. }
        | ErrorKind::DependentRequired { .. }
        | ErrorKind::AdditionalProperties { .. }
        | ErrorKind::AdditionalItems { .. }
        | ErrorKind::ContentSchema
        | ErrorKind::ContentEncoding { .. }
        | ErrorKind::ContentMediaType { .. } => "does not match the schema".into(),
    }
}

fn number(number: &serde_json::Number) -> String {
    number.to_string().trim_end_matches(".0").to_owned()
}

fn expected(types: impl Iterator<Item = Type>, found: Type) -> String {
    let names: Vec<_> = types.map(|kind| kind.to_string()).collect();
    format!("expected {}, found {found}", names.join(" or "))
}

/// Describes a union in which every alternative is for another type.
fn no_alternative(error: &Error<'_>) -> String {
    let (mut types, mut found) = (Vec::new(), None);
    for alternative in error.causes.iter().map(cause) {
        if let ErrorKind::Type { got, want } = &alternative.kind {
            types.extend(want.iter());
            found = Some(*got);
        }
    }
    match found {
        Some(found) => expected(boon::Types::from_iter(types).iter(), found),
        None => "matches none of the alternatives".into(),
    }
}
