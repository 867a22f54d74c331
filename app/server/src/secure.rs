//! Protects a running cluster step by step. The node to which `operator secure` speaks sends each step to all members.
//!
//! No node remembers a run: the next step follows from what the members report (`plan`), so any run continues another.
//!
//! Decision 0069.

mod member;
mod new_node;
mod plan;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::View;
use cluster::invitations::{Host, Inviter};
use config::steps::Step;
use gossip::{Gossip, Status};
use member::Request;
pub use member::{Member, Switches};
use model::acl::Invitation;
use plan::Report;
use rutter_core::{
    AuthorityChange, BoxFuture, Credential, DraftInvitation, JoinInstructions, Progress, Securing,
    SecuringError,
};
use std::sync::Arc;

/// The most members that an error names; the others are counted.
const NAMED_MAX: usize = 5;

/// The length of a new gossip key.
const KEY_BYTES: usize = 32;

/// Sends steps to all members.
pub struct Coordinator {
    own: Arc<Member>,
    gossip: Gossip,
    /// `None` on a client agent.
    inviter: Option<Inviter>,
}

impl Coordinator {
    /// From now on this node answers other coordinators. Must be called within a tokio runtime.
    pub fn start(own: Arc<Member>, gossip: Gossip, inviter: Option<Inviter>) -> Arc<Coordinator> {
        let runtime = tokio::runtime::Handle::current();
        let member = Arc::clone(&own);
        gossip.answer_with(Box::new(move |request| {
            let member = Arc::clone(&member);
            // A task of its own, so that a step is completed also if the connection ends.
            let answering = runtime.spawn(async move {
                let request = serde_json::from_slice(&request)
                    .map_err(|_| "it does not know this step; upgrade it")?;
                Ok(serde_json::json!(member.answer(request).await?).to_string().into_bytes())
            });
            Box::pin(async move {
                let answered = answering.await.unwrap_or_else(|_| Err("it stops".to_owned()));
                answered.map_err(gossip::RequestError)
            })
        }));
        Arc::new(Coordinator { own, gossip, inviter })
    }

    /// The reports of all members after a request; an error unless each has answered.
    async fn request(&self, request: &Request) -> Result<Vec<(String, Report)>, String> {
        let members = self.gossip.members().borrow().clone();
        let failed = members.iter().filter(|member| member.status == Status::Failed);
        let hint =
            "it has failed and would be cut off; start it, or remove it with `rutter force-leave`";
        listed(failed.map(|member| format!("{}: {hint}", member.name)).collect())?;
        let mut reports = Vec::new();
        let mut errors = Vec::new();
        for (member, answer) in
            self.gossip.request_all(serde_json::json!(request).to_string().into_bytes()).await
        {
            match answer
                .map_err(|error| error.to_string())
                .and_then(|bytes| serde_json::from_slice(&bytes).map_err(|error| error.to_string()))
            {
                Ok(report) => reports.push((member.name.to_string(), report)),
                Err(why) => errors.push(format!("{}: {why}", member.name)),
            }
        }
        listed(errors).map(|()| reports)
    }

    async fn take_step(&self, credential: Credential, name: &str) -> Result<(), String> {
        let reports = self.request(&Request::default()).await?;
        let step = match plan::next(&reports)? {
            Some(step) if step.name() == name => step,
            _ if Step::all().any(|step| {
                step.name() == name && reports.iter().all(|(_, it)| it.steps.has(step))
            }) =>
            {
                return Ok(());
            }
            _ => return Err(format!("{name:?} is not the next step")),
        };
        let mut request = Request { step: Some(step), ..Request::default() };
        let authority = &self.own.renewal.authority;
        match step {
            // Otherwise each server would make a key.
            Step::Certificates => {
                drop(authority.authority().await.map_err(|error| error.to_string())?)
            }
            Step::NewRoot if reports.iter().all(|(_, it)| !it.steps.has(step)) => {
                self.replace_root(credential).await?
            }
            Step::AcceptKey => request.key = self.gossip_key()?,
            _ => {}
        }
        self.request(&request).await.map(drop)
    }

    /// A root that existed before the command may be the operator's own, and stays.
    async fn replace_root(&self, credential: Credential) -> Result<(), String> {
        if self.own.config.connect.first.key.is_some() {
            return Ok(());
        }
        let authority = &self.own.renewal.authority;
        let settings =
            authority.authority().await.map_err(|error| error.to_string())?.settings.clone();
        let change = AuthorityChange { settings, rotates: true, ..AuthorityChange::default() };
        authority.configure(credential, change).await.map_err(|error| error.to_string())
    }

    /// This node's key from an earlier run, or a new one.
    fn gossip_key(&self) -> Result<String, String> {
        if let Some(key) = self.own.keys.keyring().keys.first() {
            return Ok(STANDARD.encode(key.bytes()));
        }
        let mut bytes = [0; KEY_BYTES];
        getrandom::fill(&mut bytes)
            .map_err(|error| format!("the system has no random numbers: {error}"))?;
        Ok(STANDARD.encode(bytes))
    }
}

/// An error with these causes, if there are any.
fn listed(mut causes: Vec<String>) -> Result<(), String> {
    if causes.len() > NAMED_MAX {
        let others = causes.split_off(NAMED_MAX).len();
        causes.push(format!("and {others} more"));
    }
    if causes.is_empty() { Ok(()) } else { Err(causes.join("\n")) }
}

impl Securing for Coordinator {
    fn progress(&self) -> BoxFuture<'_, Result<Progress, SecuringError>> {
        Box::pin(async move {
            let reports = self.request(&Request::default()).await.map_err(SecuringError)?;
            let next = plan::next(&reports).map_err(SecuringError)?.map(Step::name);
            let done = |(name, it): (String, Report)| {
                (name, it.steps.done.into_iter().map(Step::name).collect())
            };
            Ok(Progress { members: reports.into_iter().map(done).collect(), next })
        })
    }

    fn advance<'s>(
        &'s self,
        credential: Credential,
        step: &'s str,
    ) -> BoxFuture<'s, Result<(), SecuringError>> {
        Box::pin(async move { self.take_step(credential, step).await.map_err(SecuringError) })
    }

    fn files_for_new_node(
        &self,
        is_server: bool,
    ) -> BoxFuture<'_, Result<Vec<(String, String)>, SecuringError>> {
        Box::pin(async move { self.own.prepared_files(is_server).await })
    }

    fn https_port(&self) -> Option<u16> {
        self.own.https_port()
    }

    fn draft_invitation<'s>(
        &'s self,
        view: &'s View,
        terms: Invitation,
        instructions: JoinInstructions,
    ) -> BoxFuture<'s, Result<DraftInvitation, SecuringError>> {
        Box::pin(async move {
            // An obstacle is reported now, to the operator, and not later on the new machine.
            self.own.provisions(terms.grant.role).await?;

            let inviter = self
                .inviter
                .as_ref()
                .ok_or_else(|| SecuringError("only a server creates invitations".to_owned()))?;
            inviter.draft(view, terms, &instructions)
        })
    }
}
