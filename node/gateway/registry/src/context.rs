//! Contexts in paths and names. The broker knows only qualified subjects such as `:.a:orders`, and
//! a context as their prefix `:.a:`. The default context has the empty prefix.

use std::borrow::Cow;
use std::collections::BTreeSet;

use kontiki_broker::schemas::{Subjects, context_prefix};
use serde_json::json;

use crate::call::Call;
use crate::error::{ApiError, Result};

/// The prefix of a subject that explicitly names the default context.
pub(crate) const DEFAULT: &str = ":.:";
/// The prefix that stands for all contexts in `subjectPrefix`.
pub(crate) const WILDCARD: &str = ":*:";
/// The context whose settings newer releases of Confluent's registry apply to all others.
const GLOBAL: &str = ":.__GLOBAL:";

/// Removes `/contexts/NAME` from the start of a path, and qualifies the path's subject with that
/// context. Returns the context.
pub(crate) fn resolve(segments: &mut Vec<Cow<'_, str>>) -> Result<String, ApiError> {
    let mut context = String::new();
    if segments.len() > 2 && segments[0] == "contexts" {
        let name = segments[1].trim_matches(':');
        if name.contains(':') {
            return Err(ApiError::new(400, "Context name cannot contain a colon"));
        }
        let name = name.strip_prefix('.').unwrap_or(name);
        if !name.is_empty() {
            context = format!(":.{name}:");
        }
        segments.drain(..2);
    }
    let (index, is_setting) = match segments.first().map(|first| &**first) {
        Some("config" | "mode") => (1, true),
        Some("subjects") => (1, false),
        Some("compatibility") => (2, false),
        _ => return Ok(context),
    };
    if is_setting && segments.len() == index && !context.is_empty() {
        segments.push(Cow::Owned(context.clone()));
    }
    if let Some(name) = segments.get_mut(index).filter(|name| !name.is_empty()) {
        *name = Cow::Owned(qualify(&context, name));
        if name.starts_with(GLOBAL) {
            let reason = "the context .__GLOBAL is not supported: configure each context instead";
            return Err(ApiError::not_permitted(reason));
        }
    }
    Ok(context)
}

/// Puts a name into `context`, unless it names one. The result can start with [`DEFAULT`].
pub(crate) fn qualify(context: &str, name: &str) -> String {
    match name.strip_prefix(":.") {
        Some(rest) if rest.contains(':') => name.to_owned(),
        Some(_) => format!("{name}:"),
        None => format!("{context}{name}"),
    }
}

/// Returns the name by which the broker knows a subject.
pub(crate) fn without_default(name: &str) -> &str {
    name.strip_prefix(DEFAULT).unwrap_or(name)
}

/// Returns the prefix of a subject's context.
pub(crate) fn of(subject: &str) -> &str {
    context_prefix(subject).unwrap_or_default()
}

/// Lists the default context, and those in which the client may describe a subject.
pub(crate) async fn list(call: &Call) -> Result {
    let (page, subjects) = (call.query.page()?, subjects(call).await?);
    let named = subjects.iter().filter_map(|subject| context_prefix(subject));
    let names: BTreeSet<&str> = named.map(|it| it.trim_matches(':')).chain(["."]).collect();
    let names = page.select(names);
    Ok(json!(names).to_string())
}

/// Returns the subjects with the same name in other contexts, if `subject` is in the default one.
/// Confluent's registry tries them if it does not find a version, so that clients need no context.
pub(crate) async fn alternatives(call: &Call, subject: &str) -> Result<Vec<String>> {
    if !of(subject).is_empty() {
        return Ok(Vec::new());
    }
    let mut all = subjects(call).await?;
    all.retain(|name| name != subject && name.strip_prefix(of(name)) == Some(subject));
    Ok(all)
}

async fn subjects(call: &Call) -> Result<Vec<String>> {
    let page = Subjects { prefix: ":.".to_owned(), with_deleted: true, ..Subjects::default() };
    Ok(call.session.list_subjects(page).await?)
}
