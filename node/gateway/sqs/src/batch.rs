//! Shared code of the SQS and SNS batch actions: entries with IDs, and one outcome per entry.

use crate::fault::{Code, Fault};
use crate::names::is_identifier;
use crate::wire::{Input, Member, Writer};

const ENTRIES_MAX: usize = 10;
const ID_BYTES_MAX: usize = 80;

/// The field names of the lists in a batch action's request and response.
pub(crate) struct BatchMembers {
    pub entries: Member,
    pub successful: Member,
    pub failed: Member,
}

impl BatchMembers {
    /// Describes an SQS batch action, given its element names in the Query protocol.
    pub(crate) const fn of_sqs(request: &'static str, result: &'static str) -> Self {
        Self {
            entries: Member::new("Entries", request),
            successful: Member::new("Successful", result),
            failed: Member::new("Failed", "BatchResultErrorEntry"),
        }
    }

    /// Validates the batch and returns its entry IDs and entries.
    pub(crate) fn read<'a>(
        &self,
        input: Input<'a>,
    ) -> Result<(Vec<&'a str>, Vec<Input<'a>>), Fault> {
        let entries = input.list(self.entries)?;
        let count = entries.len();
        if count == 0 {
            let text = "There should be at least one entry in the request.";
            return Err(Code::EmptyBatchRequest.with(text));
        }
        if count > ENTRIES_MAX {
            return Err(Code::TooManyEntriesInBatchRequest.with(format!(
                "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {count}."
            )));
        }
        let mut ids = Vec::with_capacity(count);
        for entry in &entries {
            let id = entry.text("Id")?.unwrap_or_default();
            if !is_identifier(id, ID_BYTES_MAX) {
                return Err(Code::InvalidBatchEntryId.with(format!(
                    "A batch entry id can only contain alphanumeric characters, hyphens and \
                     underscores. It can be at most {ID_BYTES_MAX} letters long."
                )));
            }
            if ids.contains(&id) {
                return Err(Code::BatchEntryIdsNotDistinct.with(format!("Id {id} repeated.")));
            }
            ids.push(id);
        }
        Ok((ids, entries))
    }

    /// Writes the outcome of each entry. `fields` writes a successful entry's fields other than
    /// `Id`.
    pub(crate) fn write<T>(
        &self,
        out: &mut Writer,
        ids: &[&str],
        outcomes: &[Result<T, Fault>],
        mut fields: impl FnMut(&mut Writer, &T),
    ) {
        let all = || ids.iter().zip(outcomes);
        let successful = all().filter_map(|(id, outcome)| Some((id, outcome.as_ref().ok()?)));
        out.list(self.successful, successful, |out, (id, success)| {
            out.text("Id", id);
            fields(out, success);
        });
        if out.omits_empty_failures && outcomes.iter().all(Result::is_ok) {
            return;
        }
        let failed = all().filter_map(|(id, outcome)| Some((id, outcome.as_ref().err()?)));
        out.list(self.failed, failed, |out, (id, fault)| {
            out.text("Id", id);
            out.literal("SenderFault", fault.code.is_sender_fault());
            out.text("Code", fault.code.name(out.service()));
            out.text("Message", &fault.message);
        });
    }
}

/// Checks the total size of the messages in a batch.
pub(crate) fn check_bytes(bytes: usize, max: usize) -> Result<(), Fault> {
    if bytes <= max {
        return Ok(());
    }
    Err(Code::BatchRequestTooLong.with(format!(
        "Batch requests cannot be longer than {max} bytes. You have sent {bytes} bytes."
    )))
}

/// Checks the size of one message, including its attributes.
pub(crate) fn check_message_bytes(bytes: usize, max: usize) -> Result<(), Fault> {
    if bytes <= max {
        return Ok(());
    }
    Err(Fault::invalid(format!(
        "One or more parameters are invalid. Reason: Message must be shorter than {max} bytes."
    )))
}
