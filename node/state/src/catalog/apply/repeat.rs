//! Recognizes declarations that change nothing. Applications repeat them at each start, and some
//! for each message.

use super::{access, alter_topic, bind, exchange, kafka, restore, subscription};
use crate::catalog::kafka::KafkaCommand;
use crate::catalog::{AlterExchange, Catalog, Command, Reply, validate_new};
use crate::rejection::Rejection;

impl Catalog {
    /// Returns the outcome of [`apply`](Self::apply) for a declaration of something that exists.
    /// `None` means that the command may change the catalog, or may be invalid.
    #[allow(clippy::wildcard_enum_match_arm, reason = "`None` is correct for every command")]
    pub fn outcome_of_repeat(&self, command: &Command) -> Option<Result<Reply, Rejection>> {
        restore::check(self, command).ok()?;
        let same_routes = Ok(Reply::RoutingUpdated { changed: false, unbound: 0 });
        match command {
            Command::Bind(new) => {
                let existing = self.routes.binding_of(&bind::check(self, new).ok()?)?;
                let keeps_labels = new.labels.is_empty() || new.labels == existing.labels;
                (keeps_labels && new.filter == existing.filter).then_some(same_routes)
            }
            Command::CreateExchange(create) => {
                exchange::exists(self, create).ok()?.then_some(same_routes)
            }
            Command::AlterExchange(alter) => {
                exchange::altered(self, alter).ok()?.is_none().then_some(same_routes)
            }
            Command::LabelExchange { name, set, remove, .. } => {
                let alter = AlterExchange::relabel(&*self.exchange(name)?, set, remove);
                self.outcome_of_repeat(&Command::AlterExchange(alter))
            }
            Command::CreateTopic(create) | Command::CreateTopicOn { create, .. } => {
                let existing = self.topic_named(&create.name)?;
                let (name, topic) = (create.name.clone(), existing.topic);
                validate_new(&name, create.queue.as_ref(), self.cluster()?.feature_level).ok()?;
                let is_retry = create.request.is_some() && create.request == existing.request;
                (!is_retry).then_some(Err(Rejection::TopicExists { name, topic }))
            }
            Command::AlterTopic(alter) => {
                let (reply, changed) = alter_topic::plan(self, alter).ok()?;
                changed.is_none().then_some(Ok(reply))
            }
            Command::CreateSubscription(create) => {
                let existing = self.subscription_named(&create.name)?;
                let is_retry = create.request.is_some() && create.request == existing.request;
                (!is_retry && !subscription::is_reset(create, existing))
                    .then(|| Err(Rejection::SubscriptionExists(create.name.clone())))
            }
            Command::SetFeedLabel { name, label } => {
                let feed = self.subscription_named(name)?.feed.as_ref()?;
                (feed.label == *label).then_some(Ok(Reply::Done))
            }
            Command::SetParameter(new) => {
                (self.parameters.get(&new.key)?.value == new.value).then_some(Ok(Reply::Done))
            }
            Command::CreateRole { name } => {
                let exists = self.access().roles.contains_key(name.as_str());
                exists.then(|| Err(access::already_exists("role", name)))
            }
            Command::AddRule { rule } => {
                let existing = self.access().rules().find(|row| row.rule == *rule)?;
                // The rule of a Kafka ACL has not passed this command's validation.
                let reply = Reply::RuleAdded { number: existing.number, existed: true };
                existing.acl.is_none().then_some(Ok(reply))
            }
            Command::Kafka(command) => {
                let KafkaCommand::CreateAcls(acls) = &**command else { return None };
                let exist = !acls.is_empty() && kafka::missing_acls(self, acls).is_empty();
                exist.then_some(Ok(Reply::Done))
            }
            _ => None,
        }
    }
}
