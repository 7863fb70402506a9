//! Tagged fields with which Ottla deletes records that cannot be committed. Other brokers and controllers ignore them.

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_request::PartitionData;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;

use crate::ids::LeaderEpoch;

/// Far above the tags that Apache Kafka assigns.
const TAG: i32 = 20_083;

/// In ListOffsets: the log is to end where DeleteRecords can reach, and not where consumers can.
pub fn mark_for_deletion(query: &mut ListOffsetsPartition) {
    query.unknown_tagged_fields.insert(TAG, Bytes::new());
}

/// Whether the query has the mark of [`mark_for_deletion`].
pub fn is_for_deletion(query: &ListOffsetsPartition) -> bool {
    query.unknown_tagged_fields.contains_key(&TAG)
}

/// In DeleteRecords: the offset may be above the high watermark, and means only records up to this leader epoch. A later
/// leader can have other records at uncommitted offsets.
pub fn set_last_epoch(wanted: &mut DeleteRecordsPartition, epoch: LeaderEpoch) {
    let value = Bytes::copy_from_slice(&epoch.0.to_be_bytes());
    wanted.unknown_tagged_fields.insert(TAG, value);
}

/// The epoch of [`set_last_epoch`].
pub fn last_epoch(wanted: &DeleteRecordsPartition) -> Option<LeaderEpoch> {
    let value = wanted.unknown_tagged_fields.get(&TAG)?;
    Some(LeaderEpoch(i32::from_be_bytes(*value.first_chunk()?)))
}

/// In AlterPartition: the leader asks the controller to empty the ELR.
pub fn ask_to_clear_elr(change: &mut PartitionData) {
    change.unknown_tagged_fields.insert(TAG, Bytes::new());
}

/// Whether the change has the request of [`ask_to_clear_elr`].
pub fn clears_elr(change: &PartitionData) -> bool {
    change.unknown_tagged_fields.contains_key(&TAG)
}
