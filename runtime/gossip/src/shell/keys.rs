//! Lists and changes the keys of all members, and lets a node catch up with changes that it has missed.
//!
//! The node at which an operator makes a change connects to each member that is alive. It first lists their keys, and
//! sends the change only if none would refuse it: a key that one member lacks must not be used, and one that a member
//! still uses must not be removed.

use super::Shell;
use super::calls::CallError;
use crate::introduction::Expected;
use crate::keyring::{KeyChange, KeyReport, Keyring, RequestError};
use crate::member::{Member, Status};
use crate::options::Key;
use crate::seal::Ring;
use crate::stream::ReadError;
use crate::wire::{KeyOperation, KeyRequest, Nonce, decode_keys, encode_keys};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a member may take, with the sync of its file.
const MEMBER_TIME: Duration = Duration::from_secs(5);

/// How long all members together may take.
const ROUND_TIME: Duration = Duration::from_secs(30);

/// To how many members this node is connected at a time.
const AT_ONCE: usize = 32;

const NO_RESPONSE: &str = "No response in time";

type Answered = Result<Keyring, String>;

impl Shell {
    /// Lists the keys of all members, and makes a change if there is one. It goes on if the caller gives up.
    pub(crate) async fn manage_keys(self: &Arc<Self>, change: Option<KeyChange>) -> KeyReport {
        let node = Arc::clone(self);
        let managed = self.runtime.spawn(async move { node.list_and_change(change).await });
        managed.await.unwrap_or_else(|_| {
            let stopped = |member| (member, Err(RequestError("This node stops".to_owned())));
            KeyReport { members: self.alive().into_iter().map(stopped).collect(), is_sent: true }
        })
    }

    pub(super) fn alive(&self) -> Vec<Member> {
        let members = self.members.borrow();
        members.iter().filter(|member| member.status == Status::Alive).cloned().collect()
    }

    async fn list_and_change(self: &Arc<Self>, change: Option<KeyChange>) -> KeyReport {
        let _one_at_a_time = self.managing.lock().await;
        let mut members = self.request_all(self.alive(), &KeyOperation::List).await;
        let Some(change) = change else { return KeyReport { members, is_sent: false } };
        let mut is_refused = false;
        for (_, answered) in &mut members {
            match answered.as_ref().map(|keyring| keyring.after(&change)) {
                Ok(Ok(_)) => {}
                Ok(Err(why)) => {
                    *answered = Err(RequestError(why));
                    is_refused = true;
                }
                // A key that only some members have does no harm.
                Err(_) => is_refused |= !matches!(change, KeyChange::Install(_)),
            }
        }
        let versions = members.iter().filter_map(|(_, answered)| answered.as_ref().ok());
        let version = versions.map(|keyring| keyring.version.saturating_add(1)).max();
        let version = match version {
            Some(version) if !is_refused => version,
            _ => return KeyReport { members, is_sent: false },
        };
        let (listed, silent): (Vec<_>, _) = members.into_iter().partition(|one| one.1.is_ok());
        let listed = listed.into_iter().map(|(member, _)| member).collect();
        let mut members = self.request_all(listed, &KeyOperation::Change(change, version)).await;
        members.extend(silent);
        KeyReport { members, is_sent: true }
    }

    async fn request_all(
        self: &Arc<Self>,
        members: Vec<Member>,
        operation: &KeyOperation,
    ) -> Vec<(Member, Result<Keyring, RequestError>)> {
        let request = |node: Arc<Shell>, member: Member| {
            let operation = operation.clone();
            async move {
                match member.id == node.options.id {
                    true => node.execute(operation).await,
                    false => {
                        node.request(member.address, &Expected::Exactly(member.id), operation).await
                    }
                }
            }
        };
        self.for_each(members, request).await
    }

    /// Runs a request for each member, a few at a time.
    pub(super) async fn for_each<
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    >(
        self: &Arc<Self>,
        members: Vec<Member>,
        request: impl Fn(Arc<Shell>, Member) -> F,
    ) -> Vec<(Member, Result<T, RequestError>)> {
        let permits = Arc::new(Semaphore::new(AT_ONCE));
        let end = Instant::now() + ROUND_TIME;
        let start = |member: &Member| {
            let permits = Arc::clone(&permits);
            let request = request(Arc::clone(self), member.clone());
            self.runtime.spawn(async move {
                let limited = async {
                    let _permit = permits.acquire().await;
                    request.await
                };
                timeout_at(end, limited).await
            })
        };
        let requests: Vec<_> = members.iter().map(start).collect();
        let mut answers = Vec::new();
        for (member, request) in members.into_iter().zip(requests) {
            let answered = request.await.ok().and_then(Result::ok);
            let answered = answered.unwrap_or_else(|| Err(NO_RESPONSE.to_owned()));
            answers.push((member, answered.map_err(RequestError)));
        }
        answers
    }

    /// Sends a request with one key after the other, until the node can read it.
    async fn request(
        self: &Arc<Self>,
        to: SocketAddr,
        expected: &Expected,
        operation: KeyOperation,
    ) -> Answered {
        let attempts = async {
            for key in self.keys.keyring().keys {
                match self.request_with(key, to, expected, operation.clone()).await {
                    Ok(Some(answered)) => return answered,
                    Ok(None) | Err(CallError::Read(ReadError::Unreadable(_))) => {}
                    Err(error) => return Err(format!("No response from {to}: {error}")),
                }
            }
            Err("It has none of the keys of this node".to_owned())
        };
        timeout(MEMBER_TIME, attempts).await.unwrap_or_else(|_| Err(NO_RESPONSE.to_owned()))
    }

    /// `None` if the node could not read the request.
    async fn request_with(
        self: &Arc<Self>,
        key: Key,
        to: SocketAddr,
        expected: &Expected,
        operation: KeyOperation,
    ) -> Result<Option<Answered>, CallError> {
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        let ring = Ring::new(std::slice::from_ref(&key));
        let request =
            KeyRequest { nonce, datacenter: self.options.datacenter.clone(), key, operation };
        let (_, response) = self.call(to, expected, &ring, || request.encode()).await?;
        Ok(decode_keys(&nonce, &response).ok())
    }

    /// The response to the request of another node, and the key for it.
    pub(super) async fn answer_keys(&self, bytes: &[u8]) -> io::Result<(Vec<u8>, Arc<Ring>)> {
        let request = KeyRequest::decode(bytes).map_err(io::Error::other)?;
        if !self.keys.keyring().keys.contains(&request.key) {
            return Err(io::Error::other("a request about keys without one of them"));
        }
        let answered = match request.datacenter == self.options.datacenter {
            true => self.execute(request.operation).await,
            false => Err(format!("It is in the datacenter {:?}", self.options.datacenter)),
        };
        Ok((encode_keys(&request.nonce, &answered), Arc::new(Ring::new(&[request.key]))))
    }

    async fn execute(&self, operation: KeyOperation) -> Answered {
        let next = move |old: &Keyring| match operation {
            KeyOperation::Change(change, version) => {
                Ok(Keyring { keys: old.after(&change)?, version: version.max(old.version) })
            }
            _ if old.keys.is_empty() => Err("Keyring is empty (encryption not enabled)".into()),
            KeyOperation::Compare(other) if other.version > old.version => Ok(other),
            KeyOperation::List | KeyOperation::Compare(_) => Ok(old.clone()),
        };
        let keys = self.keys.clone();
        let done =
            spawn_blocking(move || keys.update(next).map_err(|error| error.to_string())).await;
        done.unwrap_or_else(|_| Err("The node stops".to_owned()))
    }

    /// Gives this node and that one the later of their keyrings. Returns whether both have the same version now.
    pub(super) async fn compare_keys(
        self: &Arc<Self>,
        with: SocketAddr,
        expected: &Expected,
    ) -> bool {
        if self.keys.is_empty() || self.options.is_wan {
            return false;
        }
        let compared =
            match self.request(with, expected, KeyOperation::Compare(self.keys.keyring())).await {
                Ok(theirs) => self.execute(KeyOperation::Compare(theirs)).await,
                Err(why) => Err(why),
            };
        compared
            .inspect_err(|why| tracing::debug!(address = %with, why, "keys not compared"))
            .is_ok()
    }
}
