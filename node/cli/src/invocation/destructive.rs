//! The commands that delete data, take messages from consumers or revoke access. A command that
//! learns this only while it runs calls `Globals::confirm` itself.

use super::Invocation;

/// Commands, the flags of which any makes them destructive (none: they always are), and the effect.
pub(super) const COMMANDS: &[(&str, &[&str], &str)] = &[
    ("backup create", &["--keep"], "deletes old backups"),
    ("backup prune", &[], "deletes old backups"),
    ("backup restore", &[], "replaces the cluster's state with a backup"),
    ("cluster raise-feature-level", &[], "prevents a return to older releases"),
    ("cluster remove-node", &[], "removes nodes from the cluster"),
    ("consume", &["--group"], "takes records from the group's other consumers"),
    ("event alter", &[], "deletes the events that exceed the new limits"),
    ("event delete", &[], "deletes the stream's events"),
    ("exchange delete", &[], "deletes the exchange and its bindings"),
    ("grace deliver", &[], "delivers expired messages to consumers"),
    ("grace end", &[], "deletes the restored or promoted data that has expired"),
    ("group delete", &[], "deletes the group's offsets"),
    ("group reset", &[], "makes the group skip or repeat records"),
    ("link promote", &[], "ends the link permanently"),
    ("queue ack", &[], "removes messages"),
    ("queue alter", &[], "changes settings, which can drop messages"),
    ("queue delete", &[], "deletes the queue and all its messages"),
    ("queue delete-messages", &[], "deletes messages"),
    ("queue purge", &[], "deletes the queue's messages"),
    ("queue receive", &["--ack"], "removes the messages that it prints"),
    ("queue redrive", &[], "moves messages out of the queue"),
    ("queue reject", &[], "dead-letters messages"),
    ("role delete", &[], "deletes the role"),
    ("rule delete", &[], "changes who has access"),
    ("rule deny", &[], "revokes access"),
    ("schema converter delete", &[], "deletes the converter"),
    ("schema delete", &[], "deletes versions of the subject"),
    ("subscribe", &["--name"], "changes the durable subscription's positions"),
    ("subscription delete", &[], "deletes the subscription and its positions"),
    ("subscription set-owner", &[], "changes which topics the subscription copies"),
    ("subscription skip", &[], "omits a record from the subscription's queue"),
    ("topic add-partitions", &[], "permanently changes the partitions of keys"),
    ("topic alter", &[], "changes settings, which can delete records"),
    ("topic delete", &[], "deletes the topic and all its records"),
    ("topic delete-records", &[], "deletes records"),
    ("topic skip-damaged", &[], "gives up a record batch"),
    ("transaction abort", &[], "discards the transaction's writes"),
    ("transaction commit", &[], "decides the transaction permanently"),
    ("unbind", &[], "stops routing messages along the binding"),
    ("user alter", &["--disable", "--role", "--no-roles"], "can revoke the user's access"),
    ("user delete", &[], "deletes the user"),
    ("user delete-key", &[], "revokes the access key"),
    ("user password", &[], "revokes the current password"),
];

/// Returns the effect of a command, for another command that makes the same change.
pub fn effect_of(command: &str) -> Option<&'static str> {
    COMMANDS.iter().find(|(name, ..)| *name == command).map(|(.., effect)| *effect)
}

pub(super) fn effect(invocation: &Invocation) -> Option<&'static str> {
    if invocation.has("--dry-run") || invocation.has("--cancel") {
        return None;
    }
    let (_, flags, effect) = COMMANDS.iter().find(|(command, ..)| invocation.is(command))?;
    (flags.is_empty() || flags.iter().any(|flag| invocation.has(flag))).then_some(effect)
}
