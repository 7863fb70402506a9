//! Appends a batch only at the offset that its writer expects. That makes the nodes of the schema registry agree: each
//! decides on the records that it has read, and its batch is refused if there are more.

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_schema::State;
use ottla_storage::append::AppendOrigin;

use super::{Commit, Flush, NotAppended, Partition, Produced};

impl Partition {
    /// Append a batch if the log ends at `expected`. It is committed only once it is on disk, whatever the settings say.
    pub fn produce_at(
        &self,
        expected: Offset,
        batch: ValidBatch,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        self.check_space(batch.size())?;
        // The batch of any ordinary producer expects offset 0.
        let is_allowed = expected != Offset(0) || is_noop(&batch);
        let commit = Commit {
            acks_all: true,
            flush: Flush::Yes,
        };
        self.append_if(
            batch,
            AppendOrigin::Client,
            commit,
            None,
            now,
            |header, log| {
                let is_expected =
                    is_allowed && log.log_end_offset() == expected && !header.is_transactional();
                is_expected.then_some(()).ok_or(NotAppended::NotAtEnd)
            },
        )
    }
}

/// Whether this is the record with which the registry begins its topic.
fn is_noop(batch: &ValidBatch) -> bool {
    let key = State::default().noop().key;
    batch.header().records_count() == 1
        && batch
            .body()
            .windows(key.len())
            .any(|it| it == key.as_bytes())
}
