//! Applies definitions to a copy of the catalog, and collects the changes or the problems.

use std::collections::BTreeSet;

use kontiki_broker::events::filter::CompiledFilter;
use kontiki_broker::schemas::formats::convert::Patch;
use kontiki_broker::{Error, Session, access, exchanges, subscriptions};
use kontiki_state::Stamp;
use kontiki_state::catalog::kafka::KafkaCommand;
use kontiki_state::catalog::{AlterTopic, Catalog, Command, CreateTopic, Reply, Topic, schemas};
use kontiki_storage::WriteBatch;
use kontiki_storage::id::LogIndex;

use crate::definition::{Definition, Scope};
use crate::edit::{Edit, Refusal, Report, at, invalid};
use crate::kinds::schema::comparison::check_enforceable;
use crate::opened::Protection;
use crate::ownership::{self, Owner};
use crate::pruning::{self, Omitted};

/// Maximum number of definitions in a plan.
pub const DEFINITIONS_MAX: usize = 100_000;
/// Maximum number of problems that a plan reports.
const PROBLEMS_MAX: usize = 100;
/// Maximum length of a problem's message, which can quote the definition.
const MESSAGE_CHARS_MAX: usize = 4_096;

/// Returns the maximum total size of the definitions in a plan, for a process with this much
/// memory.
pub fn bytes_max(memory_bytes: usize) -> usize {
    (memory_bytes / 16).clamp(32 << 20, 64 << 20)
}

/// The changes that definitions need, and their consequences for other objects.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The changes, in the order in which they must be made.
    pub changes: Vec<Change>,
    /// The owner's objects that have no definition, and remain.
    pub left_behind: Vec<Note>,
    /// The existing objects on which somebody gets further rights.
    pub opened: Vec<Note>,
}

/// A consequence of a plan for an object that exists afterwards.
#[derive(Debug, Clone)]
pub struct Note {
    /// The object's title.
    pub object: String,
    /// The consequence.
    pub detail: String,
}

/// The creation, update or deletion of one object.
#[derive(Debug, Clone)]
pub struct Change {
    /// The index of the definition in the request; `None` for a deletion.
    pub index: Option<u32>,
    /// The object.
    pub definition: Definition,
    /// The description of the change.
    pub report: Report,
    owner: Option<Owner>,
}

impl Change {
    /// Returns the text to pass to [`apply`](crate::apply).
    pub fn to_json(&self) -> String {
        ownership::to_json(&self.definition, self.owner.as_ref())
    }
}

/// The reason why a definition cannot be applied.
#[derive(Debug, Clone)]
pub struct Problem {
    /// The index of the definition in the request; `None` for a deletion.
    pub index: Option<u32>,
    /// The key or setting that is probably wrong, or empty.
    pub key: String,
    /// The error message, which names the object.
    pub message: String,
}

/// A definition, and its index in the request if it has one.
type Entry = (Option<u32>, Definition);

struct Planner<'a> {
    session: &'a Session,
    catalog: &'a mut Catalog,
    owner: Option<Owner>,
    changes: Vec<Change>,
    problems: Vec<Problem>,
}

pub(crate) fn run(
    session: &Session,
    catalog: &mut Catalog,
    definitions: &[String],
    prune: Option<&Scope>,
) -> Result<Result<Plan, Vec<Problem>>, Error> {
    prune.map(Scope::check).transpose()?;
    let bytes: usize = definitions.iter().map(String::len).sum();
    // By default, clients may use a quarter of the node's memory.
    let bytes_max = bytes_max(session.memory().limit().saturating_mul(4));
    // One more text can name the owner.
    if definitions.len() > DEFINITIONS_MAX + 1 || bytes > bytes_max {
        let size = format_args!("{} definitions in {bytes} bytes", definitions.len());
        let expected = format!("at most {DEFINITIONS_MAX} in {bytes_max} bytes: split it");
        return Err(Error::invalid("the request", size, &expected));
    }
    let (changes, problems, protection) = (Vec::new(), Vec::new(), Protection::of(catalog));
    let mut planner = Planner { session, catalog, owner: None, changes, problems };
    let (wanted, titles) = planner.read(definitions);
    let Omitted { deleted, kept } =
        Omitted::new(planner.catalog, &titles, planner.owner.as_ref(), prune);
    let defined = wanted.iter().map(|(_, one)| one);
    if planner.owner.is_none()
        && let Some(reason) =
            pruning::missing_owner(defined, &kept, prune.is_some(), planner.catalog)
    {
        planner.refuse(None, "no owner", invalid(reason));
    }
    wanted.iter().for_each(|entry| planner.add(entry));
    if planner.problems.is_empty() {
        planner.prune(deleted.into_iter().map(|one| (None, one)).collect(), &wanted);
        let Planner { changes, owner, catalog, .. } = &mut planner;
        let refusals = pruning::describe_kept(changes, &kept, owner.as_ref(), prune, catalog);
        for (title, reason) in refusals {
            planner.refuse(None, &format!("cannot delete {title}"), invalid(reason));
        }
    }
    let Planner { catalog, owner, mut changes, mut problems, .. } = planner;
    if !problems.is_empty() {
        problems.sort_by_key(|problem| problem.index);
        return Ok(Err(problems));
    }
    for change in changes.iter_mut().filter(|change| change.index.is_some()) {
        let missing = change.definition.missing_target(catalog);
        change.report.warnings.extend(missing.map(|target| format!("{target} does not exist")));
    }
    pruning::explain_deletions(&mut changes, prune);
    let left_behind = owner.map(|it| pruning::left_behind(&kept, &it, prune.is_some(), catalog));
    let opened = protection.opened_by(&changes, catalog);
    Ok(Ok(Plan { changes, left_behind: left_behind.unwrap_or_default(), opened }))
}

impl Planner<'_> {
    /// Returns the definitions and their titles, and stores their owner.
    fn read(&mut self, texts: &[String]) -> (Vec<Entry>, BTreeSet<String>) {
        let (mut wanted, mut titles) = (Vec::new(), BTreeSet::new());
        for (index, text) in (0..).map(Some).zip(texts) {
            match ownership::from_json(text) {
                Ok((Some(one), None)) if titles.insert(one.title()) => wanted.push((index, one)),
                Ok((Some(one), None)) => {
                    let refusal = invalid("it is defined twice: remove one definition");
                    self.refuse(index, &one.title(), refusal);
                }
                Ok((None, Some(owner))) if self.owner.is_none() => self.owner = Some(owner),
                Ok(_) => self.refuse(index, "request", invalid("name the owner once, by itself")),
                Err(error) => self.refuse(index, "request", error.into()),
            }
        }
        if let Some(Err(refusal)) = self.owner.as_ref().map(Owner::check) {
            self.refuse(None, "owner", refusal);
            wanted.clear();
        }
        (in_creation_order(wanted), titles)
    }

    fn add(&mut self, (index, definition): &Entry) {
        let owner = self.owner.as_ref();
        let (edit, verb) = match index {
            Some(_) => (ownership::edit(definition, owner, self.catalog), ""),
            None => (ownership::deletion(definition, owner, self.catalog), "cannot delete "),
        };
        match edit.and_then(|mut edit| self.simulate(&mut edit).map(|()| edit)) {
            Ok(edit) if edit.is_empty() => {}
            Ok(Edit { report, .. }) => {
                let (definition, owner) = (definition.clone(), self.owner.clone());
                self.changes.push(Change { index: *index, definition, report, owner });
            }
            Err(refusal) => self.refuse(*index, &format!("{verb}{}", definition.title()), refusal),
        }
    }

    /// Adds the deletions, and checks that they leave the wanted objects intact.
    fn prune(&mut self, unwanted: Vec<Entry>, wanted: &[Entry]) {
        if unwanted.is_empty() {
            return;
        }
        let before: Vec<_> = wanted.iter().map(|(_, it)| it.missing_target(self.catalog)).collect();
        let mut unwanted = in_creation_order(unwanted);
        // Deny rules outlast the data and the permissions that the same plan deletes, in case it is
        // interrupted. A role must outlast its rules.
        unwanted.sort_by_key(|(_, one)| {
            !matches!(one, Definition::Role(_))
                && !matches!(one, Definition::Rule(rule) if rule.is_denial())
        });
        unwanted.iter().rev().for_each(|entry| self.add(entry));
        for ((index, definition), missing) in wanted.iter().zip(before) {
            let lost = definition.missing_target(self.catalog).filter(|_| missing.is_none());
            let needed = match (lost, definition.edit(self.catalog)) {
                (Some(target), _) => target,
                (None, Ok(edit)) if edit.is_empty() => continue,
                (None, Ok(_)) => "its virtual host, or its last binding or schema".to_owned(),
                (None, Err(refusal)) => format!("an object it needs ({})", refusal.error.detail),
            };
            let detail = format!("pruning would delete {needed}: define that too, or neither");
            self.refuse(*index, &definition.title(), invalid(detail));
        }
    }

    fn simulate(&mut self, edit: &mut Edit) -> Result<(), Refusal> {
        let stamp = Stamp { index: LogIndex(0), term: 0, time_ms: self.session.wall_ms() };
        for command in &mut edit.commands {
            if let Command::Schemas(command) = command {
                command.seen = self.catalog.version();
            }
            self.check(command)?;
            self.check_encryption(command)?;
            let reply = self.catalog.apply(stamp, command, &mut WriteBatch::new(), &mut Vec::new());
            if let Reply::TopicCreated { partitions, .. } | Reply::TopicAltered { partitions, .. } =
                reply.map_err(Error::from)?
                && let Some(at) =
                    partitions.first().and_then(|it| self.catalog.partition(it.partition))
                && let Some(subject) = self.catalog.topic(at.topic).and_then(Topic::schema_subject)
            {
                check_enforceable(self.catalog.schemas(), subject)?;
            }
        }
        Ok(())
    }

    /// Makes the checks that the catalog leaves to the proposer of a command.
    fn check(&self, command: &Command) -> Result<(), Refusal> {
        if let Command::Bind(bind) = command
            && let Some(source) = self.catalog.exchange(&bind.route.source)
        {
            exchanges::check_binding(bind, &source.kind)?;
        } else if let Command::CreateSubscription(create) = command {
            if !create.feed.as_ref().is_some_and(|feed| feed.is_exact) {
                subscriptions::check_new(&create.pattern, create.syntax, create.filter.as_ref())?;
            }
            if let Some(feed) = &create.feed {
                CompiledFilter::new(&feed.events)?;
            }
        } else if let Command::SetFeedFilter(change) = command {
            subscriptions::check_filter(change.filter.as_ref())?;
            CompiledFilter::new(&change.events)?;
        } else if let Command::SetFeedOwner(name, Some(owner)) = command {
            access::check_feed_owner(self.catalog, name, owner).map_err(at("owner"))?;
        } else if let Command::AddRule { rule } = command {
            access::check_rule(rule, self.catalog).map_err(at("name"))?;
        } else if let Command::Kafka(command) = command
            && let KafkaCommand::CreateAcls(acls) = &**command
        {
            acls.iter().try_for_each(|acl| self.session.check_acl(acl))?;
        } else if let Command::Schemas(command) = command
            && let schemas::Change::SetConverter(converter) = &command.change
        {
            Patch::parse(&converter.patch).map_err(|error| invalid(format!("patch: {error}")))?;
        }
        Ok(())
    }

    fn check_encryption(&self, command: &Command) -> Result<(), Error> {
        if let Command::CreateTopic(CreateTopic { queue: Some(queue), .. }) = command {
            self.session.check_encryption(None, &queue.labels)
        } else if let Command::AlterTopic(AlterTopic { topic, queue: Some(queue), .. }) = command {
            let stored = self.catalog.topic(*topic).and_then(|it| it.queue.as_ref());
            self.session.check_encryption(stored.map(|it| &it.labels), &queue.labels)
        } else if let Command::CreateExchange(create) = command {
            self.session.check_encryption(None, &create.labels)
        } else if let Command::AlterExchange(alter) = command {
            let stored = self.catalog.exchange(&alter.name);
            self.session.check_encryption(stored.as_ref().map(|it| &it.labels), &alter.labels)
        } else {
            Ok(())
        }
    }

    fn refuse(&mut self, index: Option<u32>, title: &str, Refusal { key, error }: Refusal) {
        if self.problems.len() < PROBLEMS_MAX {
            let message = format!("{title:.256}: {:.MESSAGE_CHARS_MAX$}", error.detail);
            self.problems.push(Problem { index, key, message });
        }
    }
}

/// Sorts by rank, and puts each schema after its references and its subject's earlier versions.
fn in_creation_order(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.sort_by_key(|(_, definition)| definition.rank());
    let version = |(_, definition): &Entry| {
        if let Definition::Schema(schema) = definition { Some(schema.key()) } else { None }
    };
    let Some(start) = entries.iter().position(|it| version(it).is_some()) else { return entries };
    let mut pending: Vec<Entry> = entries.extract_if(.., |it| version(it).is_some()).collect();
    let mut waiting: BTreeSet<_> = pending.iter().filter_map(version).collect();
    let later = entries.split_off(start);
    loop {
        let count = pending.len();
        entries.extend(pending.extract_if(.., |(_, definition)| {
            let Definition::Schema(schema) = definition else { return true };
            !schema.follows_any(&waiting) && waiting.remove(&schema.key())
        }));
        if pending.len() == count {
            // Any that remain form a cycle, which their validation reports.
            entries.extend(pending.into_iter().chain(later));
            return entries;
        }
    }
}
