//! Lets a test that writes and reads HTTP/1.1 run against HTTP/2.
//!
//! Each connection carries one request. The bridge translates the framing and answers nothing by itself, so a reset
//! reaches the test as a response that is missing or cut short.

use super::multiplexed::handshake;
use super::*;
use h2::SendStream;
use h2::client::{ResponseFuture as Pending, SendRequest};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

type Reader = BufReader<OwnedReadHalf>;

/// Opens a connection of HTTP/2, and returns a socket that leads to it. Closing the socket closes the connection.
pub async fn connect(running: &Running) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (far, _) = listener.accept().await.unwrap();

    let stream = handshake(running, &["h2"]).await;
    let (sender, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(async move {
        let connection = tokio::spawn(connection);
        translate(far, sender).await;
        connection.abort();
    });
    near
}

async fn translate(socket: TcpStream, mut sender: SendRequest<Bytes>) -> Option<()> {
    let (reader, writer) = socket.into_split();
    let mut reader = BufReader::new(reader);
    let request = read_head(&mut reader).await?;

    let length = request.headers().get(header::CONTENT_LENGTH);
    let length = length.map_or(0, |length| length.to_str().unwrap().parse().unwrap());
    let (response, body) = sender.send_request(request, length == 0).ok()?;

    let responding = tokio::spawn(write_response(response, writer));
    send_body(reader, body, length).await;
    responding.abort();
    Some(())
}

async fn read_head(reader: &mut Reader) -> Option<http::Request<()>> {
    let mut lines = reader.lines();
    let first = lines.next_line().await.ok()??;
    let mut words = first.split(' ');
    let mut request =
        http::Request::builder().method(words.next()?).uri(format!("https://h{}", words.next()?));

    while let Some((name, value)) = lines.next_line().await.ok()??.split_once(": ") {
        if !matches!(name, "Host" | "Connection") {
            request = request.header(name, value);
        }
    }
    Some(request.body(()).unwrap())
}

/// Runs until the test closes its socket, or the server resets the stream.
async fn send_body(mut reader: Reader, mut body: SendStream<Bytes>, mut left: usize) -> Option<()> {
    loop {
        let mut data = Vec::with_capacity(64 << 10);
        if reader.read_buf(&mut data).await.ok()? == 0 {
            return Some(());
        }

        left -= data.len();
        body.send_data(data.into(), left == 0).ok()?;
    }
}

async fn write_response(mut response: Pending, mut writer: OwnedWriteHalf) -> Option<()> {
    while let Some(interim) = poll_fn(|context| response.poll_informational(context)).await {
        writer.write_all(head_of(&interim.ok()?).as_bytes()).await.ok()?;
    }

    let response = response.await.ok()?;
    writer.write_all(head_of(&response).as_bytes()).await.ok()?;

    let mut body = response.into_body();
    while let Some(data) = body.data().await.transpose().ok()? {
        writer.write_all(&data).await.ok()?;
        body.flow_control().release_capacity(data.len()).ok()?;
    }
    Some(())
}

fn head_of<B>(response: &http::Response<B>) -> String {
    let mut head = format!("HTTP/1.1 {}\r\n", response.status());
    for (name, value) in response.headers() {
        head += &format!("{name}: {}\r\n", value.to_str().unwrap());
    }
    head + "\r\n"
}
