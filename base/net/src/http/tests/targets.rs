//! Compares both versions for targets that the client library refuses to send, so the frames are written here.

use super::*;
use crate::http::multiplexed::block::write_field;
use crate::http::multiplexed::incoming::{END_STREAM, FrameHead, PREFACE, write_block};
use tokio_rustls::client::TlsStream;

const DATA: u8 = 0x0;
const RST_STREAM: u8 = 0x3;
const SETTINGS: u8 = 0x4;

struct FrameClient {
    connection: TlsStream<TcpStream>,
    next_stream: u32,
}

impl FrameClient {
    async fn connect(running: &Running) -> FrameClient {
        let mut opening = PREFACE.to_vec();
        FrameHead { length: 0, kind: SETTINGS, flags: 0, stream: 0 }.write(&mut opening);

        let mut connection = multiplexed::handshake(running, &["h2"]).await;
        connection.write_all(&opening).await.unwrap();
        FrameClient { connection, next_stream: 1 }
    }

    /// Returns the body of the response.
    async fn get(&mut self, target: &[u8]) -> String {
        let mut block = Vec::new();
        write_field(":method", b"GET", &mut block);
        write_field(":path", target, &mut block);
        write_field(":scheme", b"https", &mut block);

        let mut frames = Vec::new();
        write_block(self.next_stream, END_STREAM, &block, &mut frames);
        self.next_stream += 2;
        self.connection.write_all(&frames).await.unwrap();
        self.connection.flush().await.unwrap();

        let mut body = Vec::new();
        loop {
            let mut head = [0; FrameHead::SIZE];
            self.connection.read_exact(&mut head).await.unwrap();
            let head = FrameHead::parse(&head).unwrap();
            let mut payload = vec![0; head.length];
            self.connection.read_exact(&mut payload).await.unwrap();

            assert_ne!(head.kind, RST_STREAM, "{}", target.escape_ascii());
            if head.kind == DATA {
                body.extend(payload);
            }
            if head.stream != 0 && head.has(END_STREAM) {
                return String::from_utf8(body).unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_target_gets_the_same_response_in_both_versions() {
    let plain = Version::Http1.start(Limits::default(), 0);
    let secure = Version::Http2.start(Limits::default(), 0);
    let mut client = FrameClient::connect(&secure).await;

    let mut targets = vec![vec![b'/'; 65_534], vec![b'/'; 65_535], "/target/ä?\"ö\"".into()];
    for byte in (0x21..=0xff).filter(|byte| *byte != 0x7f) {
        targets.push([b"/target/", &[byte][..]].concat());
        targets.push([b"/target?", &[byte][..]].concat());
    }

    for target in targets {
        let mut socket = connect(&plain).await;
        socket.write_all(&[b"GET ", &target[..], b" HTTP/1.0\r\n\r\n"].concat()).await.unwrap();
        let response = send(&mut socket, "").await;
        let (_, expected) = response.split_once("\r\n\r\n").unwrap();

        assert_eq!(client.get(&target).await, expected, "{}", target.escape_ascii());
    }

    assert_eq!(client.get(b"/a b").await, "the method or the URL is malformed\n");
}
