//! A connection to a peer that sends valid responses, invalid ones or none.

use super::*;

/// A peer that reads `requests` whole frames, writes `response`, and closes the connection if `close` is set.
async fn peer(
    requests: usize,
    response: Vec<u8>,
    close: bool,
) -> (Arc<dyn Connection>, tokio::task::JoinHandle<Vec<Vec<u8>>>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let serving = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut frames = Vec::new();
        for _ in 0..requests {
            let mut frame = vec![0; stream.read_i32().await.unwrap() as usize];
            stream.read_exact(&mut frame).await.unwrap();
            frames.push(frame);
        }
        stream.write_all(&response).await.unwrap();
        if !close {
            // Until the client ends it.
            let _ = stream.read_u8().await;
        }
        frames
    });

    let options = TcpOptions {
        connect_timeout: Duration::from_secs(5),
        send_buffer_bytes: None,
        receive_buffer_bytes: Some(65_536),
    };
    let connection = TcpTransport::new(options).connect(&Address { host: "localhost".into(), port }).await;
    (connection.unwrap(), serving)
}

fn request(correlation_id: i32, parts: &[&'static [u8]]) -> RequestFrame {
    let parts = parts.iter().map(|part| Bytes::from_static(part)).collect();
    RequestFrame { api_key: 0, api_version: 0, correlation_id, expects_response: true, parts }
}

fn frame(correlation_id: i32, body: &[u8]) -> Vec<u8> {
    let length = (body.len() as i32 + 4).to_be_bytes();
    [&length[..], &correlation_id.to_be_bytes(), body].concat()
}

#[tokio::test]
async fn pipelined_requests_go_out_in_order_and_get_their_own_responses() {
    let (connection, serving) = peer(2, [frame(1, b"one"), frame(2, &[7; 100_000])].concat(), false).await;
    let first = connection.send(request(1, &[b"a", b"", b"bc"])).await.unwrap();
    let second = connection.send(request(2, &[b"d"])).await.unwrap();
    assert_eq!(&second.await.unwrap()[4..], &[7; 100_000][..]);
    assert_eq!(&first.await.unwrap()[4..], b"one");
    drop(connection);
    assert_eq!(serving.await.unwrap(), [b"abc".to_vec(), b"d".to_vec()]);
}

#[tokio::test]
async fn an_invalid_response_fails_the_connection_and_its_requests() {
    for (response, close, error_message) in [
        (frame(9, b""), false, "an answer to another request"),
        ((-1_i32).to_be_bytes().to_vec(), false, "Invalid response (size = -1)"),
        (i32::MAX.to_be_bytes().to_vec(), false, "larger than"),
        (frame(1, b"cut")[..6].to_vec(), true, "closed the connection"),
        (vec![0, 0, 0, 1, 5], false, "a response without a header"),
        (Vec::new(), true, "closed the connection"),
    ] {
        let (connection, _serving) = peer(2, response, close).await;
        let first = connection.send(request(1, &[b"x"])).await.unwrap();
        let second = connection.send(request(2, &[b"y"])).await.unwrap();
        let error = first.await.unwrap_err();
        assert!(error.to_string().contains(error_message), "{error_message}: {error}");
        assert!(error.may_have_been_sent());
        assert!(second.await.is_err());
        assert!(connection.is_closed());
        assert!(match connection.send(request(3, &[b"z"])).await {
            Ok(pending) => pending.await.is_err(),
            Err(_) => true,
        });
    }
}

#[tokio::test]
async fn a_request_without_a_response_is_done_when_it_is_written() {
    let (connection, serving) = peer(1, Vec::new(), false).await;
    let pending = connection.send(RequestFrame { expects_response: false, ..request(1, &[b"x"]) }).await.unwrap();
    assert!(pending.await.unwrap().is_empty());
    connection.close();
    serving.await.unwrap();
    assert!(connection.is_closed());
}

/// As when one zone behind a shared name is down: its address neither accepts nor refuses connections.
#[tokio::test]
async fn a_silent_address_does_not_delay_the_next_one() {
    let full = TcpSocket::new_v4().unwrap();
    full.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let full = full.listen(1).unwrap();
    let silent = full.local_addr().unwrap();
    // These connections are never accepted, so they fill the listen backlog.
    let mut kept = Vec::new();
    while let Ok(stream) = tokio::time::timeout(Duration::from_millis(100), TcpStream::connect(silent)).await {
        kept.push(stream.unwrap());
        assert!(kept.len() < 100);
    }
    let live = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = live.local_addr().unwrap();
    let options =
        TcpOptions { connect_timeout: Duration::from_secs(60), send_buffer_bytes: None, receive_buffer_bytes: None };
    let transport = TcpTransport::new(options);
    let opened = transport.open_first([silent, address].into());
    let stream = tokio::time::timeout(Duration::from_secs(10), opened).await.unwrap().unwrap();
    assert_eq!(stream.peer_addr().unwrap(), address);
}

#[tokio::test]
async fn a_port_that_speaks_tls_is_named() {
    // A TLS server responds to a plaintext request with an alert.
    let (connection, _serving) = peer(1, vec![0x15, 3, 3, 0, 2, 2, 80], false).await;
    let error = connection.send(request(1, &[b"x"])).await.unwrap().await.unwrap_err();
    let error_message = "the port speaks TLS, which security.protocol=PLAINTEXT and SASL_PLAINTEXT do not";
    assert!(
        matches!(&error, TransportError::Authentication(AuthenticationError::Ssl(text)) if text == error_message),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_closed_port_is_a_connect_error_and_nothing_was_sent() {
    let options =
        TcpOptions { connect_timeout: Duration::from_secs(5), send_buffer_bytes: None, receive_buffer_bytes: None };
    let transport = TcpTransport::new(options);
    for host in ["127.0.0.1", "does-not-exist.invalid"] {
        let error = transport.connect(&Address { host: host.into(), port: 1 }).await.err().unwrap();
        assert!(!error.may_have_been_sent(), "{error}");
    }
}
