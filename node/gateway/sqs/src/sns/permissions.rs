//! `AddPermission` and `RemovePermission`, which add or remove one statement of the topic's policy.

use kontiki_broker::Kind;
use kontiki_broker::access::policy::{TOPIC_LABEL, one_or_many};
use serde_json::{Value, json};

use super::attributes;
use super::topic::AuthorizedTopic;
use crate::call::RequestContext;
use crate::fault::{Code, Fault};
use crate::wire::Member;
use crate::wire::json::parse_document;

/// Maximum attempts to apply a change that conflicts with concurrent updates.
const ATTEMPTS_MAX: usize = 8;

pub(super) async fn add(call: &RequestContext<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    let accounts = list(call, "AWSAccountId.member", |it| format!("arn:aws:iam::{it}:root"))?;
    let actions = list(call, "ActionName.member", |it| format!("SNS:{it}"))?;
    let append = |statements: &mut Vec<Value>, arn: &str| {
        if statements.iter().any(|statement| statement["Sid"] == label) {
            return Err(Fault::invalid_value("Label", label, "Statement already exists"));
        }
        statements.push(json!({
            "Sid": label,
            "Effect": "Allow",
            "Principal": {"AWS": accounts},
            "Action": actions,
            "Resource": arn,
        }));
        Ok(())
    };
    edit_policy(call, append).await
}

pub(super) async fn remove(call: &RequestContext<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    let remove = |statements: &mut Vec<Value>, _: &str| {
        statements.retain(|statement| statement["Sid"] != label);
        Ok(())
    };
    edit_policy(call, remove).await
}

/// Converts a list parameter to a policy element. Like SNS, writes a single value without an array.
fn list(
    call: &RequestContext<'_>,
    name: &'static str,
    render: fn(&str) -> String,
) -> Result<Value, Fault> {
    let all = call.input.texts(Member::query(name))?;
    match all[..] {
        [] => Err(Fault::missing(name)),
        [one] => Ok(render(one).into()),
        _ => Ok(all.iter().copied().map(render).collect()),
    }
}

/// Updates the topic's policy. `change` receives the statements and the topic's ARN, and runs again
/// if another node changes the policy in the meantime.
async fn edit_policy(
    call: &RequestContext<'_>,
    change: impl Fn(&mut Vec<Value>, &str) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let _guard = call.gateway.edit_lock.lock().await;
    for _ in 0..ATTEMPTS_MAX {
        call.session.catalog_barrier().await?;
        let topic = AuthorizedTopic::from_request(call)?;
        let text = attributes::policy_of(&topic, &call.options().account);
        let mut policy =
            parse_document(&text).map_err(|why| Fault::invalid_value("Policy", &text, why))?;
        let mut statements = policy.get("Statement").map_or(&[][..], one_or_many).to_vec();
        change(&mut statements, &topic.arn)?;
        policy.insert("Statement".to_owned(), statements.into());
        let text = Value::Object(policy).to_string();
        let set = attributes::to_label(call, topic.name(), "Policy", &text)?.into_iter().collect();
        let AuthorizedTopic { exchange, session, .. } = &topic;
        let before = exchange.labels.get(TOPIC_LABEL).cloned().unwrap_or_default();
        let expected = Some([(TOPIC_LABEL.to_owned(), before)].into());
        match session.label_exchange(&exchange.name, set, Vec::new(), expected).await {
            Err(error) if error.kind == Kind::Conflict => {}
            result => return Ok(result?),
        }
    }
    Err(Code::RequestThrottled.with("The topic is being modified concurrently. Retry the request."))
}
