//! `AddPermission` and `RemovePermission`, which add or remove one statement of the queue's policy.

use serde_json::{Value, json};

use super::settings::Change;
use crate::action::Sqs;
use crate::call::Call;
use crate::fault::{Code, Fault};
use crate::names::{is_account, is_plain};
use crate::policy::{self, Policy};
use crate::wire::Member;
use crate::wire::json::document;

const LABEL_BYTES_MAX: usize = 80;
const ACTIONS_MAX: usize = 7;

pub(super) async fn add(call: &Call<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    if !is_plain(label, LABEL_BYTES_MAX) {
        let reason = format!("Must be 1 to {LABEL_BYTES_MAX} letters, digits, - and _");
        return Err(Fault::value("Label", label, reason));
    }
    let accounts = call.input.texts(Member::new("AWSAccountIds", "AWSAccountId"))?;
    if let Some(wrong) = accounts.iter().find(|account| !is_account(account)) {
        return Err(Fault::value("AWSAccountIds", wrong, "Must be a 12-digit account ID"));
    }
    let actions = call.input.texts(Member::new("Actions", "ActionName"))?;
    if actions.len() > ACTIONS_MAX {
        let count = actions.len();
        let text = format!("{count} Actions were found, maximum allowed is {ACTIONS_MAX}.");
        return Err(Code::OverLimit.with(text));
    }
    let accounts = listed("AWSAccountIds", &accounts, |it| format!("arn:aws:iam::{it}:root"))?;
    let actions = listed("Actions", &actions, |it| format!("SQS:{it}"))?;
    let append = |statements: &mut Vec<Value>, arn: &str| {
        if statements.iter().any(|statement| statement["Sid"] == label) {
            return Err(Fault::value("Label", label, "Already exists"));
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
    edit(call, Sqs::AddPermission, append).await
}

pub(super) async fn remove(call: &Call<'_>) -> Result<(), Fault> {
    let label = call.input.required("Label")?;
    let remove = |statements: &mut Vec<Value>, _: &str| match statements
        .extract_if(.., |statement| statement["Sid"] == label)
        .count()
    {
        0 => Err(Fault::value("Label", label, "can't find label on existing policy")),
        _ => Ok(()),
    };
    edit(call, Sqs::RemovePermission, remove).await
}

/// Formats a policy list. Like SQS, writes a single element without an array.
fn listed(name: &str, all: &[&str], spell: impl Fn(&str) -> String) -> Result<Value, Fault> {
    match all {
        [] => Err(Fault::missing(name)),
        [one] => Ok(spell(one).into()),
        _ => Ok(all.iter().map(|one| spell(one)).collect()),
    }
}

/// Updates the queue's policy. `change` receives the statements and the queue's ARN.
async fn edit(
    call: &Call<'_>,
    action: Sqs,
    change: impl FnOnce(&mut Vec<Value>, &str) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let _editing = call.gateway.editing.lock().await;
    let queue = call.queue(action)?;
    let arn = call.options().arn("sqs", &queue.info.name);
    let wrong = |why| Fault::invalid(format!("The policy would be invalid. Reason: {why}."));
    let mut policy = match queue.info.settings.labels.get(policy::LABEL) {
        Some(text) => Value::Object(document(text).map_err(wrong)?),
        None => json!({"Version": "2008-10-17", "Id": format!("{arn}/SQSDefaultPolicy")}),
    };
    let mut statements = policy.get("Statement").map_or(&[][..], policy::one_or_many).to_vec();
    change(&mut statements, &arn)?;
    let mut text = String::new();
    if !statements.is_empty() {
        policy["Statement"] = statements.into();
        text = policy.to_string();
        Policy::parse(&text, &queue.info.name, call.options()).map_err(wrong)?;
    }
    let mut settings = Change::default();
    settings.label("Policy", text);
    settings.apply(&queue).await
}
