//! Access rules, including Kafka's ACLs.

use kontiki_broker::access::{
    self, Acl, AclOperation, Kind, ResourceNames, Right, Rights, RuleRow, RuleSubject,
};
use kontiki_state::catalog::kafka::KafkaCommand;
use kontiki_state::catalog::{Catalog, Command};
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::edit::{Edit, Object, Refusal, invalid};

/// The definition of a rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    who: String,
    #[serde(default, skip_serializing_if = "is_default")]
    allow: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    deny: Vec<String>,
    kind: String,
    name: String,
    /// Whether a final `*` is part of the name.
    #[serde(default, skip_serializing_if = "is_default")]
    literal: bool,
    /// Whether the only permission is the operation of a Kafka ACL.
    #[serde(default, skip_serializing_if = "is_default")]
    acl: bool,
}

fn subject(who: &str) -> RuleSubject {
    match who.split_once(':') {
        None if who == "everybody" => RuleSubject::AllUsers,
        Some((kind, name)) if kind.eq_ignore_ascii_case("role") => RuleSubject::Role(name.into()),
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => RuleSubject::User(name.into()),
        Some(_) | None => RuleSubject::User(who.to_owned()),
    }
}

/// Returns the item of `all` with the name `text`. `others` lists further values for the error.
fn choose<T: Copy + ToString>(
    key: &str,
    text: &str,
    all: &[T],
    others: &str,
) -> Result<T, Refusal> {
    all.iter().copied().find(|one| one.to_string().eq_ignore_ascii_case(text)).ok_or_else(|| {
        let names: Vec<String> = all.iter().map(T::to_string).collect();
        invalid(format!("{key} has {text:?}, expected one of {}{others}", names.join(", ")))
    })
}

impl Rule {
    pub(crate) fn of(row: &RuleRow) -> Self {
        let rule = &row.rule;
        let who = match &rule.subject {
            RuleSubject::User(name) if subject(name) == rule.subject => name.clone(),
            RuleSubject::User(name) => format!("user:{name}"),
            RuleSubject::Role(name) => format!("role:{name}"),
            RuleSubject::AllUsers => "everybody".to_owned(),
        };
        let granted = Right::ALL.iter().filter(|right| rule.rights.has(**right));
        let rights = match row.acl {
            Some(operation) => vec![operation.to_string()],
            None if rule.rights == Rights::ALL => vec!["all".to_owned()],
            None => granted.map(Right::to_string).collect(),
        };
        let (allow, deny) = if rule.allow { (rights, Vec::new()) } else { (Vec::new(), rights) };
        let (name, literal) = match &rule.names {
            ResourceNames::Exact(name) => (name.clone(), name.ends_with('*')),
            ResourceNames::Prefix(prefix) => (format!("{prefix}*"), false),
        };
        let kind = rule.kind.map_or("any", Kind::name).to_owned();
        Self { who, allow, deny, kind, name, literal, acl: row.acl.is_some() }
    }

    pub(crate) fn is_denial(&self) -> bool {
        !self.deny.is_empty()
    }

    /// Returns the stored form, without a number.
    fn parse(&self) -> Result<RuleRow, Refusal> {
        let allow = self.deny.is_empty();
        if allow == self.allow.is_empty() {
            return Err(invalid("it needs permissions in exactly one of allow and deny"));
        }
        let (key, words) = if allow { ("allow", &self.allow) } else { ("deny", &self.deny) };
        let kind = (self.kind != "any").then(|| choose("kind", &self.kind, Kind::ALL, ", any"));
        let (kind, mut rights, mut acl) = (kind.transpose()?, Rights::default(), None);
        if self.acl && (words.len() > 1 || kind.is_none()) {
            return Err(invalid("acl needs one operation and one kind: write a rule for each"));
        }
        for word in words {
            if self.acl {
                acl = Some(choose(key, word, AclOperation::ALL, "")?);
            } else if word.eq_ignore_ascii_case("all") {
                rights = Rights::ALL;
            } else {
                rights = rights.with(choose(key, word, Right::ALL, ", all")?);
            }
        }
        let names = match self.name.strip_suffix('*').filter(|_| !self.literal) {
            Some(prefix) => ResourceNames::Prefix(prefix.to_owned()),
            None => ResourceNames::Exact(self.name.clone()),
        };
        let rule = access::Rule { subject: subject(&self.who), allow, rights, kind, names };
        Ok(RuleRow { number: 0, rule, created_ms: 0, acl })
    }
}

fn number_of(wanted: &RuleRow, catalog: &Catalog) -> Option<u64> {
    let mut rows = catalog.access().rules();
    rows.find(|row| row.acl == wanted.acl && row.rule == wanted.rule).map(|row| row.number)
}

/// Whether Kafka's clients see the ACL, possibly as part of another rule. Creating it then has no
/// effect.
fn has_acl(acl: &Acl, catalog: &Catalog) -> bool {
    catalog.access().rules().any(|row| row.rule.names == acl.names && row.acls().contains(acl))
}

impl Object for Rule {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let mut all: Vec<Self> = catalog.access().rules().map(|row| Self::of(row)).collect();
        all.sort_by_cached_key(|rule| (rule.who.clone(), rule.identity()));
        all
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn identity(&self) -> String {
        let Self { who, allow, deny, kind, name, literal, acl } =
            self.parse().map_or_else(|_| self.clone(), |row| Self::of(&row));
        let (decision, rights) = if deny.is_empty() { ("allow", allow) } else { ("deny", deny) };
        let literal = if literal { " (literal)" } else { "" };
        let acl = if acl { " (ACL)" } else { "" };
        format!("{decision} {who} {} {kind} {name:?}{literal}{acl}", rights.join(","))
    }

    fn is_replaceable(&self) -> bool {
        true
    }

    fn likenesses(&self) -> Vec<String> {
        let Self { who, kind, name, .. } =
            self.parse().map_or_else(|_| self.clone(), |row| Self::of(&row));
        vec![format!("rule for {who}"), format!("rule on {kind} {name}")]
    }

    /// A deny rule is in effect whenever the allow rules are. An ACL precedes the rules that could
    /// include it.
    fn rank(&self) -> u32 {
        2 * u32::from(self.deny.is_empty()) + u32::from(!self.acl)
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, row) = (Edit::default(), self.parse()?);
        edit.report.is_new = true;
        edit.report.warnings.extend(access::rule_warning(&row.rule));
        if self.acl {
            let acls = row.acls();
            if !acls.iter().all(|acl| has_acl(acl, catalog)) {
                let command = Command::Kafka(Box::new(KafkaCommand::CreateAcls(acls.clone())));
                edit.step(command, async move |session| {
                    session.create_acls(&acls).await?.into_iter().collect::<Result<(), _>>()
                });
            }
        } else if number_of(&row, catalog).is_none() {
            let command = Command::AddRule { rule: row.rule.clone() };
            edit.step(command, async move |session| session.add_rule(row.rule).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let mut edit = Edit::default();
        if let Some(number) = number_of(&self.parse()?, catalog) {
            if self.is_denial() {
                edit.report.data_loss.push("other rules may then allow what it denies".to_owned());
            }
            edit.step(Command::DeleteRule { number }, async move |it| it.delete_rule(number).await);
        }
        Ok(edit)
    }
}
