//! Exchanges, including SNS topics.

use kontiki_state::catalog::{self, AlterExchange, Catalog, Command, CreateExchange, ExchangeKind};
use serde::{Deserialize, Serialize};

use super::{DECLARATION, declared, is_default, keep_declaration};
use crate::edit::{Edit, Object, Refusal, invalid};
use crate::texts::Texts;

/// The definition of an exchange.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    name: String,
    kind: Kind,
    #[serde(default, skip_serializing_if = "is_default")]
    hash_header: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    alternate: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    internal: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    auto_delete: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    delayed: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    labels: Texts,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Direct,
    Topic,
    Fanout,
    Headers,
    ConsistentHash,
    Random,
    ModulusHash,
}

/// Whether the AMQP gateway sets the alternate exchange from policies. It is then neither exported
/// nor changed, so that a file cannot revert a later change of a policy.
fn follows_policies(name: &str, labels: &catalog::Labels) -> bool {
    (labels.contains_key(DECLARATION) || catalog::Exchange::built_in(name).is_some())
        && !declared(labels, "arguments")["alternate-exchange"].is_string()
}

impl Exchange {
    fn of(row: &catalog::Exchange) -> Self {
        let catalog::Exchange { name, kind, alternate, labels, .. } = row.clone();
        let (kind, hash_header) = match kind {
            ExchangeKind::Direct => (Kind::Direct, None),
            ExchangeKind::Topic => (Kind::Topic, None),
            ExchangeKind::Fanout => (Kind::Fanout, None),
            ExchangeKind::Headers => (Kind::Headers, None),
            ExchangeKind::ConsistentHash { header } => (Kind::ConsistentHash, header),
            ExchangeKind::Random => (Kind::Random, None),
            ExchangeKind::ModulusHash => (Kind::ModulusHash, None),
        };
        let (internal, auto_delete, delayed) = (row.internal, row.auto_delete, row.delayed);
        let alternate = alternate.filter(|_| !follows_policies(&name, &labels));
        let labels = Texts(labels);
        Self { name, kind, hash_header, alternate, internal, auto_delete, delayed, labels }
    }

    fn built_in(&self) -> Option<Self> {
        catalog::Exchange::built_in(&self.name).as_ref().map(Self::of)
    }

    fn request(self) -> CreateExchange {
        let kind = match self.kind {
            Kind::Direct => ExchangeKind::Direct,
            Kind::Topic => ExchangeKind::Topic,
            Kind::Fanout => ExchangeKind::Fanout,
            Kind::Headers => ExchangeKind::Headers,
            Kind::ConsistentHash => ExchangeKind::ConsistentHash { header: self.hash_header },
            Kind::Random => ExchangeKind::Random,
            Kind::ModulusHash => ExchangeKind::ModulusHash,
        };
        let Self { name, alternate, internal, auto_delete, delayed, labels, .. } = self;
        CreateExchange { name, kind, alternate, internal, auto_delete, delayed, labels: labels.0 }
    }
}

impl Object for Exchange {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let all = catalog.routes().exchanges().map(|row| Self::of(row));
        all.filter(|one| one.built_in().as_ref() != Some(one)).collect()
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        if self.hash_header.is_some() && self.kind != Kind::ConsistentHash {
            return Err(invalid("hash_header needs the kind consistent-hash"));
        }
        let (mut new, found) = (self.clone(), catalog.exchange(&self.name));
        if let Some(row) = &found {
            keep_declaration(&row.labels, &mut new.labels.0);
        }
        let keeps_alternate = follows_policies(&new.name, &new.labels.0);
        if keeps_alternate && new.alternate.is_some() {
            return Err(invalid("alternate of this AMQP exchange is set by policies: define one"));
        }
        let Some(old) = found.as_deref().map(Self::of) else {
            let (mut edit, create) = (Edit::between(None, self, &["name"]), new.request());
            let command = Command::CreateExchange(create.clone());
            edit.step(command, async move |session| session.create_exchange(create).await);
            return Ok(edit);
        };
        let fixed = Edit::between(Some(&old), &new, &["alternate", "labels"]).report.differences;
        if let Some(line) = fixed.first() {
            return Err(invalid(format!("{line} is not possible: define a new exchange")));
        }
        let mut edit = Edit::between(Some(&old), &new, &[]);
        if old.alternate.is_some() && new.alternate != old.alternate {
            edit.report.data_loss.push("messages that match no binding may be dropped".to_owned());
        }
        if old != new {
            let Self { name, alternate, labels: Texts(labels), .. } = new;
            let kept = found.filter(|_| keeps_alternate).and_then(|row| row.alternate.clone());
            let alter = AlterExchange { name, alternate: alternate.or(kept), labels };
            let command = Command::AlterExchange(alter.clone());
            edit.step(command, async move |session| session.alter_exchange(alter).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, name) = (Edit::default(), self.name.clone());
        if catalog.exchange(&name).is_none() {
            return Ok(edit);
        }
        if let Some(original) = self.built_in() {
            return original.edit(catalog);
        }
        edit.report.data_loss.push("messages that are routed to it are dropped".to_owned());
        let count = catalog.routes().count_from(&name);
        if count > 0 {
            edit.report.warnings.push(format!("its remaining bindings ({count}) are deleted"));
        }
        let command = Command::DeleteExchange { name: name.clone(), if_unused: false };
        edit.step(command, async move |session| session.delete_exchange(&name, false).await);
        Ok(edit)
    }

    fn needs(&self) -> Vec<String> {
        self.alternate.iter().map(|name| format!("exchange {name}")).collect()
    }

    fn missing_target(&self, catalog: &Catalog) -> Option<String> {
        let row = catalog.exchange(&self.name)?;
        let name = row.alternate.as_ref().filter(|name| catalog.exchange(name).is_none())?;
        Some(format!("the alternate exchange {name:?}"))
    }
}
