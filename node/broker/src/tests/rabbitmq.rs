//! Message rates, and the patterns in RabbitMQ's definitions.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::node::node;
use crate::queues::{NewMessage, Series};
use crate::v1::ListQueuesRequest;
use crate::{Component, Parameter, ParameterKey};

#[tokio::test(start_paused = true)]
async fn the_first_request_has_rates_and_they_end_with_the_traffic() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    let advance = async |ms: u32| {
        node.time_ms.fetch_add(ms.into(), Ordering::SeqCst);
        sleep(Duration::from_millis(ms.into())).await;
    };
    for _ in 0..100 {
        node.send("q", vec![NewMessage::default(); 2]).await;
        advance(100).await;
    }
    let trend = node.session.describe_queue("q").await.unwrap().trend;
    assert!((15.0..21.0).contains(&trend.rate(Series::Sent)), "{trend:?}");
    assert_eq!(trend.rate(Series::Delivered), 0.0);

    for _ in 0..70 {
        advance(100).await;
    }
    let list = ListQueuesRequest { counts: true, ..ListQueuesRequest::default() };
    let trend = node.session.list_queues(list).await.unwrap().0.remove(0).trend.unwrap();
    assert_eq!((trend.current(Series::Sent), trend.rate(Series::Sent)), (200, 0.0));
}

#[tokio::test(start_paused = true)]
async fn a_pattern_may_need_backtracking_but_must_compile() {
    let node = node().await;
    for component in [Component::Permission, Component::Policy, Component::OperatorPolicy] {
        for (pattern, is_valid) in [("^(?!a)", true), ("a(?!b)", true), ("a(", false)] {
            let value =
                json!({ "pattern": pattern, "configure": "", "write": "", "read": pattern });
            let (key, value) = (ParameterKey::new(component, "/", "ann"), value.to_string());
            let result = node.session.set_parameter(Parameter { key, value }).await;
            assert_eq!(result.is_ok(), is_valid, "{component:?} {pattern}: {result:?}");
        }
    }
}
