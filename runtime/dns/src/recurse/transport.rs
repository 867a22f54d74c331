//! Sends a query to a recursor, with the clients of the `domain` crate.
//!
//! Each query over UDP has a random id and a socket of its own, so also a random port. Only a response with the same id
//! and question from the recursor's address is accepted.

use super::message::{MAX_OVER_UDP, Query};
use super::recursor::RecursorFailure;
use bytes::Bytes;
use domain::base::iana::OptionCode;
use domain::base::message::CopyRecordsError;
use domain::base::message_builder::AdditionalBuilder;
use domain::base::opt::{ComposeOptData, LongOptData, UnknownOptData};
use domain::base::wire::Composer;
use domain::base::{Header, Message};
use domain::net::client::protocol::{AsyncConnect, AsyncDgramRecv, AsyncDgramSend, UdpConnect};
use domain::net::client::request::{
    ComposeRequest, Error, GetResponse, RequestMessage, RequestMessageMulti, SendRequest,
};
use domain::net::client::{dgram, stream};
use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{Interest, ReadBuf};
use tokio::net::{TcpStream, UdpSocket};

/// More than any timeout of a recursor, which the caller enforces.
const NO_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a query and waits for the response, without a time limit.
pub(super) async fn exchange(
    recursor: SocketAddr,
    query: &Query,
) -> Result<Bytes, RecursorFailure> {
    let request = Request::new(query).map_err(|_| RecursorFailure::Malformed)?;
    let received = match query.udp_size {
        Some(_) => over_udp(recursor, request).await,
        None => over_tcp(recursor, request).await,
    };
    received.map_err(failure)
}

async fn over_udp(recursor: SocketAddr, request: Request) -> Result<Bytes, Error> {
    let mut config = dgram::Config::new();
    config.set_max_retries(0);
    config.set_read_timeout(NO_TIMEOUT);
    config.set_udp_payload_size(None);
    config.set_recv_size(MAX_OVER_UDP.into());
    let unreachable = |error: io::Error| Error::StreamReadError(error.into());
    let socket = Arc::new(UdpConnect::new(recursor).connect().await.map_err(unreachable)?);
    let connection = dgram::Connection::with_config(Connected(Arc::clone(&socket)), config);
    let mut pending = connection.send_request(request);
    tokio::select! {
        received = pending.get_response() => return Ok(received?.into_octets()),
        // The host reports that nothing listens there, which does not wake the receiver.
        _ = socket.ready(Interest::ERROR) => {}
    }
    match socket.take_error() {
        Ok(None) => Ok(pending.get_response().await?.into_octets()),
        Ok(Some(error)) | Err(error) => Err(unreachable(error)),
    }
}

async fn over_tcp(recursor: SocketAddr, request: Request) -> Result<Bytes, Error> {
    let connected = TcpStream::connect(recursor).await;
    let stream = connected.map_err(|error| Error::StreamWriteError(error.into()))?;
    let (connection, transport) =
        stream::Connection::<Request, RequestMessageMulti<Vec<u8>>>::new(stream);
    let mut pending = connection.get_request(request);
    tokio::select! {
        biased;
        received = pending.get_response() => return Ok(received?.into_octets()),
        // The recursor closed the connection, perhaps after its response.
        () = transport.run() => {}
    }
    Ok(pending.get_response().await?.into_octets())
}

/// A connected socket, for one request.
#[derive(Debug, Clone)]
struct Connected(Arc<UdpSocket>);

impl AsyncConnect for Connected {
    type Connection = Connected;
    type Fut = Ready<io::Result<Connected>>;

    fn connect(&self) -> Self::Fut {
        ready(Ok(self.clone()))
    }
}

impl AsyncDgramRecv for Connected {
    fn poll_recv(&self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.0.poll_recv(cx, buf)
    }
}

impl AsyncDgramSend for Connected {
    fn poll_send(&self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.0.poll_send(cx, buf)
    }
}

fn failure(error: Error) -> RecursorFailure {
    match error {
        Error::Dgram(error) => match error.kind() {
            dgram::QueryErrorKind::Timeout => RecursorFailure::Silent,
            _ => RecursorFailure::Unreachable,
        },
        Error::StreamReadTimeout => RecursorFailure::Silent,
        Error::WrongReplyForQuery | Error::MessageParseError | Error::ShortMessage => {
            RecursorFailure::Malformed
        }
        _ => RecursorFailure::Unreachable,
    }
}

/// A request for the client of the `domain` crate, which sends it as it is: over TCP, the client would add an option.
#[derive(Debug, Clone)]
struct Request(RequestMessage<Vec<u8>>);

impl Request {
    fn new(query: &Query) -> Result<Request, Error> {
        let message = Message::from_octets(query.message()).map_err(|_| Error::ShortMessage)?;
        let mut request = RequestMessage::new(message)?;
        if let Some(dnssec) = query.dnssec() {
            request.set_udp_payload_size(query.udp_size.unwrap_or(MAX_OVER_UDP));
            request.set_dnssec_ok(dnssec);
            for (code, data) in query.options() {
                request.add_opt(&UnknownOptData::new(OptionCode::from_int(code), data)?)?;
            }
        }
        Ok(Request(request))
    }
}

impl ComposeRequest for Request {
    fn append_message<Target: Composer>(
        &self,
        target: Target,
    ) -> Result<AdditionalBuilder<Target>, CopyRecordsError> {
        self.0.append_message(target)
    }

    fn to_message(&self) -> Result<Message<Vec<u8>>, Error> {
        self.0.to_message()
    }

    fn to_vec(&self) -> Result<Vec<u8>, Error> {
        self.0.to_vec()
    }

    fn header(&self) -> &Header {
        self.0.header()
    }

    fn header_mut(&mut self) -> &mut Header {
        self.0.header_mut()
    }

    fn set_udp_payload_size(&mut self, _: u16) {}

    fn set_dnssec_ok(&mut self, _: bool) {}

    fn add_opt(&mut self, _: &impl ComposeOptData) -> Result<(), LongOptData> {
        Ok(())
    }

    fn is_answer(&self, answer: &Message<[u8]>) -> bool {
        self.0.is_answer(answer)
    }

    fn dnssec_ok(&self) -> bool {
        self.0.dnssec_ok()
    }
}
