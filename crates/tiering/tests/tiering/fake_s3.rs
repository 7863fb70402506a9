//! A bucket on loopback with the faults that a real store cannot be made to have.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};

/// Objects on one page of a list.
const PAGE: usize = 2;
const PIECE: usize = 64 << 10;

/// What happens to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// It is answered as usual.
    None,
    /// It gets this status and error code.
    Status(u16, &'static str),
    /// It is sent to this host and port with the status 307.
    Redirect(&'static str, u16),
    /// The connection is closed without an answer.
    Close,
    /// The connection is closed in the middle of the body.
    Cut,
    /// The answer has another range than was asked for.
    OtherRange,
    /// The answer names the range, but has fewer bytes.
    ShortBody,
    /// A bit of the request's body is flipped on the way.
    Flip,
    /// There is never an answer.
    Hang,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    /// The parts of unfinished uploads, by key.
    pub(crate) uploads: HashMap<String, BTreeMap<u32, Vec<u8>>>,
    /// One for each of the next requests.
    pub(crate) faults: VecDeque<Fault>,
    /// Keys that cannot be deleted.
    pub(crate) locked: Vec<String>,
    pub(crate) requests: usize,
    /// It has no DeleteObjects.
    pub(crate) lacks_bulk_delete: bool,
    /// It takes no upload without a checksum.
    pub(crate) has_object_lock: bool,
    /// It answers a range with the status 200.
    pub(crate) lacks_partial_status: bool,
    /// It waits this long for each 64 KiB that it receives or sends.
    pub(crate) pause: Duration,
    /// The target and the headers of each request. As a proxy, it answers what comes through a tunnel itself.
    pub(crate) seen: Vec<(String, HashMap<String, String>)>,
    /// The parameters in the URL of the last request.
    pub(crate) last_query: HashMap<String, String>,
}

pub(crate) struct FakeS3 {
    pub(crate) endpoint: String,
    state: Arc<Mutex<State>>,
}

struct Request {
    method: String,
    key: String,
    query: HashMap<String, String>,
    headers: HashMap<String, String>,
    body: Vec<u8>,
}

/// Status, further headers and body.
type Response = (u16, String, Vec<u8>);

impl FakeS3 {
    /// The bucket `b`.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
        Self { endpoint, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        reader.fill_buf().ok()?;
        let pause = state.lock().unwrap().pause;
        let mut request = read_request(&mut reader, pause)?;
        let mut state = state.lock().unwrap();
        state
            .seen
            .push((request.key.clone(), request.headers.clone()));
        if request.method == "CONNECT" {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok()?;
            continue;
        }
        state.requests += 1;
        state.last_query.clone_from(&request.query);
        let fault = state.faults.pop_front().unwrap_or(Fault::None);
        let (status, headers, mut body) = match fault {
            Fault::Status(status, code) => error(status, code, &request),
            Fault::Redirect(host, port) => {
                let to = format!("location: http://{host}:{port}/b/{}\r\n", request.key);
                (307, to, error(307, "TemporaryRedirect", &request).2)
            }
            Fault::Close => return None,
            Fault::Hang => continue,
            _ => {
                match fault {
                    Fault::Flip => request.body[0] ^= 1,
                    Fault::OtherRange => {
                        _ = request.headers.insert("range".into(), "bytes=0-0".into())
                    }
                    _ => {}
                }
                answer(&mut state, request)
            }
        };
        drop(state);
        let whole = body.len();
        if matches!(fault, Fault::Cut | Fault::ShortBody) {
            body.truncate(whole / 2);
        }
        let len = if let Fault::Cut = fault {
            whole
        } else {
            body.len()
        };
        let head = format!(
            "HTTP/1.1 {status} X\r\ncontent-length: {len}\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{headers}\r\n"
        );
        for piece in [head.as_bytes(), &body].concat().chunks(PIECE) {
            std::thread::sleep(pause);
            stream.write_all(piece).ok()?;
        }
        if let Fault::Cut = fault {
            return None;
        }
    }
}

fn read_request(reader: &mut BufReader<&TcpStream>, pause: Duration) -> Option<Request> {
    let mut lines = reader
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty());
    let first = lines.next()?;
    let (method, rest) = first.split_once(' ')?;
    let target = rest.split(' ').next()?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pair = |text: &str, separator: &str| {
        let (name, value) = text.split_once(separator).unwrap_or((text, ""));
        (name.to_owned(), value.replace("%2F", "/"))
    };
    let headers: HashMap<_, _> = lines.map(|line| pair(&line, ": ")).collect();
    let mut body = vec![
        0;
        headers
            .get("content-length")
            .map_or(0, |len| len.parse().unwrap())
    ];
    for piece in body.chunks_mut(PIECE) {
        std::thread::sleep(pause);
        reader.read_exact(piece).ok()?;
    }
    let key = path.strip_prefix("/b").unwrap_or(path);
    Some(Request {
        method: method.to_owned(),
        key: key.strip_prefix('/').unwrap_or(key).to_owned(),
        query: query.split('&').map(|one| pair(one, "=")).collect(),
        headers,
        body,
    })
}

/// Like S3, it repeats parts of the request.
fn error(status: u16, code: &str, request: &Request) -> Response {
    let headers = &request.headers;
    let body = format!(
        "<Error><Code>{code}</Code><CanonicalRequest>{headers:?}</CanonicalRequest></Error>"
    );
    (
        status,
        "x-amz-bucket-region: eu-north-1\r\n".into(),
        body.into(),
    )
}

fn answer(state: &mut State, request: Request) -> Response {
    let xml = |text: String| (200, String::new(), text.into_bytes());
    let (key, query) = (request.key.clone(), &request.query);
    let sum = digest(&SHA256, &request.body);
    let sum: String = sum
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    match &*request.method {
        "PUT" if request.headers["x-amz-content-sha256"] != sum => {
            error(400, "XAmzContentSHA256Mismatch", &request)
        }
        "PUT"
            if state.has_object_lock && !request.headers.contains_key("x-amz-checksum-sha256") =>
        {
            error(400, "InvalidRequest", &request)
        }
        "POST" if state.lacks_bulk_delete && query.contains_key("delete") => {
            error(400, "InvalidArgument", &request)
        }
        "PUT" => {
            match (query.get("partNumber"), state.uploads.get_mut(&key)) {
                (Some(number), Some(parts)) => parts.insert(number.parse().unwrap(), request.body),
                (Some(_), None) => return error(404, "NoSuchUpload", &request),
                (None, _) => state.objects.insert(key, request.body),
            };
            xml(String::new())
        }
        "POST" if query.contains_key("uploads") => {
            state.uploads.insert(key, BTreeMap::new());
            xml("<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>".into())
        }
        "POST" if query.contains_key("uploadId") => {
            let parts: Vec<_> = state.uploads.remove(&key).unwrap().into_values().collect();
            state.objects.insert(key.clone(), parts.concat());
            xml(format!(
                "<CompleteMultipartUploadResult><Key>{key}</Key><ETag>1</ETag></CompleteMultipartUploadResult>"
            ))
        }
        "POST" => {
            let (body, mut results) = (String::from_utf8(request.body).unwrap(), String::new());
            for key in body
                .split("<Key>")
                .skip(1)
                .map(|rest| rest.split('<').next().unwrap())
            {
                results += &if state.locked.iter().any(|locked| locked == key) {
                    format!(
                        "<Error><Key>{key}</Key><Code>AccessDenied</Code><Message>no</Message></Error>"
                    )
                } else {
                    state.objects.remove(key);
                    format!("<Deleted><Key>{key}</Key></Deleted>")
                };
            }
            xml(format!("<DeleteResult>{results}</DeleteResult>"))
        }
        "DELETE" => {
            match query.contains_key("uploadId") {
                true => drop(state.uploads.remove(&key)),
                false => drop(state.objects.remove(&key)),
            }
            xml(String::new())
        }
        _ if query.contains_key("list-type") => xml(list(state, query)),
        _ => {
            let Some(object) = state.objects.get(&key) else {
                return error(404, "NoSuchKey", &request);
            };
            let Some(range) = request.headers.get("range") else {
                return (200, String::new(), object.clone());
            };
            let (from, last) = range["bytes=".len()..].split_once('-').unwrap();
            let (from, size) = (from.parse::<usize>().unwrap(), object.len());
            let last = last.parse::<usize>().unwrap().min(size - 1);
            match object.get(from..=last).filter(|bytes| !bytes.is_empty()) {
                Some(bytes) => (
                    if state.lacks_partial_status { 200 } else { 206 },
                    format!("content-range: bytes {from}-{last}/{size}\r\n"),
                    bytes.into(),
                ),
                None => error(416, "InvalidRange", &request),
            }
        }
    }
}

fn list(state: &State, query: &HashMap<String, String>) -> String {
    let [prefix, after] =
        ["prefix", "continuation-token"].map(|name| query.get(name).cloned().unwrap_or_default());
    let later = (state.objects.iter()).filter(|(key, _)| key.starts_with(&prefix) && **key > after);
    let (page, mut text) = (later.take(PAGE).collect::<Vec<_>>(), String::new());
    for (key, bytes) in &page {
        let size = bytes.len();
        text += &format!(
            "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        );
    }
    if let Some((last, _)) = page.get(PAGE - 1) {
        text += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
    }
    format!("<ListBucketResult>{text}</ListBucketResult>")
}
