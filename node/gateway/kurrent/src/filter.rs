//! Converts filters on the whole store, including those that name one of KurrentDB's indexes.

use kontiki_broker::events::request::{EventFilter, TextMatch};
use tonic::Status;

use crate::error::unsupported;
use crate::wire::{self, filter::Target};

/// Converts a filter. Like KurrentDB's `$all`, the result includes system events.
pub(crate) fn convert(filter: Option<wire::Filter>) -> Result<EventFilter, Status> {
    let all = EventFilter { include_system: true, ..EventFilter::default() };
    match filter.and_then(|filter| filter.target) {
        None => Ok(all),
        Some(Target::EventType(pattern)) => Ok(EventFilter { event_type: text(pattern), ..all }),
        Some(Target::Stream(pattern)) => {
            match pattern.prefixes.iter().find_map(|prefix| prefix.strip_prefix("$idx-")) {
                None => Ok(EventFilter { stream: text(pattern), ..all }),
                Some(name) if pattern.prefixes.len() == 1 => index(name),
                Some(_) => Err(Status::invalid_argument("an index must be a filter's only prefix")),
            }
        }
    }
}

fn text(pattern: wire::Pattern) -> TextMatch {
    let prefixes = if pattern.regex.is_empty() { pattern.prefixes } else { Vec::new() };
    TextMatch { values: Vec::new(), prefixes, regex: pattern.regex }
}

/// Returns the filter that selects the events of the index `$idx-{name}`.
fn index(name: &str) -> Result<EventFilter, Status> {
    let mut filter = EventFilter::default();
    if let Some(category) = name.strip_prefix("ce-") {
        // A stream's category is its name up to the first hyphen.
        filter.stream.values.push(category.to_owned());
        filter.stream.prefixes.push(format!("{category}-"));
    } else if let Some(event_type) = name.strip_prefix("et-") {
        filter.event_type.values.push(event_type.to_owned());
    } else if name != "all" {
        let feature = format!("the index {:?}", format!("$idx-{name}"));
        return Err(unsupported(&feature, "use $idx-ce-CATEGORY, $idx-et-TYPE or a filter"));
    }
    Ok(filter)
}

#[cfg(test)]
mod tests {
    use kontiki_broker::events::filter::CompiledFilter;

    use super::*;

    fn filter(target: fn(wire::Pattern) -> Target, regex: &str, prefixes: &[&str]) -> wire::Filter {
        let prefixes = prefixes.iter().map(|prefix| (*prefix).to_owned()).collect();
        let pattern = wire::Pattern { regex: regex.to_owned(), prefixes };
        wire::Filter { target: Some(target(pattern)), ..wire::Filter::default() }
    }

    fn selected(filter: Option<wire::Filter>) -> Vec<&'static str> {
        let events =
            [("order-1", "Paid"), ("orders-1", "PaidTwice"), ("order", "X"), ("$$a", "$metadata")];
        let compiled = CompiledFilter::new(&convert(filter).expect("supported")).expect("valid");
        let matches = |it: &(&str, &str)| compiled.matches(it.0.as_bytes(), it.1.as_bytes());
        events.into_iter().filter(matches).map(|(stream, _)| stream).collect()
    }

    #[test]
    fn system_events_are_selected_unless_the_filter_excludes_them() {
        assert_eq!(selected(None), ["order-1", "orders-1", "order", "$$a"]);
        let python_default = filter(Target::EventType, r"^(?!(\$.+$|Result$))", &[]);
        assert_eq!(selected(Some(python_default)), ["order-1", "orders-1", "order"]);
        assert_eq!(selected(Some(filter(Target::Stream, "", &["$$", "orders"]))).len(), 2);
    }

    #[test]
    fn an_index_selects_a_whole_category_or_type() {
        let index = |name| Some(filter(Target::Stream, "", &[name]));
        assert_eq!(selected(index("$idx-ce-order")), ["order-1", "order"]);
        assert_eq!(selected(index("$idx-et-Paid")), ["order-1"]);
        let error = convert(index("$idx-user-x")).expect_err("not supported");
        assert!(error.message().contains("$idx-user-x"), "{error}");
    }
}
