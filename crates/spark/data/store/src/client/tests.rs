//! The S3 client against a small server on loopback that injects faults.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_values::conf::Conf;
use object_store::ObjectStoreExt;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{Location, Store};

#[derive(Clone, Copy)]
enum Fault {
    /// Responds with this status and error code instead of executing the request.
    Status(u16, &'static str),
    /// Executes the request and closes the connection without a response.
    LostResponse,
    /// Executes the request and sends half of the response's body.
    CutBody,
    Silence,
}

#[derive(Default)]
struct Bucket {
    /// The id of the put and the content, by path.
    objects: BTreeMap<String, (Option<String>, String)>,
    /// One for each of the next requests.
    faults: VecDeque<Fault>,
    ignores_condition: bool,
    drops_metadata: bool,
    /// The header `Authorization` of each request.
    signatures: Vec<String>,
}

impl Bucket {
    /// The status, further headers and the body.
    fn execute(&mut self, line: &str, headers: &BTreeMap<String, String>, body: String) -> (u16, String, String) {
        let path = line.split(' ').nth(1).unwrap().to_owned();
        let (status, body) = if line.starts_with("PUT") {
            if headers.contains_key("if-none-match") && !self.ignores_condition && self.objects.contains_key(&path) {
                return (412, String::new(), String::new());
            }
            let id = headers.get("x-amz-meta-andironput").filter(|_| !self.drops_metadata);
            self.objects.insert(path, (id.cloned(), body));
            (200, String::new())
        } else if line.starts_with("POST") {
            let key = body.split_once("<Key>").unwrap().1.split_once('<').unwrap().0;
            self.objects.remove(&format!("/b/{key}"));
            (200, format!("<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>"))
        } else if path.contains("list-type") {
            (
                200,
                "<ListBucketResult><CommonPrefixes><Prefix>d/e/</Prefix></CommonPrefixes></ListBucketResult>"
                    .to_owned(),
            )
        } else if let Some((id, content)) = self.objects.get(&path) {
            return (200, id.iter().map(|id| format!("x-amz-meta-andironput: {id}\r\n")).collect(), content.clone());
        } else {
            (404, "<Error><Code>NoSuchKey</Code></Error>".to_owned())
        };
        (status, String::new(), body)
    }
}

async fn respond(stream: TcpStream, bucket: Arc<Mutex<Bucket>>) {
    let mut stream = BufReader::new(stream);
    let (mut line, mut headers) = (String::new(), BTreeMap::new());
    stream.read_line(&mut line).await.unwrap();
    loop {
        let mut header = String::new();
        stream.read_line(&mut header).await.unwrap();
        let Some((name, value)) = header.trim().split_once(": ") else { break };
        headers.insert(name.to_owned(), value.to_owned());
    }

    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.unwrap();

    bucket.lock().signatures.push(headers["authorization"].clone());
    let fault = bucket.lock().faults.pop_front();
    let (status, extra_headers, body) = match fault {
        Some(Fault::Silence) => std::future::pending().await,
        Some(Fault::Status(status, code)) => {
            (status, String::new(), format!("<Error><Code>{code}</Code><Region>eu-west-1</Region>hidden</Error>"))
        }
        _ => bucket.lock().execute(&line, &headers, String::from_utf8(body).unwrap()),
    };

    let head = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {}\r\n{extra_headers}\r\n",
        body.len()
    );
    let response = match fault {
        Some(Fault::LostResponse) => return,
        Some(Fault::CutBody) => head + &body[..body.len() / 2],
        _ => head + &body,
    };
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn store_at(listener: &TcpListener) -> Store {
    let conf = Conf::default();
    conf.insert("fs.s3a.endpoint", format!("http://{}", listener.local_addr().unwrap()));
    // A port may be used again, but a cached client must not.
    conf.insert("fs.s3a.access.key", uuid::Uuid::new_v4().to_string());
    conf.insert("fs.s3a.secret.key", "hidden");
    Store::new(Location::parse("s3a://b/d", &conf).unwrap())
}

async fn serve(bucket: Bucket) -> (Store, Arc<Mutex<Bucket>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (store, bucket) = (store_at(&listener), Arc::new(Mutex::new(bucket)));
    let served = Arc::clone(&bucket);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(stream, Arc::clone(&served)));
        }
    });
    (store, bucket)
}

async fn create(store: &Store, key: &str, content: &str) -> bool {
    store.put_if_absent(key, content.into(), &[]).await.unwrap()
}

#[tokio::test]
async fn the_condition_is_verified_once_and_a_second_writer_loses() {
    let (store, bucket) = serve(Bucket::default()).await;
    assert!(create(&store, "0", "same").await && create(&store, "1", "same").await);
    assert_eq!(bucket.lock().signatures.len(), 3 + 2);
    assert_eq!(bucket.lock().objects.len(), 2);

    assert!(!create(&store, "1", "same").await);
}

#[tokio::test]
async fn a_store_that_ignores_the_condition_is_refused_before_the_put() {
    let (store, bucket) = serve(Bucket { ignores_condition: true, ..Bucket::default() }).await;
    let error = store.put_if_absent("0", vec![b'a'], &[]).await.unwrap_err();
    assert!(error.message().starts_with("The store of s3a://b does not honour conditional writes"), "{error}");
    assert!(bucket.lock().objects.is_empty());
}

#[tokio::test]
async fn a_put_whose_response_was_lost_is_read_back() {
    for drops_metadata in [false, true] {
        let (store, bucket) = serve(Bucket { drops_metadata, ..Bucket::default() }).await;
        assert!(create(&store, "0", "first").await);

        bucket.lock().faults.push_back(Fault::LostResponse);
        assert!(create(&store, "1", "mine").await);
        bucket.lock().faults.push_back(Fault::LostResponse);
        assert!(!create(&store, "0", "second").await);
        assert_eq!(store.get("0").await.unwrap().unwrap(), b"first");
    }
}

#[tokio::test]
async fn throttling_server_errors_conflicts_and_cut_connections_are_retried() {
    let (store, bucket) = serve(Bucket::default()).await;
    assert!(create(&store, "0", "a").await);

    let faults =
        [Fault::Status(503, "SlowDown"), Fault::Status(429, ""), Fault::Status(500, ""), Fault::Status(409, "")];
    bucket.lock().faults.extend(faults);
    assert!(create(&store, "1", "b").await);
    assert_eq!(store.get("1").await.unwrap().unwrap(), b"b");

    bucket.lock().faults.extend([Fault::LostResponse, Fault::CutBody]);
    assert_eq!(store.list("").await.unwrap(), ["e"]);
}

#[tokio::test]
async fn throttling_and_errors_of_the_store_are_an_answer_from_the_first_request_on() {
    let answers = [(503, "SlowDown"), (503, ""), (429, ""), (400, "KMS.ThrottlingException"), (500, "InternalError")];
    let checks = answers.map(|(status, code)| async move {
        // The backoffs of these take longer than a wrong endpoint is tried.
        let (store, _) = serve(Bucket { faults: [Fault::Status(status, code); 7].into(), ..Bucket::default() }).await;
        assert_eq!(store.get("0").await.unwrap(), None);
    });
    futures::future::join_all(checks).await;
}

#[tokio::test]
async fn a_head_request_with_status_400_is_repeated_as_one_whose_response_has_the_reason() {
    let (store, bucket) = serve(Bucket::default()).await;
    assert!(create(&store, "0", "abc").await);
    let object = store.root().remote().unwrap().join("0");

    bucket.lock().faults.extend([Fault::Status(400, "ThrottlingException"); 3]);
    assert_eq!(object.client().head(object.key()).await.unwrap().size, 3);

    bucket.lock().faults.extend([Fault::Status(400, "ExpiredToken"); 2]);
    let error = object.client().head(object.key()).await.unwrap_err().to_string();
    assert!(error.contains("HTTP 400 ExpiredToken"), "{error}");
}

#[tokio::test]
async fn a_request_follows_the_bucket_to_the_region_that_the_store_names() {
    for (status, code) in [(400, "AuthorizationHeaderMalformed"), (301, "PermanentRedirect")] {
        let (store, bucket) = serve(Bucket { faults: [Fault::Status(status, code)].into(), ..Bucket::default() }).await;
        assert!(create(&store, "0", "a").await);
        assert_eq!(store.get("0").await.unwrap().unwrap(), b"a");

        assert_eq!(store.root().remote().unwrap().region().unwrap(), "eu-west-1");
        let signatures = &bucket.lock().signatures;
        assert!(signatures[1..].iter().all(|signature| signature.contains("/eu-west-1/s3/")), "{signatures:?}");
    }
}

#[tokio::test]
async fn a_wrong_key_bucket_region_or_endpoint_fails_with_one_sentence_within_ten_seconds() {
    let cases = [
        (
            Fault::Status(403, "SignatureDoesNotMatch"),
            "was denied (HTTP 403 SignatureDoesNotMatch); check fs.s3a.access.key",
        ),
        (Fault::Status(404, "NoSuchBucket"), "The bucket s3a://b does not exist at http://127.0.0.1:"),
        (Fault::Status(400, "AuthorizationHeaderMalformed"), "is in the region eu-west-1"),
        (Fault::Status(502, ""), "(HTTP 502 Bad Gateway); check fs.s3a.endpoint."),
        (Fault::LostResponse, "Cannot reach s3a://b at http://127.0.0.1:"),
        (Fault::Silence, "(no answer); check fs.s3a.endpoint."),
    ];

    let started = Instant::now();
    let checks = cases.map(|(fault, expected)| async move {
        let (store, _) = serve(Bucket { faults: [fault; 20].into(), ..Bucket::default() }).await;
        let error = store.get("0").await.unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(". ") && !error.contains("hidden"), "{error}");
    });
    futures::future::join_all(checks).await;
    assert!(started.elapsed() < Duration::from_secs(10));
}
