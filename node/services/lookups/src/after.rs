//! Waits until a projector's checkpoint has reached a position. A unit of work makes its records
//! visible before its offsets, so a later read sees the projector's writes.

use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::Routing;
use tokio::time::{Instant, sleep_until};

use crate::Lookups;
use crate::request::After;

const TIMEOUT_MS_DEFAULT: u32 = 5_000;
const TIMEOUT_MS_MAX: u32 = 60_000;
/// Between these bounds, the pause between two checks is a quarter of the time waited so far.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Lookups {
    pub(crate) async fn wait_for_projector(&self, after: Option<&After>) -> Result<(), Error> {
        let Some(after) = after else { return Ok(()) };
        let timeout_ms = match after.timeout_ms {
            0 => TIMEOUT_MS_DEFAULT,
            valid @ 1..=TIMEOUT_MS_MAX => valid,
            invalid => {
                let expected = format!("at most {TIMEOUT_MS_MAX}");
                return Err(Error::invalid("after.timeout_ms", invalid, &expected));
            }
        };
        if after.position == 0 {
            return Ok(());
        }
        self.node.catalog.locate(after.topic(), 0).map_err(|error| error.about("after.store"))?;
        let started = Instant::now();
        let until = started + Duration::from_millis(timeout_ms.into());
        let mut permit = None;
        loop {
            let reached = Box::pin(self.checkpoint(after)).await?;
            if reached >= Some(after.position) {
                return Ok(());
            }
            let now = Instant::now();
            if now >= until {
                return Err(behind_error(after, reached, timeout_ms));
            }
            if permit.is_none() {
                permit = Some(self.node.reads.wait_permit()?);
            }
            sleep_until(until.min(now + ((now - started) / 4).clamp(PAUSE_MIN, PAUSE_MAX))).await;
        }
    }

    /// Returns the last processed position, which equals the next offset to read.
    async fn checkpoint(&self, after: &After) -> Result<Option<u64>, Error> {
        let wanted = Some(vec![(after.topic().to_owned(), 0)]);
        let mut found = self.groups.committed(&after.group, wanted, Routing::Forward).await?;
        Ok(found.pop().and_then(|position| position.committed).map(|committed| committed.offset))
    }
}

fn behind_error(after: &After, reached: Option<u64>, timeout_ms: u32) -> Error {
    let (group, store, position) = (&after.group, after.topic(), after.position);
    let reached =
        reached.map_or_else(|| "has no checkpoint".to_owned(), |at| format!("is at position {at}"));
    let detail = format!(
        "projector {group:?} did not reach position {position} of {store:?} within {timeout_ms} \
         ms, and {reached}: check that it is running, or retry"
    );
    Error::new(Kind::Unavailable, Code::PROJECTOR_BEHIND, detail)
}
