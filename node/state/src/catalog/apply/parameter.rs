//! Sets and clears RabbitMQ-style parameters, such as virtual hosts and policies. Deleting a
//! virtual host also deletes its contents.

use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::TopicId;

use super::{delete_topic, exchange};
use crate::catalog::parameter::{OWNED_MAX, PARAMETER_BYTES_MAX, PARAMETERS_MAX};
use crate::catalog::{
    Catalog, Component, FeatureLevel, Parameter, ParameterKey, Reply, Topic, check_text, host,
};
use crate::rejection::{AccessRejection, Rejection};
use crate::stamp::Stamp;

pub(super) fn set(
    catalog: &mut Catalog,
    parameter: &Parameter,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let Parameter { key, value } = parameter;
    check_text("virtual host name", &key.host)?;
    check_text("parameter name", &key.name)?;
    if key.host.is_empty() {
        return Err(Rejection::invalid("virtual host name", "empty", "1 to 255 bytes"));
    }
    if value.len() > PARAMETER_BYTES_MAX {
        let expected = format!("at most {PARAMETER_BYTES_MAX} bytes");
        return Err(Rejection::invalid("definition length", value.len(), &expected));
    }
    if key.component != Component::Host && !catalog.parameters.has_host(&key.host) {
        let resource = "virtual host".to_owned();
        return Err(AccessRejection::Unknown { resource, name: key.host.clone() }.into());
    }
    let existing = catalog.parameters.get(key);
    if existing.is_none() {
        check_room(catalog, key.component)?;
    }
    if existing.is_none_or(|existing| existing.value != *value) {
        catalog.put_parameter(parameter.clone(), batch);
    }
    Ok(Reply::Done)
}

/// Owners have a limit of their own, so that they cannot use up the room for policies.
fn check_room(catalog: &Catalog, component: Component) -> Result<(), Rejection> {
    let all = &catalog.parameters.0;
    let first = |component| ParameterKey::new(component, "", "");
    let later = all.range(first(Component::TopicPermission)..);
    let others = || all.range(..first(Component::Owner)).count() + later.clone().count();
    let (resource, max) = match component == Component::Owner {
        true => ("objects with an owner", OWNED_MAX),
        false => ("virtual hosts, permissions, policies and streams", PARAMETERS_MAX),
    };
    let count = || if component == Component::Owner { all.len() - others() } else { others() };
    if all.len() >= max as usize && count() >= max as usize {
        return Err(AccessRejection::Limit { resource: resource.to_owned(), max }.into());
    }
    Ok(())
}

pub(super) fn clear(
    catalog: &mut Catalog,
    stamp: Stamp,
    key: &ParameterKey,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    if key.component == Component::Host {
        if key.host == host::DEFAULT {
            let expected =
                "another virtual host: / holds the queues and topics of all other protocols";
            return Err(Rejection::invalid("virtual host to delete", &key.host, expected));
        }
        if catalog.parameters.get(key).is_some() {
            delete_contents(catalog, stamp, &key.host, batch);
        }
    }
    catalog.remove_parameter(key, batch);
    Ok(Reply::Done)
}

fn delete_contents(catalog: &mut Catalog, stamp: Stamp, name: &str, batch: &mut WriteBatch) {
    let prefix = host::prefix(name);
    let topics = catalog.active_topics_after(&prefix);
    let topics = topics.take_while(|topic| topic.name.starts_with(&prefix));
    for topic in topics.map(|topic| topic.topic).collect::<Vec<TopicId>>() {
        delete_topic::delete(catalog, stamp, topic, batch).expect("the topic was just found");
    }
    if catalog.cluster().is_some_and(|cluster| cluster.feature_level >= FeatureLevel::DRAINING) {
        clear_dead_letter_targets(catalog, &prefix, batch);
    }
    let exchanges = catalog.routes.exchanges_from(&prefix, true).map(|one| one.name.clone());
    for name in exchanges.take_while(|name| name.starts_with(&prefix)).collect::<Vec<_>>() {
        exchange::remove(catalog, &name, batch);
    }
    clear_where(catalog, |key| key.host == name, batch);
}

/// Clears the dead-letter targets of the queues in a deleted virtual host. Otherwise they could
/// send dead letters into a new virtual host with the same name.
fn clear_dead_letter_targets(catalog: &mut Catalog, prefix: &str, batch: &mut WriteBatch) {
    let cleared = |topic: &Topic| {
        let mut queue = topic.queue.as_deref()?.clone();
        let taken = [&mut queue.dead_letter, &mut queue.dead_letter_exchange]
            .map(|target| target.take_if(|name| name.starts_with(prefix)).is_some());
        taken.contains(&true).then(|| Topic { queue: Some(Arc::new(queue)), ..topic.clone() })
    };
    let topics = catalog.topics().filter(|topic| topic.name.starts_with(prefix));
    for topic in topics.filter_map(cleared).collect::<Vec<_>>() {
        catalog.put_topic(topic, batch);
    }
}

pub(super) fn clear_where(
    catalog: &mut Catalog,
    matches: impl Fn(&ParameterKey) -> bool,
    batch: &mut WriteBatch,
) {
    let keys: Vec<_> = catalog.parameters.0.keys().filter(|key| matches(key)).cloned().collect();
    keys.iter().for_each(|key| catalog.remove_parameter(key, batch));
}
