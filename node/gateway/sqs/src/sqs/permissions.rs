//! `AddPermission` and `RemovePermission`, which add or remove one statement of the queue's policy.

use kontiki_broker::Kind;
use kontiki_broker::access::policy::{LABEL, Service, Sqs, is_account, one_or_many};
use kontiki_broker::queues::QueueSettings;
use serde_json::{Value, json};

use super::settings::{ATTEMPTS_MAX, SettingsChange, contention};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::names::is_identifier;
use crate::policy;
use crate::wire::Member;
use crate::wire::json::parse_document;

const LABEL_BYTES_MAX: usize = 80;
const ACTIONS_MAX: usize = 7;

pub(super) async fn add(call: &RequestContext<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    if !is_identifier(label, LABEL_BYTES_MAX) {
        let reason = format!("Must be 1 to {LABEL_BYTES_MAX} letters, digits, - and _");
        return Err(Fault::invalid_value("Label", label, reason));
    }
    let accounts = call.input.texts(Member::new("AWSAccountIds", "AWSAccountId"))?;
    if let Some(invalid) = accounts.iter().find(|account| !is_account(account)) {
        return Err(Fault::invalid_value(
            "AWSAccountIds",
            invalid,
            "Must be a 12-digit account ID",
        ));
    }
    let actions = call.input.texts(Member::new("Actions", "ActionName"))?;
    if actions.len() > ACTIONS_MAX {
        let count = actions.len();
        let text = format!("{count} Actions were found, maximum allowed is {ACTIONS_MAX}.");
        return Err(Code::OverLimit.with(text));
    }
    let accounts = policy_list("AWSAccountIds", &accounts, |it| format!("arn:aws:iam::{it}:root"))?;
    let actions = policy_list("Actions", &actions, |it| format!("SQS:{it}"))?;
    let append = |statements: &mut Vec<Value>, arn: &str| {
        if statements.iter().any(|statement| statement["Sid"] == label) {
            return Err(Fault::invalid_value("Label", label, "Already exists"));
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
    edit_policy(call, Sqs::AddPermission, append).await
}

pub(super) async fn remove(call: &RequestContext<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    let remove = |statements: &mut Vec<Value>, _: &str| match statements
        .extract_if(.., |statement| statement["Sid"] == label)
        .count()
    {
        0 => Err(Fault::invalid_value("Label", label, "can't find label")),
        _ => Ok(()),
    };
    edit_policy(call, Sqs::RemovePermission, remove).await
}

/// Formats a policy list. Like SQS, writes a single element without an array.
fn policy_list(name: &str, all: &[&str], render: impl Fn(&str) -> String) -> Result<Value, Fault> {
    match all {
        [] => Err(Fault::missing(name)),
        [one] => Ok(render(one).into()),
        _ => Ok(all.iter().map(|one| render(one)).collect()),
    }
}

/// Updates the queue's policy. `change` receives the statements and the queue's ARN, and runs again
/// if another node changes the policy in the meantime.
async fn edit_policy(
    call: &RequestContext<'_>,
    action: Sqs,
    change: impl Fn(&mut Vec<Value>, &str) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let _guard = call.gateway.edit_lock.lock().await;
    for _ in 0..ATTEMPTS_MAX {
        let queue = call.queue(action)?;
        let mut update = SettingsChange::default();
        update.label("Policy", edited_policy(call, &queue, &change)?);
        update.label("LastModifiedTimestamp", call.session.wall_ms() / 1_000);
        let AuthorizedQueue { info, session } = &queue;
        let before = info.settings.labels.get(LABEL);
        let is_unchanged = |now: &QueueSettings| now.labels.get(LABEL) == before;
        match session
            .alter_queue_if(&info.name, update.set, update.reset, false, is_unchanged)
            .await
        {
            Err(error) if error.kind == Kind::Conflict => {}
            result => return Ok(result.map(drop)?),
        }
        call.session.catalog_barrier().await?;
    }
    Err(contention())
}

/// Returns the text of the queue's policy after `change`; empty if no statement remains.
fn edited_policy(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
    change: impl Fn(&mut Vec<Value>, &str) -> Result<(), Fault>,
) -> Result<String, Fault> {
    let arn = call.options().arn("sqs", &queue.info.name);
    let invalid =
        |reason| Fault::invalid(format!("The policy would be invalid. Reason: {reason}."));
    let mut policy = match queue.info.settings.labels.get(LABEL) {
        Some(text) => Value::Object(parse_document(text).map_err(invalid)?),
        None => json!({"Version": "2008-10-17", "Id": format!("{arn}/SQSDefaultPolicy")}),
    };
    let mut statements = policy.get("Statement").map_or(&[][..], one_or_many).to_vec();
    change(&mut statements, &arn)?;
    let mut text = String::new();
    if !statements.is_empty() {
        policy["Statement"] = statements.into();
        text = policy.to_string();
        policy::parse(Service::Sqs, &text, &queue.info.name, call.options()).map_err(invalid)?;
    }
    Ok(text)
}
