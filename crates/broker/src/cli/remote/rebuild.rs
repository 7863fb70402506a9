//! `ottla remote verify --rebuild`: writes the records of segments to `__remote_log_metadata` again, as a producer. The
//! broker reads them like its own.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::record::BatchBuilder;
use ottla_tiering::RemoteSegment;
use ottla_tiering::record::{SegmentState, TOPIC};

use crate::cli::connect::{self, CommandError, ConnectArgs};
use crate::cli::exit::Exit;
use crate::cli::topic::TIMEOUT_MS;
use crate::client::{Client, check};
use crate::clock::{Clock, SystemClock};
use crate::config::remote_storage::MetadataTopicSettings;
use crate::housekeeping::tiering::metadata_topic::{BY_NAME, creatable, produce_request};

const CREATE_TOPICS_VERSION: i16 = 7;

/// Each segment comes with the start of its copy.
pub(super) fn run(
    args: &ConnectArgs,
    cluster: &str,
    topic: MetadataTopicSettings,
    segments: &[(RemoteSegment, Timestamp)],
) -> Exit {
    if segments.is_empty() {
        return Exit::Success;
    }
    connect::run(args, async |client| {
        let other = client.metadata(Some(&[]), false).await?.cluster_id;
        if other.as_deref() != Some(cluster) {
            let what =
                "the broker at this address has other data directories: see --bootstrap-server";
            return Err(CommandError::Config(what.into()));
        }
        let count = create_topic(&client, topic).await?;
        let broker = client.any().await?;
        // The newest first, so that no reader gets records before the markers that abort them are known.
        for (segment, started) in segments.iter().rev() {
            // In one batch, so that the broker never takes the copy for an abandoned one.
            let (now, mut batch) = (SystemClock.now(), BatchBuilder::new());
            let finished = segment.update(SegmentState::CopyFinished, segment.broker, now);
            for record in [segment.copy_started(*started), finished] {
                batch.append(now, None, Some(&record.encode().map_err(failed)?));
            }
            let partition = segment.partition.metadata_partition(count) as i32;
            let request = produce_request(partition, &batch.build().map_err(failed)?);
            for topic in broker.call(&request, BY_NAME).await?.responses {
                let mut answers = topic.partition_responses.iter();
                answers.try_for_each(|answer| {
                    check(answer.error_code, None, format!("topic {TOPIC}"))
                })?;
            }
        }
        eprintln!("Wrote the metadata of {} segments.", segments.len());
        Ok(Exit::Success)
    })
}

/// Create the topic unless it exists. Returns its number of partitions.
async fn create_topic(
    client: &Client,
    settings: MetadataTopicSettings,
) -> Result<usize, CommandError> {
    let request = CreateTopicsRequest::default()
        .with_topics(vec![creatable(settings, false)])
        .with_timeout_ms(TIMEOUT_MS);
    for topic in client
        .to_controller(&request, CREATE_TOPICS_VERSION)
        .await?
        .topics
    {
        if topic.error_code != ResponseError::TopicAlreadyExists.code() {
            check(topic.error_code, None, format!("topic {TOPIC}"))?;
        }
    }
    let described = client.metadata(Some(&[TOPIC.to_owned()]), false).await?;
    let count = described.topics.first().map(|topic| topic.partitions.len());
    (count.filter(|count| *count > 0))
        .ok_or_else(|| failed(format_args!("cannot describe {TOPIC}")))
}

fn failed(error: impl std::fmt::Display) -> CommandError {
    CommandError::Failed(error.to_string())
}
