//! The names of the workload's queues, and the creation of its queues and permanent subjects.

use kontiki_checks::history::schemas::{IMPORT_SUBJECT, QUEUE_SUBJECT, Schema};
use kontiki_client::{Client, Error, v1};

use crate::clients::schemas::wire;

pub(crate) const QUEUE: &str = "schemas-jobs";
pub(crate) const DEAD_LETTERS: &str = "schemas-dead";

/// The longest retention of histories: 30 days.
const TRACK: (&str, &str) = ("track_ms", "2592000000");

/// Creates everything that the workload uses. It can be repeated.
pub async fn set_up(client: &Client) -> Result<(), Error> {
    let admin = client.admin();
    for (subject, mode) in [(QUEUE_SUBJECT, "READWRITE"), (IMPORT_SUBJECT, "IMPORT")] {
        let request = v1::AlterSchemaConfigRequest {
            subject: subject.to_owned(),
            compatibility: Some("NONE".to_owned()),
            mode: Some(mode.to_owned()),
            ..Default::default()
        };
        Box::pin(admin.alter_schema_config(request)).await?;
    }
    // A queue can require only a subject that has a version.
    let first = wire::registration(QUEUE_SUBJECT, Schema { title: 0, fields: 1 }, 0);
    Box::pin(admin.register_schema(first)).await?;

    let jobs = [
        TRACK,
        ("schema_subject", QUEUE_SUBJECT),
        ("dead_letter", DEAD_LETTERS),
        ("attempts_max", "3"),
    ];
    for (queue, settings) in [(DEAD_LETTERS, &[TRACK][..]), (QUEUE, &jobs[..])] {
        let request = v1::CreateQueueRequest {
            queue: queue.to_owned(),
            settings: settings.iter().map(|&(k, v)| (k.to_owned(), v.to_owned())).collect(),
            if_not_exists: true,
            ..v1::CreateQueueRequest::default()
        };
        Box::pin(admin.create_queue(request)).await?;
    }
    Ok(())
}
