//! Requests of the node's user to other members, over TCP. This crate interprets only that for the time.

use super::Shell;
use super::calls::CallError;
use crate::RequestError;
use crate::introduction::Expected;
use crate::member::{Member, Status};
use crate::wire::{Nonce, UserRequest, decode_answer, encode_answer};
use algorithms::sync::lock;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// How long a member may take.
const MEMBER_TIME: Duration = Duration::from_secs(10);

/// The request for the time of a member, which this crate answers itself.
const CLOCK: &[u8] = b"clock";

/// A member's response, or why there is none. On the wire, the reason is only a text.
type Reply = Result<Vec<u8>, String>;

/// This node's response to a request, or its refusal.
pub type Answered = Result<Vec<u8>, RequestError>;

/// Answers the requests of other nodes. It runs on the thread of gossip, so it must not block.
pub type Answerer =
    Box<dyn Fn(Vec<u8>) -> Pin<Box<dyn Future<Output = Answered> + Send>> + Send + Sync>;

impl Shell {
    pub(crate) async fn send_to_all(
        self: &Arc<Self>,
        body: Vec<u8>,
    ) -> Vec<(Member, Result<Vec<u8>, RequestError>)> {
        self.for_each(self.alive(), move |node, member| node.send_to(member, body.clone())).await
    }

    pub(crate) async fn send_to_named(self: &Arc<Self>, name: &str, body: Vec<u8>) -> Answered {
        let is_named = |member: &&Member| member.name == name && member.status == Status::Alive;
        let member = self.members.borrow().iter().find(is_named).cloned();
        let member = member.ok_or_else(|| RequestError("it is not alive".to_owned()))?;

        Arc::clone(self).send_to(member, body).await.map_err(RequestError)
    }

    pub(crate) async fn read_clocks(self: &Arc<Self>) -> Vec<(Member, Result<i64, RequestError>)> {
        let read = async |node: Arc<Shell>, member| {
            let sent = wall_clock_ms();
            let response = node.send_to(member, CLOCK.to_vec()).await;
            let time =
                response.ok().and_then(|bytes| bytes.try_into().ok()).map(i64::from_be_bytes);
            let time = time.ok_or("it does not respond")?;
            // The member has read its clock at some moment during the exchange.
            Ok(time.saturating_sub(time.max(sent).min(wall_clock_ms())))
        };
        self.for_each(self.alive(), read).await
    }

    async fn send_to(self: Arc<Self>, member: Member, body: Vec<u8>) -> Reply {
        if member.id == self.options.id {
            return self.execute_for_user(body).await;
        }
        match timeout(MEMBER_TIME, self.send_request(&member, body)).await {
            Ok(Ok(answered)) => answered,
            Ok(Err(error)) => Err(format!("no response from {}: {error}", member.address)),
            Err(_) => Err("no response in time".to_owned()),
        }
    }

    async fn send_request(
        self: &Arc<Self>,
        to: &Member,
        body: Vec<u8>,
    ) -> Result<Reply, CallError> {
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        let request = UserRequest { nonce, datacenter: self.options.datacenter.clone(), body };
        let expected = Expected::Exactly(to.id);
        let (_, response) =
            self.call(to.address, &expected, &self.keys.ring(), || request.encode()).await?;
        Ok(decode_answer(&nonce, &response)
            .unwrap_or_else(|_| Err("it does not accept this node".to_owned())))
    }

    /// The response to the request of another node.
    pub(super) async fn answer_user(&self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let request = UserRequest::decode(bytes).map_err(io::Error::other)?;
        let answered = match request.datacenter == self.options.datacenter {
            true => self.execute_for_user(request.body).await,
            false => Err(format!("it is in the datacenter {:?}", self.options.datacenter)),
        };
        Ok(encode_answer(&request.nonce, &answered))
    }

    async fn execute_for_user(&self, body: Vec<u8>) -> Reply {
        if body == CLOCK {
            return Ok(wall_clock_ms().to_be_bytes().to_vec());
        }

        let of_topic = lock(&self.topics).iter().find_map(|(topic, answerer)| {
            body.strip_prefix(*topic).map(|rest| answerer(rest.to_vec()))
        });
        let answering = match of_topic {
            Some(answering) => answering,
            None => self.answerer.get().ok_or("it is still starting")?(body),
        };

        answering.await.map_err(|RequestError(reason)| reason)
    }
}

fn wall_clock_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
