use ottla_config::BrokerConfig;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::*;

async fn pair() -> (TcpStream, Transport) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    (client, listener.accept().await.unwrap().0.into())
}

fn frame(length: usize, fill: u8) -> Vec<u8> {
    let mut bytes = (length as u32).to_be_bytes().to_vec();
    bytes.resize(4 + length, fill);
    bytes
}

fn limits(max_request_bytes: usize, memory: usize) -> NetworkLimits {
    NetworkLimits {
        max_request_bytes,
        request_memory: RequestMemory::new(memory),
        receive_stall: Duration::from_secs(30),
        ..NetworkLimits::new(&BrokerConfig::default())
    }
}

fn reader(limits: &NetworkLimits) -> FrameReader {
    let connection = ConnectionHandle::new(Instant::now());
    FrameReader::new(Arc::new(connection), limits)
}

#[tokio::test]
async fn splits_frames_of_every_size_in_order() {
    let (mut client, mut server) = pair().await;
    let sizes = [
        // A Produce request (API key 0), which may be this long.
        5_000_000,
        1,
        5,
        70_000,
        3,
        BUFFER_BYTES - 4,
        BUFFER_BYTES,
        BUFFER_BYTES + 1,
        9,
        // The beginning of each is read together with the end of the one before.
        70_000,
        70_000,
        HEAD_BYTES - 4,
        HEAD_BYTES,
        70_000,
        BUFFER_BYTES - 4,
        70_000,
        2,
        1,
    ];
    let writer = tokio::spawn(async move {
        for (i, size) in sizes.iter().enumerate() {
            client.write_all(&frame(*size, i as u8)).await.unwrap();
        }
        client
    });
    // Less than the longest frame: a single request may exceed the limit.
    let limits = limits(6_000_000, 1 << 20);
    let mut reader = reader(&limits);
    for (i, size) in sizes.iter().enumerate() {
        let frame = reader.next(&mut server).await.unwrap().unwrap();
        assert_eq!(frame.bytes.len(), *size);
        assert!(frame.bytes.iter().all(|byte| *byte == i as u8));
    }
    assert_eq!(limits.request_memory.used(), 0, "all memory is released");
    drop(writer.await.unwrap());
    assert!(reader.next(&mut server).await.unwrap().is_none());
}

#[tokio::test]
async fn only_apis_with_large_payloads_may_send_long_requests() {
    const FIND_COORDINATOR: i16 = 10;
    let (mut client, mut server) = pair().await;
    client
        .write_all(&2_000_000_u32.to_be_bytes())
        .await
        .unwrap();
    let key = FIND_COORDINATOR.to_be_bytes();
    client.write_all(&key).await.unwrap();
    let limits = limits(6_000_000, 1 << 20);
    let refused = reader(&limits).next(&mut server).await.unwrap_err();
    let text = "request of 2000000 bytes for API key 10 exceeds the limit of 1048576";
    assert_eq!(refused.to_string(), text);
}

#[tokio::test]
async fn refuses_invalid_lengths_and_truncated_frames() {
    for length in [0_i32, -1, i32::MIN, 101, i32::MAX] {
        let (mut client, mut server) = pair().await;
        client.write_all(&length.to_be_bytes()).await.unwrap();
        let error = reader(&limits(100, 1)).next(&mut server).await.unwrap_err();
        assert!(
            matches!(error, FrameError::Length { .. }),
            "{length}: {error}"
        );
    }
    for length in [50, 100_000] {
        let (mut client, mut server) = pair().await;
        client.write_all(&frame(length, 1)[..24]).await.unwrap();
        drop(client);
        let error = reader(&limits(200_000, 1 << 20))
            .next(&mut server)
            .await
            .unwrap_err();
        assert!(matches!(error, FrameError::Truncated { .. }), "{error}");
    }
}

#[tokio::test]
async fn an_announced_length_takes_no_memory() {
    let (mut client, mut server) = pair().await;
    let limits = limits(100 << 20, 256 << 20);
    let mut reader = reader(&limits);
    let request = frame(50 << 20, 0);
    client.write_all(&request[..200_000]).await.unwrap();
    // Cancelled repeatedly, as when the connection answers parked requests.
    while limits.request_memory.used() < 200_000 - BUFFER_BYTES {
        let next = tokio::time::timeout(Duration::from_millis(1), reader.next(&mut server));
        assert!(next.await.is_err(), "the request is incomplete");
    }
    assert!(limits.request_memory.used() <= 200_000);
    let writer = tokio::spawn(async move {
        client.write_all(&request[200_000..]).await.unwrap();
        client
    });
    let frame = reader.next(&mut server).await.unwrap().unwrap();
    assert_eq!(frame.bytes.len(), 50 << 20);
    drop((frame, writer.await.unwrap()));
    assert_eq!(limits.request_memory.used(), 0);
}

/// Send a request in pieces with a pause before each; returns the result of reading it.
async fn sent_slowly(length: usize, piece: usize, pause: Duration) -> Result<usize, FrameError> {
    let (mut client, mut server) = pair().await;
    let sending = tokio::spawn(async move {
        for bytes in frame(length, 1).chunks(piece) {
            tokio::time::sleep(pause).await;
            if client.write_all(bytes).await.is_err() {
                return;
            }
        }
        // Keeps the connection open until the reader is done.
        let _ = client.read_u8().await;
    });
    let read = reader(&limits(2 << 20, 4 << 20)).next(&mut server).await;
    drop(server);
    sending.abort();
    read.map(|frame| frame.map_or(0, |frame| frame.bytes.len()))
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_is_judged_by_its_progress() {
    let seconds = Duration::from_secs;
    // Six minutes in total, but never 30 seconds without 64 KiB.
    let thin_line = sent_slowly(1 << 20, 8 * 1024, seconds(3)).await;
    assert_eq!(thin_line.unwrap(), 1 << 20);
    assert_eq!(sent_slowly(1000, 502, seconds(20)).await.unwrap(), 1000);
    for (length, piece) in [(1 << 20, 100), (1000, 1)] {
        let stalled = sent_slowly(length, piece, seconds(1)).await.unwrap_err();
        assert!(matches!(stalled, FrameError::Stalled { .. }), "{stalled}");
    }
}

#[tokio::test]
async fn other_protocols_are_named() {
    for (bytes, protocol) in [
        (
            &b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"[..],
            ForeignProtocol::Http,
        ),
        (
            &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3],
            ForeignProtocol::Tls,
        ),
    ] {
        // Raising the limit does not change the detection.
        for max in [100 << 20, i32::MAX as usize] {
            let (mut client, mut server) = pair().await;
            client.write_all(bytes).await.unwrap();
            let error = reader(&limits(max, 1)).next(&mut server).await.unwrap_err();
            assert!(
                matches!(error, FrameError::Foreign(found) if found == protocol),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn with_read_ahead_a_buffer_takes_a_window_of_requests_and_a_long_one_is_still_charged() {
    const SIZE: usize = 16_300;
    let (mut client, mut server) = pair().await;
    let limits = limits(1 << 20, 1 << 20);
    let mut reader = reader(&limits);
    reader.set_read_ahead(6);
    let sizes = [SIZE, SIZE, 70_000, SIZE, 9, 500_000, SIZE];
    client.write_all(&frame(SIZE, 9)).await.unwrap();
    reader.next(&mut server).await.unwrap();
    client.write_all(&frame(SIZE, 9)).await.unwrap();
    reader.next(&mut server).await.unwrap();
    assert!(reader.buffer.capacity() > 4 * (LENGTH_BYTES + SIZE));

    let frames = (0..).zip(sizes).map(|(fill, size)| frame(size, fill));
    let bytes = frames.collect::<Vec<_>>().concat();
    let writer = tokio::spawn(async move { client.write_all(&bytes).await });
    for (fill, size) in (0..).zip(sizes) {
        let read = reader.next(&mut server).await.unwrap().unwrap();
        assert_eq!(read.bytes[..], frame(size, fill)[LENGTH_BYTES..]);
        assert!(size < 500_000 || limits.request_memory.used() > 0);
    }
    writer.await.unwrap().unwrap();
    assert_eq!(limits.request_memory.used(), 0);
}

#[tokio::test]
async fn with_read_ahead_only_the_first_of_several_long_requests_can_escape_the_charge() {
    let (mut client, mut server) = pair().await;
    let limits = limits(1 << 20, 1 << 20);
    let mut reader = reader(&limits);
    reader.set_read_ahead(6);
    for (index, size) in [60_000, 100_000, 100_000, 100_000].into_iter().enumerate() {
        let bytes = frame(size, 0);
        let (written, read) = tokio::join!(client.write_all(&bytes), reader.next(&mut server));
        written.unwrap();
        assert_eq!(read.as_ref().unwrap().as_ref().unwrap().bytes.len(), size);
        assert!(index < 2 || limits.request_memory.used() > 0);
        assert!(reader.buffer.capacity() < READ_AHEAD_BYTES);
    }
}

#[tokio::test]
async fn a_direct_read_needs_no_turn_of_the_runtime_and_leaves_the_rest_to_it() {
    use rustix::event::{PollFd, PollFlags, poll};

    let (mut client, mut server) = pair().await;
    let mut reader = reader(&limits(1 << 20, 1 << 20));
    // The runtime takes a new connection for readable until a read fails.
    server.socket().try_read(&mut [0]).unwrap_err();
    client
        .write_all(&[frame(10, 1), frame(9000, 2)].concat())
        .await
        .unwrap();
    drop(client);
    poll(&mut [PollFd::new(&server, PollFlags::IN)], None).unwrap();
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let mut next = || std::pin::pin!(reader.next(&mut server)).poll(&mut context);
    assert!(next().is_pending());
    let (Poll::Ready(Ok(Some(first))), true) = direct_read::offer(next) else {
        panic!("nothing was read")
    };
    assert_eq!(first.bytes[..], [1; 10]);
    let second = reader.next(&mut server).await.unwrap().unwrap();
    assert_eq!(second.bytes[..], [2; 9000]);
    assert!(reader.next(&mut server).await.unwrap().is_none());
}

#[tokio::test]
async fn a_request_is_charged_while_its_bytes_are_in_use_but_not_beyond_its_response() {
    let (mut client, mut server) = pair().await;
    let limits = limits(1 << 20, 1 << 20);
    let mut reader = reader(&limits);
    let bytes = frame(200_000, 0);
    for ends_with_response in [false, true] {
        let (written, read) = tokio::join!(client.write_all(&bytes), reader.next(&mut server));
        written.unwrap();
        let read = read.unwrap().unwrap();
        let (mut batch, mut charge) = (Some(read.bytes.slice(..10)), read.into_charge());
        assert!(limits.request_memory.used() > 0);
        match ends_with_response {
            true => drop(charge.take()),
            false => drop(batch.take()),
        }
        assert_eq!(limits.request_memory.used(), 0);
    }
}
