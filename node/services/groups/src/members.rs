//! Members join, say that they are there, and leave.

use kontiki_coordinator::{Answer, Ask, Pattern, Refusal};
use kontiki_shards::{Code, Error, Kind, Routing};

use crate::Groups;
use crate::error::refused;
use crate::question::{Told, What};
use crate::topics::matcher;

impl Groups {
    /// Asks the coordinator of a group. It may take long: until all members have joined, for
    /// example.
    ///
    /// # Errors
    /// It refuses, or can't be asked.
    pub async fn ask(&self, group: &str, ask: Ask, routing: Routing) -> Result<Answer, Error> {
        match self.ask_leader(group, What::Ask(ask), routing).await? {
            Told::Answer(answer) => Ok(answer),
            Told::Committed(_) | Told::Done | Told::Listed(_) => Err(Self::misunderstood()),
        }
    }

    /// Refuses a pattern that matches topics which a client may not read.
    ///
    /// # Errors
    /// It does, or can't be understood.
    pub fn check_pattern(
        &self,
        pattern: &Pattern,
        may_read: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let matches = matcher(pattern).ok_or_else(|| refused("", Refusal::InvalidPattern))?;
        let all_readable = self.node.catalog.look(|catalog| {
            let mut topics = catalog.active_topics().filter(|topic| topic.queue.is_none());
            topics.all(|topic| !matches(&topic.name) || may_read(&topic.name))
        });
        if all_readable {
            return Ok(());
        }
        let detail = format!(
            "the pattern {:?} matches topics that you may not read: make it narrower, or name the \
             topics",
            pattern.text
        );
        Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, detail))
    }
}
