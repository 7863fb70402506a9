//! A bucket on loopback with the faults that a real store cannot be made to have.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use aws_lc_rs::digest::{SHA256, digest};

/// Objects on one page of a list.
const PAGE: usize = 2;

/// What happens to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// It is answered as usual.
    None,
    /// It gets this status and error code.
    Status(u16, &'static str),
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
        let mut request = read_request(&mut reader)?;
        let mut state = state.lock().unwrap();
        state.requests += 1;
        let fault = state.faults.pop_front().unwrap_or(Fault::None);
        let (status, headers, mut body) = match fault {
            Fault::Status(status, code) => error(status, code, &request),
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
        stream.write_all(&[head.as_bytes(), &body].concat()).ok()?;
        if let Fault::Cut = fault {
            return None;
        }
    }
}

fn read_request(reader: &mut BufReader<&TcpStream>) -> Option<Request> {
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
    reader.read_exact(&mut body).ok()?;
    Some(Request {
        method: method.to_owned(),
        key: path.strip_prefix("/b")?.trim_start_matches('/').to_owned(),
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
            state.objects.insert(key, parts.concat());
            xml(
                "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"
                    .into(),
            )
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
            state.uploads.remove(&key);
            xml(String::new())
        }
        _ if query.contains_key("list-type") => xml(list(state, query)),
        _ => {
            let Some(object) = state.objects.get(&key) else {
                return error(404, "NoSuchKey", &request);
            };
            let (from, last) = request.headers["range"]["bytes=".len()..]
                .split_once('-')
                .unwrap();
            let (from, size) = (from.parse::<usize>().unwrap(), object.len());
            let last = last.parse::<usize>().unwrap().min(size - 1);
            match object.get(from..=last).filter(|bytes| !bytes.is_empty()) {
                Some(bytes) => (
                    206,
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
