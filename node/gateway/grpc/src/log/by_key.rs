//! `records_by_key`: splits records into one batch for each partition of their keys.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use kontiki_broker::Error;
use kontiki_proto::v1;
use kontiki_proto::v1::partition_records::Data;
use kontiki_records::partition_for_key;

use crate::{Service, fields};

pub(crate) fn is_requested(entry: &v1::PartitionRecords) -> bool {
    matches!(entry.data, Some(Data::RecordsByKey(_)))
}

/// Returns a result that only names the entry's topic and partition.
pub(super) fn empty_result(entry: &v1::PartitionRecords) -> v1::ProduceResult {
    let (topic, partition) = (entry.topic.clone(), entry.partition);
    v1::ProduceResult { topic, partition, ..Default::default() }
}

/// Checks the number of batches after a split. The error advises fewer records, because the client
/// has not chosen their partitions.
pub(crate) fn check_batches(count: usize, max: usize) -> Result<(), Error> {
    if count <= max {
        return Ok(());
    }
    let expected =
        format!("at most {max}, one for each partition: send at most 1,024 records at a time");
    Err(Error::invalid("the number of batches with records_by_key", count, &expected))
}

/// Returns the batches of an entry in the order of their partitions, each with its empty result.
/// `field` is the entry's path in the request.
pub(crate) fn split(
    service: &Service,
    field: Arguments<'_>,
    entry: v1::PartitionRecords,
) -> Result<Vec<(v1::ProduceResult, v1::PartitionRecords)>, Error> {
    let Some(Data::RecordsByKey(set)) = entry.data else {
        return Ok(vec![(empty_result(&entry), entry)]);
    };
    let v1::RecordSet { records, compression, producer } = set;
    fields::non_empty(format_args!("{field}.topic"), &entry.topic)?;
    if records.is_empty() || producer.is_some() || entry.partition != 0 {
        let expected = "at least one record, and neither a partition nor a producer";
        return Err(Error::invalid(&format!("{field}.records_by_key"), "invalid", expected));
    }
    let count = service.session.writable_partitions(&entry.topic)?;
    // As in Kafka, records without a key stay together, in a partition that changes over time.
    let default_key = service.session.time_ms().to_be_bytes();
    let mut partitions = BTreeMap::<u32, (Vec<u32>, Vec<v1::Record>)>::new();
    for (index, record) in (0..).zip(records) {
        let partition = partition_for_key(record.key.as_deref().unwrap_or(&default_key), count);
        let (indexes, records) = partitions.entry(partition.unwrap_or(0)).or_default();
        indexes.push(index);
        records.push(record);
    }
    let batches = partitions.into_iter().map(|(partition, (record_indexes, records))| {
        let data = Some(Data::Records(v1::RecordSet { records, compression, producer: None }));
        let batch = v1::PartitionRecords { topic: entry.topic.clone(), partition, data };
        (v1::ProduceResult { record_indexes, ..empty_result(&batch) }, batch)
    });
    Ok(batches.collect())
}
