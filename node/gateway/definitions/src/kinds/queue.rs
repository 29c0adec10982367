//! Queues.

use kontiki_amqp::topology::{Arguments, declared_settings, file_declaration, with_policy};
use kontiki_broker::Error;
use kontiki_broker::queues::{self, CONSUMED_LABEL, Create, QueueSettings};
use kontiki_broker::topics::adoption;
use kontiki_broker::topics::queue_settings::{
    check_growth, is_topic_setting, keep_implied_backoff, set, show,
};
use kontiki_state::catalog::{
    self, AlterTopic, Catalog, Command, CreateTopic, host, validate_queue_name,
};
use kontiki_state::settings::Overrides;
use serde::{Deserialize, Serialize};

use super::parameter::has_policies;
use super::{DECLARATION, declared, find_topic, is_default, is_unmanaged, topic};
use crate::data_loss;
use crate::edit::{Edit, Object, Refusal, Report, at, invalid};
use crate::texts::{Map, Texts};

/// The labels in which gateways keep state. They are neither exported nor changed.
const STATE_LABELS: [&str; 3] = [CONSUMED_LABEL, "kurrent.deleted", "sqs.LastModifiedTimestamp"];

/// The setting with a queue's AMQP declaration.
const DECLARATION_SETTING: &str = "label.amqp.declared";
/// The declaration of an adopted queue, without the state of its policy.
const ADOPTED: &str = r#"{"adopted":{}}"#;

/// The limits to which `overflow` applies.
const LIMITS: [&str; 2] = ["bytes_max", "length_max"];

/// The prefixes of the keys of a RabbitMQ policy, each with those of the settings that it sets.
const POLICY_SETTINGS: [(&str, &[&str]); 10] = [
    ("consumer-disconnected-timeout", &["lease_ms"]),
    ("dead-letter-", &["dead_letter_", "label.kontiki.dead-letter-", "overflow"]),
    ("deduplicat", &["deduplication_header", "deduplication_window_ms"]),
    ("delayed-retry-", &["backoff_"]),
    ("delivery-limit", &["attempts_max"]),
    ("expires", &["expires_ms"]),
    ("max-length", &["bytes_max", "length_max"]),
    ("message-ttl", &["time_to_live_ms"]),
    ("overflow", &["overflow"]),
    ("priority-mode", &["priority_order"]),
];

/// The definition of a queue.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    settings: Texts,
    /// The arguments of an AMQP declaration, which an export shows as a label.
    #[serde(default, skip_serializing_if = "is_default")]
    arguments: Option<Arguments>,
}

/// Returns the settings that a file describes. For an adopted queue, they exclude its policy.
fn described(stored: &QueueSettings) -> QueueSettings {
    let Some(mut own) = adoption::own_settings(stored) else { return stored.clone() };
    own.labels.insert(DECLARATION.to_owned(), ADOPTED.to_owned());
    own
}

fn parse(settings: Map, defaults: &QueueSettings) -> Result<(QueueSettings, Overrides), Refusal> {
    let (others, own): (Map, Map) = settings.into_iter().partition(|it| is_topic_setting(&it.0));
    let mut queue = defaults.clone();
    for (name, value) in own {
        set(&mut queue, &name, Some(&value), defaults).map_err(at(&name))?;
    }
    Ok((queue, topic::parse(&others)?))
}

fn defaults(catalog: &Catalog) -> QueueSettings {
    let level = catalog.cluster().map(|cluster| cluster.feature_level);
    level.map(QueueSettings::defaults_at).unwrap_or_default()
}

/// Returns the settings that turn `start` into `wanted`.
fn changed(start: &QueueSettings, wanted: &QueueSettings) -> Map {
    let (current, mut changed) = (show(start), show(wanted));
    changed.retain(|name, value| current.get(name) != Some(value));
    changed
}

/// Keeps the settings that a RabbitMQ policy has changed since the definition was exported. The
/// AMQP gateway would otherwise restore them after every apply.
fn keep_policy(
    stored: &QueueSettings,
    wanted: &mut QueueSettings,
    defaults: &QueueSettings,
) -> Result<(), Error> {
    let [now, then] = [&stored.labels, &wanted.labels].map(|labels| declared(labels, "policy"));
    let (Some(now), Some(then)) = (now.as_object(), then.as_object()) else { return Ok(()) };
    let mut kept = Vec::new();
    for key in now.keys().chain(then.keys()).filter(|key| now.get(*key) != then.get(*key)) {
        let rows = POLICY_SETTINGS.iter().filter(|(prefix, _)| key.starts_with(prefix));
        kept.extend(rows.flat_map(|(_, names)| *names).chain(&[DECLARATION_SETTING]));
    }
    let current = show(stored);
    for name in show(wanted).keys().chain(current.keys()) {
        if kept.iter().any(|prefix: &&str| name.starts_with(prefix)) {
            set(wanted, name, current.get(name).map(String::as_str), defaults)?;
        }
    }
    Ok(())
}

impl Queue {
    fn new(name: &str, queue: &QueueSettings, others: &Overrides, catalog: &Catalog) -> Self {
        let mut settings = changed(&defaults(catalog), queue);
        for label in STATE_LABELS {
            settings.remove(&format!("label.{label}"));
        }
        settings.extend(topic::explicit(others).into_iter().filter(|it| is_topic_setting(&it.0)));
        Self { name: name.to_owned(), settings: Texts::with_units(settings), arguments: None }
    }

    fn of(row: &catalog::Topic, catalog: &Catalog) -> Option<Self> {
        Some(Self::new(&row.name, &described(row.queue.as_ref()?), &row.overrides, catalog))
    }

    /// Returns the file's settings on top of those of the queue's AMQP declaration. A file that has
    /// the declaration's label is an export, and lists all settings.
    fn all_settings(&self, stored: Option<&QueueSettings>) -> Result<Map, Refusal> {
        let (own, arguments) = (&self.settings.0, self.arguments.as_ref());
        if own.contains_key(DECLARATION_SETTING) {
            let refusal = || invalid("arguments replace label.amqp.declared: remove one of them");
            return arguments.is_none().then(|| own.clone()).ok_or_else(refusal);
        }
        let label = stored.and_then(|it| it.labels.get(DECLARATION));
        let label = file_declaration(arguments, label)
            .map_err(|error| invalid(error.reason()).at("arguments"))?;
        let Some(label) = label else { return Ok(own.clone()) };
        let mut declared = declared_settings(&label, &host::split(&self.name).0);
        // A limit or dead-letter queue in the file means the same as for any other queue.
        let limits = own.keys().any(|name| LIMITS.contains(&name.as_str()))
            && !declared.stated.iter().any(|name| LIMITS.contains(&name.as_str()));
        let routes = own.contains_key("dead_letter");
        declared.values.retain(|name, _| {
            let is_replaced =
                limits && name == "overflow" || routes && name.starts_with("dead_letter_");
            !is_replaced || declared.stated.contains(name)
        });
        declared.values.extend(own.clone());
        Ok(declared.values)
    }

    /// Refuses settings that contradict the queue's declaration. As for an argument, a lower limit
    /// in its policy takes precedence.
    fn follow_declaration(
        &self,
        stored: Option<&QueueSettings>,
        wanted: &mut QueueSettings,
        defaults: &QueueSettings,
    ) -> Result<(), Refusal> {
        let Some(label) = wanted.labels.get(DECLARATION) else { return Ok(()) };
        let declared = declared_settings(label, &host::split(&self.name).0);
        let (given, _) = parse(declared.values, defaults)?;
        let (expected, new) = (show(&given), show(wanted));
        // An export reproduces a setting that an operator has overridden.
        let is_export = self.settings.0.contains_key(DECLARATION_SETTING);
        let old = stored.map(show).unwrap_or_else(|| new.clone());
        let differs = |name: &&String| {
            new.get(*name) != expected.get(*name)
                && !(is_export && new.get(*name) == old.get(*name))
        };
        if let Some(name) = declared.stated.iter().find(differs) {
            return Err(invalid(format!(
                "{name} is {:?}, but the queue's AMQP declaration gives {:?}: use that value, or \
                 state the new declaration in `arguments`",
                new[name], expected[name]
            )));
        }
        for (own, limit) in [
            (&mut wanted.bytes_max, given.bytes_max),
            (&mut wanted.length_max, given.length_max),
            (&mut wanted.time_to_live_ms, given.time_to_live_ms),
        ] {
            if !is_export && data_loss::is_lowered(*own, limit) {
                *own = limit;
            }
        }
        Ok(())
    }

    /// Returns the settings to store.
    fn wanted(
        &self,
        stored: Option<&QueueSettings>,
        catalog: &Catalog,
    ) -> Result<(QueueSettings, Overrides), Refusal> {
        let defaults = defaults(catalog);
        let given = self.all_settings(stored)?;
        let (mut queue, overrides) = parse(given.clone(), &defaults)?;
        if let Some(stored) = stored {
            keep_implied_backoff(&mut queue, &given, &described(stored));
            keep_policy(&described(stored), &mut queue, &defaults)?;
            let state = stored.labels.iter().filter(|it| STATE_LABELS.contains(&it.0.as_str()));
            queue.labels.extend(state.map(|(key, value)| (key.clone(), value.clone())));
        }
        // The broker gets only the settings that differ, and so may not see a given factor.
        if stored.is_none_or(|it| it.backoff != queue.backoff) {
            check_growth(&queue, &given)?;
        }
        self.follow_declaration(stored, &mut queue, &defaults)?;
        if declared(&queue.labels, "adopted").is_object() {
            queue.labels.remove(DECLARATION);
            let policy = stored.map(|it| declared(&it.labels, "policy")).unwrap_or_default();
            let policy = policy.as_object().cloned().unwrap_or_default();
            queue = with_policy(&queue, &policy, &host::split(&self.name).0)?;
        }
        Ok((queue, overrides))
    }

    fn describe_risks(
        &self,
        report: &mut Report,
        [old, new]: [&QueueSettings; 2],
        catalog: &Catalog,
    ) {
        report.data_loss.extend(data_loss::of_queue(old, new));
        let opts_in = !old.labels.contains_key(DECLARATION) && new.labels.contains_key(DECLARATION);
        if opts_in && has_policies(&host::split(&self.name).0, catalog) {
            report.data_loss.push("policies set the limits of the existing queue".to_owned());
        }
        if declared(&old.labels, "arguments") != declared(&new.labels, "arguments") {
            report.warnings.push("clients that declare other arguments are refused".to_owned());
        }
    }
}

impl Object for Queue {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let rows = catalog.active_topics().filter(|row| !is_unmanaged(row));
        rows.filter_map(|row| Self::of(row, catalog)).collect()
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        validate_queue_name(&self.name).map_err(Error::from).map_err(at("name"))?;
        let found = find_topic(catalog, &self.name, true)?;
        let stored = found.and_then(|row| row.queue.as_deref());
        let (queue, overrides) = self.wanted(stored, catalog)?;
        let old = found.and_then(|row| Self::of(row, catalog));
        let new = Self::new(&self.name, &described(&queue), &overrides, catalog);
        if old.as_ref() == Some(&new) {
            return Ok(Edit::default());
        }
        queues::check_settings(catalog, &self.name, &queue)?;
        let mut edit = Edit::between(old.as_ref(), &new, &["name"]);
        let (Self { name, settings: Texts(settings), .. }, validate_only) = (new, false);
        let Some((row, stored)) = found.zip(stored) else {
            let call =
                Create { queue: name.clone(), settings, validate_only, if_not_exists: false };
            let (queue, request) = (Some(queue), None);
            let create =
                CreateTopic { name, partitions: 1, overrides, request, validate_only, queue };
            edit.step(Command::CreateTopic(create), async move |it| it.create_queue(call).await);
            return Ok(edit);
        };
        self.describe_risks(&mut edit.report, [stored, &queue], catalog);
        edit.report.data_loss.extend(data_loss::of_topic(&row.overrides, &overrides));
        let (mut values, all) = (changed(stored, &queue), show(&queue));
        values.extend(topic::explicit(&overrides));
        let alter = topic::alteration(row.topic, &row.overrides, overrides);
        let removed = show(stored).into_keys().filter(|name| !all.contains_key(name));
        let reset = removed.chain(alter.reset.iter().map(ToString::to_string)).collect();
        let command = Command::AlterTopic(AlterTopic { queue: Some(queue), ..alter });
        edit.step(command, async move |it| it.alter_queue(&name, values, reset, false).await);
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        Ok(topic::deletion(find_topic(catalog, &self.name, true)?, "messages"))
    }

    fn needs(&self) -> Vec<String> {
        let routes = [("queue", "dead_letter"), ("exchange", "dead_letter_exchange")];
        let title = |(kind, name)| Some(format!("{kind} {}", self.settings.0.get(name)?));
        routes.into_iter().filter_map(title).collect()
    }

    fn missing_target(&self, catalog: &Catalog) -> Option<String> {
        let queue = catalog.topic_named(&self.name)?.queue.as_ref()?;
        if let Some(name) = &queue.dead_letter {
            let is_missing = catalog.topic_named(name).is_none();
            return is_missing.then(|| format!("the dead-letter queue {name:?}"));
        }
        let name = queue.dead_letter_exchange.as_ref()?;
        let is_missing = !host::local(name).is_empty() && catalog.exchange(name).is_none();
        is_missing.then(|| format!("the dead-letter exchange {name:?}"))
    }
}
