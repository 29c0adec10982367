use std::sync::Arc;

use kontiki_base::filters::counting_yields;
use kontiki_filter::limits::COST_LIMIT_MIN;
use kontiki_state::catalog::{BindingId, Route};
use kontiki_state::filter::{FilterText, Language, PatternSyntax};

use super::*;

fn exchange(name: &str, kind: ExchangeKind, alternate: Option<&str>) -> RoutingChange {
    RoutingChange::ExchangeCreated(Arc::new(Exchange {
        name: name.to_owned(),
        kind,
        alternate: alternate.map(str::to_owned),
        internal: false,
        created_ms: 0,
        auto_delete: false,
        delayed: false,
        labels: Default::default(),
    }))
}

fn binding(id: u64, key: &str, queue: u64, filter: Option<&str>) -> Arc<catalog::Binding> {
    let route = Route {
        source: "d".to_owned(),
        destination: Destination::Queue(TopicId(queue)),
        key: key.to_owned(),
        syntax: PatternSyntax::Amqp,
        arguments: Vec::new(),
    };
    let cel = |text: &str| FilterText { language: Language::Cel, text: text.to_owned() };
    Arc::new(catalog::Binding {
        id: BindingId(id),
        route,
        filter: filter.map(cel),
        created_ms: 0,
        labels: Default::default(),
    })
}

fn table() -> CompiledRoutes {
    let compiled = CompiledRoutes::new(7);
    compiled.change(vec![
        exchange("d", ExchangeKind::Direct, Some("late")),
        exchange("late", ExchangeKind::Fanout, None),
        RoutingChange::Bound(binding(1, "k", 1, None)),
        RoutingChange::Bound(binding(2, "k", 2, Some("body.n > 1"))),
        RoutingChange::Bound(binding(3, "f", 2, Some("body.n > 1"))),
        RoutingChange::Bound(binding(4, "f", 2, Some("headers.kind == 'x'"))),
    ]);
    let late = Arc::new(catalog::Binding {
        route: Route { source: "late".to_owned(), ..binding(5, "", 9, None).route.clone() },
        ..(*binding(5, "", 9, None)).clone()
    });
    compiled.change(vec![RoutingChange::Bound(late)]);
    compiled
}

async fn route(compiled: &CompiledRoutes, key: &str, body: &str) -> (Vec<u64>, u64) {
    let headers = [Header::new("kind", "x")];
    let content = Content {
        headers: &headers,
        key: None,
        body: body.as_bytes(),
        timestamp_ms: 0,
        priority: 0,
    };
    let routed = compiled.route("d", &[key], content, &mut YieldBudget::default()).await.unwrap();
    (routed.queues.iter().map(|queue| queue.0).collect(), routed.filter_errors)
}

#[tokio::test]
async fn a_filtered_binding_routes_only_matching_messages() {
    let compiled = table();
    assert_eq!(route(&compiled, "k", "{\"n\": 2}").await, (vec![1, 2], 0));
    assert_eq!(route(&compiled, "k", "{\"n\": 1}").await, (vec![1], 0));
}

#[tokio::test]
async fn a_failed_filter_is_counted_and_does_not_affect_other_bindings() {
    let compiled = table();
    assert_eq!(route(&compiled, "k", "no json").await, (vec![1], 1));
    // The queue has two bindings. One filter fails, but the other binding still routes the message.
    assert_eq!(route(&compiled, "f", "no json").await, (vec![2], 1));
}

#[tokio::test]
async fn the_alternate_exchange_is_used_if_no_filter_matches() {
    let compiled = table();
    compiled.change(vec![RoutingChange::Unbound(binding(4, "f", 2, Some("headers.kind == 'x'")))]);
    assert_eq!(route(&compiled, "f", "{\"n\": 0}").await, (vec![9], 0));
    assert_eq!(route(&compiled, "f", "{\"n\": 2}").await, (vec![2], 0));
}

#[tokio::test]
async fn the_alternate_exchange_is_tried_only_after_all_filters() {
    let compiled = table();
    let mut late = (*binding(6, "", 8, Some("body.m > 1"))).clone();
    "late".clone_into(&mut late.route.source);
    compiled.change(vec![RoutingChange::Bound(Arc::new(late))]);
    // No filter error is reported, which shows that the alternate exchange was not tried: its
    // filter would fail on this body.
    assert_eq!(route(&compiled, "f", "{\"n\": 2}").await, (vec![2], 0));
    compiled.change(vec![RoutingChange::Unbound(binding(4, "f", 2, Some("headers.kind == 'x'")))]);
    assert_eq!(route(&compiled, "f", "{\"n\": 0}").await, (vec![9], 1));
}

/// Binds `count` queues, with ids from 10, using the same filter.
fn bind_many(compiled: &CompiledRoutes, count: u64, filter: &str) -> Vec<u64> {
    let bound = (10..10 + count).map(|id| binding(id, "m", id, Some(filter)));
    compiled.change(bound.map(RoutingChange::Bound).collect());
    (10..10 + count).collect()
}

/// Returns two costs, in the filter evaluator's units: evaluating `filter` on `body`, and parsing
/// `body`.
fn costs(filter: &str, body: &str) -> (u64, u64) {
    let headers = [("", ""); 0];
    let message = kontiki_filter::Message::new(&headers, None, body.as_bytes(), Meta::default());
    let steps = Filter::cel(filter).unwrap().evaluate_with_cost(&message).steps;
    (steps - message.parse_steps(), message.parse_steps())
}

#[tokio::test]
async fn cheap_filters_do_not_yield() {
    let compiled = table();
    let all = bind_many(&compiled, 200, "body.n > 1");
    let (found, yields) = counting_yields(route(&compiled, "m", "{\"n\": 2}")).await;
    assert_eq!((found, yields), ((all, 0), 0));
}

#[tokio::test]
async fn expensive_filters_yield_after_each_evaluation() {
    let filter = "body.l.all(x, body.l.all(y, x + y > 0))";
    let body = format!("{{\"l\": [{}]}}", vec!["1"; 80].join(","));
    let (steps, _) = costs(filter, &body);
    assert!(steps > YIELD_STEPS && steps < COST_LIMIT_MIN, "{steps}");
    let compiled = table();
    let all = bind_many(&compiled, 7, filter);
    let (found, yields) = counting_yields(route(&compiled, "m", &body)).await;
    assert_eq!((found, yields), ((all, 0), 7));
}

#[tokio::test]
async fn a_filter_that_costs_too_much_fails_the_message() {
    let filter = "body.l.all(x, body.l.all(y, x + y > 0))";
    let body = format!("{{\"l\": [{}]}}", vec!["1"; 800].join(","));
    let (steps, parsing) = costs(filter, &body);
    assert!(steps == COST_LIMIT_MIN && parsing < YIELD_STEPS, "{steps} {parsing}");
    let compiled = table();
    bind_many(&compiled, 3, filter);
    let content =
        Content { headers: &[], key: None, body: body.as_bytes(), timestamp_ms: 0, priority: 0 };
    let mut turn = YieldBudget::default();
    let (routed, yields) = counting_yields(compiled.route("d", &["m"], content, &mut turn)).await;
    assert_eq!((routed.is_err_and(|error| filters::is_limit(&error)), yields), (true, 1));
    // The filters that were still pending do not affect the next message.
    assert_eq!(route(&compiled, "k", "{\"n\": 2}").await, (vec![1, 2], 0));
}

#[tokio::test]
async fn a_large_body_is_not_parsed_for_each_filter() {
    let filter = "body.l.all(x, x == 1)";
    let body = format!(
        "{{\"l\": [{}], \"m\": [{}]}}",
        vec!["1"; 400].join(","),
        vec!["1"; 60_000].join(",")
    );
    let (steps, parsing) = costs(filter, &body);
    assert!(steps > 1_000 && parsing > 2 * YIELD_STEPS, "{steps} {parsing}");
    let compiled = table();
    let all = bind_many(&compiled, 100, filter);
    let (found, yields) = counting_yields(route(&compiled, "m", &body)).await;
    assert_eq!(found, (all, 0));
    // Routing yields each time the filters have cost as much as parsing the body once, which bounds
    // the number of yields.
    let turns = (100 * (steps + 1)).div_ceil(parsing);
    assert!((2..=turns).contains(&yields), "{yields} yields, {turns} turns");
}

#[tokio::test]
async fn removed_bindings_and_exchanges_no_longer_route() {
    let compiled = table();
    compiled.change(vec![
        RoutingChange::Unbound(binding(1, "k", 1, None)),
        RoutingChange::Unbound(binding(2, "k", 2, Some("body.n > 1"))),
    ]);
    assert_eq!(route(&compiled, "k", "{\"n\": 2}").await, (vec![9], 0));
    assert!(!compiled.routing.read().filters.contains_key(&2));
    let mut turn = YieldBudget::default();
    let none = Content { headers: &[], key: None, body: b"", timestamp_ms: 0, priority: 0 };
    assert!(
        compiled
            .route("nowhere", &["k"], none, &mut turn)
            .await
            .unwrap_err()
            .detail
            .contains("nowhere")
    );
    compiled.replace(&Routes::default());
    assert!(
        compiled
            .route("d", &["k"], none, &mut turn)
            .await
            .unwrap_err()
            .detail
            .contains("does not exist")
    );
}

fn exchange_binding(id: u64, key: &str, exchange: &str, filter: Option<&str>) -> RoutingChange {
    let binding = binding(id, key, 0, filter);
    let destination = Destination::Exchange(exchange.to_owned());
    let route = Route { destination, ..binding.route.clone() };
    RoutingChange::Bound(Arc::new(catalog::Binding { route, ..(*binding).clone() }))
}

#[tokio::test]
async fn a_filter_applies_to_a_binding_between_exchanges() {
    let compiled = table();
    compiled.change(vec![
        exchange("big", ExchangeKind::Fanout, None),
        exchange_binding(6, "g", "big", Some("body.n > 1")),
        exchange_binding(7, "g2", "big", Some("headers.kind == 'y'")),
    ]);
    let of_big = catalog::Binding {
        route: Route { source: "big".to_owned(), ..binding(8, "", 3, None).route.clone() },
        ..(*binding(8, "", 3, Some("body.n < 9"))).clone()
    };
    compiled.change(vec![RoutingChange::Bound(Arc::new(of_big))]);
    assert_eq!(route(&compiled, "g", "{\"n\": 2}").await, (vec![3], 0));
    assert_eq!(route(&compiled, "g", "{\"n\": 10}").await, (vec![], 0), "big was chosen");
    assert_eq!(route(&compiled, "g", "{\"n\": 1}").await, (vec![9], 0), "the alternate");
    assert_eq!(route(&compiled, "g2", "{\"n\": 2}").await, (vec![9], 0));
    // If the filter of a binding to another exchange fails, that exchange is skipped and the
    // alternate exchange is used.
    assert_eq!(route(&compiled, "g", "no json").await, (vec![9], 1));
    let RoutingChange::Bound(gone) = exchange_binding(6, "g", "big", Some("body.n > 1")) else {
        panic!()
    };
    compiled.change(vec![RoutingChange::Unbound(gone)]);
    assert_eq!(route(&compiled, "g", "{\"n\": 2}").await, (vec![9], 0));
    assert!(!compiled.routing.read().filters.contains_key(&6));
}
