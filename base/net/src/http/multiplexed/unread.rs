//! Receives the rest of a request's body that the service has not read, for example because it has refused the token.
//!
//! The engine resets a stream whose response ends before its request. RFC 9113 allows that (section 8.1), but curl 7.88
//! then reports an error of the protocol and discards the response.

use bytes::Bytes;
use h2::RecvStream;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The longest time for which a response waits for the end of its request.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// The body as the service has it. When it is dropped, it goes back to [`Unread`].
pub(in crate::http) struct LentBody(Option<Loan>);

struct Loan {
    body: RecvStream,
    lender: oneshot::Sender<RecvStream>,
}

/// What the service has left of a body.
pub(super) struct Unread(Option<oneshot::Receiver<RecvStream>>);

/// Lends a body to the service.
pub(super) fn lend(body: RecvStream) -> (LentBody, Unread) {
    if body.is_end_stream() {
        return (LentBody(None), Unread(None));
    }

    let (lender, returned) = oneshot::channel();
    (LentBody(Some(Loan { body, lender })), Unread(Some(returned)))
}

impl LentBody {
    /// The next bytes, or `None` at the end of the body.
    pub async fn next(&mut self) -> Result<Option<Bytes>, h2::Error> {
        match &mut self.0 {
            Some(loan) => receive(&mut loan.body).await,
            None => Ok(None),
        }
    }
}

impl Drop for LentBody {
    fn drop(&mut self) {
        if let Some(Loan { body, lender }) = self.0.take()
            && !body.is_end_stream()
        {
            let _unwanted_after_the_response = lender.send(body);
        }
    }
}

impl Unread {
    /// Reads the body to its end, unless the service is still reading it.
    pub async fn discard(self) {
        let Some(mut returned) = self.0 else { return };
        let Ok(mut body) = returned.try_recv() else { return };

        let reading = async { while let Ok(Some(_)) = receive(&mut body).await {} };
        let _a_slow_client_gets_the_reset = timeout(MAX_DELAY, reading).await;
    }
}

/// Takes the next bytes, and lets the client send as many more.
async fn receive(body: &mut RecvStream) -> Result<Option<Bytes>, h2::Error> {
    let Some(data) = body.data().await.transpose()? else { return Ok(None) };

    body.flow_control().release_capacity(data.len())?;
    Ok(Some(data))
}
