//! Receives the rest of a request's body that the service has not read, for example because it has refused the token.
//!
//! The engine resets a stream whose response ends before its request. RFC 9113 allows that (section 8.1), but curl 7.88
//! then reports an error of the protocol and discards the response.
//!
//! A client that sends `Expect: 100-continue` is invited to send its body when the service begins to read it, as in
//! HTTP/1.1. If the service refuses the request before that, the body is never sent.

use crate::http::socket::LINGER_LIMIT;
use bytes::Bytes;
use h2::RecvStream;
use http::{HeaderMap, header};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The longest time for which a response waits for the end of its request, and the longest silence after that.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// The body as the service has it. When it is dropped, it goes back to [`Unread`].
pub(in crate::http) struct LentBody(Option<Loan>);

struct Loan {
    body: RecvStream,
    lender: oneshot::Sender<RecvStream>,
    /// Reports the first read, if the client waits for an invitation.
    first_read: Option<oneshot::Sender<()>>,
}

/// What the service has left of a body.
#[derive(Default)]
pub(super) struct Unread {
    returned: Option<oneshot::Receiver<RecvStream>>,
    rest: Option<RecvStream>,
    first_read: Option<oneshot::Receiver<()>>,
    /// Whether the client holds its body back until it gets `100 Continue`.
    awaits_invitation: bool,
}

/// Lends the body of a request with these headers to the service.
pub(super) fn lend(body: RecvStream, headers: &HeaderMap) -> (LentBody, Unread) {
    if body.is_end_stream() {
        return (LentBody(None), Unread::default());
    }

    let expectation = headers.get(header::EXPECT);
    let awaits_invitation =
        expectation.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let (report_read, first_read) = awaits_invitation.then(oneshot::channel).unzip();

    let (lender, returned) = oneshot::channel();
    let loan = Loan { body, lender, first_read: report_read };
    let unread = Unread { returned: Some(returned), rest: None, first_read, awaits_invitation };
    (LentBody(Some(loan)), unread)
}

impl LentBody {
    /// The next bytes, or `None` at the end of the body.
    pub async fn next(&mut self) -> Result<Option<Bytes>, h2::Error> {
        let Some(loan) = &mut self.0 else { return Ok(None) };

        if let Some(first_read) = loan.first_read.take() {
            let _unwanted_after_the_response = first_read.send(());
        }
        receive(&mut loan.body).await
    }
}

impl Drop for LentBody {
    fn drop(&mut self) {
        if let Some(Loan { body, lender, .. }) = self.0.take()
            && !body.is_end_stream()
        {
            let _unwanted_after_the_response = lender.send(body);
        }
    }
}

impl Unread {
    /// Is ready at most once, when the caller must send `100 Continue`.
    pub fn poll_invitation(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(first_read) = &mut self.first_read else { return Poll::Pending };
        let is_read = ready!(Pin::new(first_read).poll(context)).is_ok();
        self.first_read = None;
        if !is_read {
            return Poll::Pending;
        }

        self.awaits_invitation = false;
        Poll::Ready(())
    }

    /// Whether the client still waits for `100 Continue`, which the caller must then send.
    pub fn take_invitation(&mut self) -> bool {
        std::mem::take(&mut self.awaits_invitation)
    }

    /// Reads the body to its end if that takes only a moment, unless the service is still reading it.
    pub async fn discard_before_response(&mut self) {
        self.rest = self.returned.take().and_then(|mut returned| returned.try_recv().ok());

        if !self.awaits_invitation {
            self.discard(MAX_DELAY).await;
        }
    }

    /// Keeps the stream open after the response while the client still sends, for as long as HTTP/1.1 does.
    pub async fn linger(&mut self) {
        self.discard(LINGER_LIMIT).await;
    }

    async fn discard(&mut self, limit: Duration) {
        let Some(body) = &mut self.rest else { return };

        let reading =
            async { while let Ok(Ok(Some(_))) = timeout(MAX_DELAY, receive(body)).await {} };
        let _a_slow_client_gets_the_reset = timeout(limit, reading).await;
    }
}

/// Takes the next bytes, and lets the client send as many more.
async fn receive(body: &mut RecvStream) -> Result<Option<Bytes>, h2::Error> {
    let Some(data) = body.data().await.transpose()? else { return Ok(None) };

    body.flow_control().release_capacity(data.len())?;
    Ok(Some(data))
}
