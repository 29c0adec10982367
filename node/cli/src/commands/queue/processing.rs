//! The processing figures in `kontiki queue describe`.

use kontiki_client::Client;
use kontiki_client::v1::{DescribeProcessingResponse as Figures, ErrorKind};
use serde_json::{Value, json};

use crate::commands::{CommandError, output};

/// Returns a queue's figures; `None` if the node is too old to report them.
pub(super) async fn fetch(client: &Client, queue: &str) -> Result<Option<Figures>, CommandError> {
    match client.describe_processing(queue).await {
        Ok(figures) => Ok(Some(figures)),
        // The client reports an unknown call as invalid. The queue's name is known to be valid.
        Err(error) if error.kind == ErrorKind::Invalid => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn json(figures: &Figures) -> Value {
    json!({
        "sent": figures.sent,
        "processed": figures.processed,
        "failed": figures.failed,
        "success_rate": figures.success_rate,
        "average_processing_ms": figures.average_processing_ms,
    })
}

pub(super) fn print(figures: &Figures) -> Result<(), CommandError> {
    let rows = [
        ("sent", figures.sent.to_string()),
        ("processed", figures.processed.to_string()),
        ("failed", figures.failed.to_string()),
        ("success_rate", format!("{:.1}%", figures.success_rate * 100.0)),
        ("average_processing_ms", format!("{:.1}", figures.average_processing_ms)),
    ];
    output::line("")?;
    output::table(&["PROCESSING", "VALUE"], &rows.map(|(name, value)| vec![name.to_owned(), value]))
}
