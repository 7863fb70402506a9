use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;

/// Returns the broker and its address. The broker stops when it is dropped, because that closes its standard input.
fn start_kafka() -> Result<(Child, String), Box<dyn Error>> {
    let mut broker = Command::new("ottla")
        .args(["serve", "--ephemeral", "--stop-with-stdin"])
        .arg("--override=ottla.create.topics=greetings:1:1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    BufReader::new(broker.stdout.take().ok_or("no output")?).read_line(&mut line)?;
    let ready: serde_json::Value = serde_json::from_str(&line)?;
    let servers = ready["bootstrap_servers"].as_str().ok_or("no address")?;
    Ok((broker, servers.to_owned()))
}

#[tokio::test]
async fn greeting() -> Result<(), Box<dyn Error>> {
    let (_broker, servers) = start_kafka()?;
    let client = ClientBuilder::new(vec![servers]).build().await?;
    let partition = client
        .partition_client("greetings", 0, UnknownTopicHandling::Retry)
        .await?;
    let record = Record {
        key: None,
        value: Some(b"hello".to_vec()),
        headers: Default::default(),
        timestamp: Default::default(),
    };
    partition
        .produce(vec![record.clone()], Compression::NoCompression)
        .await?;

    let (received, _) = partition.fetch_records(0, 1..1000, 1000).await?;
    assert_eq!(received[0].record, record);
    Ok(())
}
