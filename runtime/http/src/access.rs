//! Finds out who sends a request, before its handler runs. What the token may do is decided by `catalog::acl`.
//!
//! | to find | look in |
//! |---|---|
//! | the limits of a token | `quotas` |
//! | the requests that a client agent passes to its server | `forward` |
//! | the line that records a request | `audit` |
//! | the check of a repeated read's token | `remembered` |
//!
//! Decision 0028.

pub mod audit;
pub mod forward;
pub mod quotas;
pub(crate) mod remembered;
mod remotes;

use crate::admission::Class;
use crate::call::Call;
use crate::context::Context;
use crate::problem::{Problem, Unverified};
use algorithms::sync::lock;
use catalog::acl::Lack;
use catalog::acl::machines::{Machine, how_to_grant};
use catalog::{Authorizer, Token, View};
use http::HeaderName;
use rutter_core::{AgentTokens, Consistency, LeaderContact};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A second token, whose holder may learn which rule withholds something from the first.
const INSPECTOR: HeaderName = HeaderName::from_static("x-rutter-explain-token");

/// The settings of access control that concern only this agent.
#[derive(Debug, Clone, Default)]
pub struct AccessSettings {
    /// The agent's own tokens.
    pub tokens: AgentTokens,
    /// What happens while no leader confirms tokens.
    pub down_policy: DownPolicy,
    /// After this time without a leader, the `down_policy` applies to known tokens too.
    pub token_ttl: Duration,
    /// Where requests are recorded.
    pub audit: Option<Arc<dyn audit::AuditLog>>,
    /// On a client agent, the API of its server.
    pub server: Option<Arc<dyn rutter_core::ServerApi>>,
}

/// What happens while no leader confirms tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DownPolicy {
    /// Tokens keep their last known permissions, and unknown ones are refused.
    #[default]
    ExtendCache,
    /// All tokens are refused.
    Deny,
    /// Everything is allowed, except managing ACLs.
    Allow,
}

/// The tokens of a request, for its error and its audit line, which outlive its [`Call`].
#[derive(Debug, Default)]
pub struct Caller {
    /// With the accessor that it had when it was checked; the request may delete it.
    token: Mutex<(Token, Option<uuid::Uuid>)>,
    inspector: Option<Token>,
}

impl Caller {
    /// The permissions of the request's token.
    pub fn permissions(&self, view: &View) -> Authorizer {
        view.authorizer(&lock(&self.token).0)
    }

    /// The public id of the request's token.
    pub fn accessor(&self) -> Option<uuid::Uuid> {
        lock(&self.token).1
    }

    /// Whether it may learn which rules decide.
    pub fn may_inspect(&self, view: &View) -> bool {
        let other = || self.inspector.as_ref().is_some_and(|it| view.authorizer(it).acl_read());
        self.permissions(view).acl_read() || other()
    }

    /// Adds to a refusal which token lacks the right and, for those who may read ACLs, why.
    pub fn explain(&self, problem: Problem, context: &Context) -> Problem {
        let view = context.datacenters.here().reader.view();
        let unknown = || match view.acl(model::Tenant::DEFAULT).bootstrapped().0 {
            0 => Problem::Unverified(Unverified::NotBootstrapped),
            _ => Problem::Unverified(Unverified::Unknown),
        };
        let (right, name, mut denial) = match problem {
            Problem::Denied { right, name, denial } => (right, name, denial.unwrap_or_default()),
            Problem::Unverified(Unverified::Unknown) => return unknown(),
            other => return other,
        };
        let permissions = self.permissions(&view);
        if permissions.is_unknown() {
            return unknown();
        }

        denial.accessor = permissions.accessor();
        if let Some(missing) = Lack::named(right, &name) {
            if self.may_inspect(&view) {
                denial.reason = Some(permissions.reason(missing.resource, &name, missing.access));
            }

            if denial.advice.is_none() {
                let machine = denial.accessor.and_then(|id| machine_of(context, &view, id));
                denial.advice = machine.map(|machine| how_to_grant(&machine, &missing));
            }
        }
        Problem::Denied { right, name, denial: Some(denial) }
    }
}

/// The machine whose grants reach a token, by the name that `rutter nodes grant` takes.
fn machine_of(context: &Context, view: &View, accessor: uuid::Uuid) -> Option<String> {
    // Anybody can send requests without a token, and must not make a server search its records.
    if accessor == model::acl::ANONYMOUS {
        return None;
    }

    // A client agent has no records, and knows only its own machine.
    if context.settings.access.tokens.is_grantee(accessor) {
        return Some(context.identity.node_name.to_string());
    }
    Some(Machine::granting_to(view, accessor)?.record.name.to_string())
}

impl Call {
    /// The time of day, which a wrong clock of this machine does not change.
    pub fn now(&self) -> jiff::Timestamp {
        jiff::Timestamp::from_millisecond(self.here().reader.now().0.cast_signed())
            .unwrap_or_default()
    }

    /// Gives a request without a token the agent's, and checks the token if that needs no server. `None` if
    /// [`Call::confirm_token`] must follow.
    pub fn check_token(&mut self) -> Option<Result<(), Problem>> {
        self.replace_token_of_containers();

        if self.must_reach_datacenter() { None } else { self.check_in_view() }
    }

    fn check_in_view(&mut self) -> Option<Result<(), Problem>> {
        let shared = Arc::clone(&self.shared);
        let remote = self.remote.clone();
        let settings = &shared.context.settings.access;
        let reader = &remote
            .as_ref()
            .map_or(shared.context.datacenters.here(), |remote| &remote.access)
            .reader;
        let view = reader.view();
        let is_known = reader.is_complete() && view.index().0 > 0;
        if view.acl_settings().is_none() && is_known {
            return Some(Ok(()));
        }
        // The tokens in the configuration of a server are not for the clients of its agents.
        if self.token.is_anonymous() && !self.is_forwarded() {
            self.token = settings.tokens.of_reader(self.dialect().reader());
        }
        self.token.present_at(shared.context.datacenters.here().reader.now());
        let is_recovery = settings.tokens.is_recovery(&self.token) && !self.is_forwarded();
        if is_recovery {
            self.token.recover(shared.context.identity.node_name.as_str());
        }
        reader.present(&self.token);
        let permissions = view.authorizer(&self.token);
        self.remember_token(permissions.accessor());
        let inspector = self.caller.as_ref().and_then(|caller| caller.inspector.as_ref());
        let is_inspector_new = inspector.inspect(|it| reader.present(it)).is_some_and(|it| {
            view.is_filtered() && view.authorizer(it).is_unknown() && reader.contact().has_leader
        });
        let is_open = !self.is_identified && self.dialect().is_open(self.endpoint);
        if is_recovery || !permissions.is_enforced() || is_open {
            return Some(Ok(()));
        }
        let is_down = || {
            let LeaderContact { has_leader, age } = reader.contact();
            !has_leader && age > settings.token_ttl
        };
        if settings.down_policy != DownPolicy::ExtendCache && is_down() {
            return Some(self.without_leader());
        }
        (!permissions.is_unknown() && !is_inspector_new).then(|| self.count_write(&permissions))
    }

    /// Checks a token that this node does not know, and which may just have been created through another.
    pub async fn confirm_token(&mut self) -> Result<(), Problem> {
        if self.remote.is_some() {
            self.reach_datacenter().await?;
            if let Some(checked) = self.check_in_view() {
                return checked;
            }
        }

        // Only a leader can say that a token does not exist, but any server can tell a client agent that it does. After a
        // restart, the agent has to ask for all its clients' tokens again.
        let reader = Arc::clone(&self.here().reader);
        if !reader.contact().has_leader {
            reader.tokens_resolved().await;
            if let Some(checked) = self.check_in_view() {
                return checked;
            }
        }

        let Ok(view) = reader.current(Consistency::Default).await else {
            return self.check_in_view().unwrap_or_else(|| self.without_leader());
        };

        let permissions = view.authorizer(&self.token);
        self.must_be_known(&permissions)?;
        self.remember_token(permissions.accessor());
        self.count_write(&permissions)
    }

    /// Goes on with the token that a dialect has found for the request's own credentials; without one, with the
    /// agent's. For endpoints that are open until then.
    pub async fn act_as(&mut self, token: Option<&Token>) -> Result<(), Problem> {
        if let Some(token) = token {
            self.token = token.clone();
        }
        self.is_identified = true;
        match self.check_token() {
            Some(checked) => checked,
            None => self.confirm_token().await,
        }
    }

    /// Rejects a token that does not exist or has expired.
    pub fn must_be_known(&self, permissions: &Authorizer) -> Result<(), Problem> {
        if permissions.is_unknown() {
            Err(Problem::Unverified(Unverified::Unknown))
        } else {
            Ok(())
        }
    }

    fn without_leader(&mut self) -> Result<(), Problem> {
        if self.context.settings.access.down_policy != DownPolicy::Allow
            || self.remote.is_some()
            || self.is_forwarded()
        {
            return Err(Problem::Unverified(Unverified::NoLeader));
        }
        self.token.leave_unchecked();
        self.remember_token(None);
        Ok(())
    }

    fn count_write(&self, permissions: &Authorizer) -> Result<(), Problem> {
        if self.class == Class::Write && !self.is_forwarded() {
            self.quotas.admit_write(permissions)
        } else {
            Ok(())
        }
    }

    fn remember_token(&mut self, accessor: Option<uuid::Uuid>) {
        let caller = self.caller.take();
        let inspector = || {
            let mut token = Token::new(self.request.head.headers.get(INSPECTOR)?.to_str().ok()?);
            token.present_at(self.here().reader.now());
            Some(token)
        };
        let caller = caller
            .unwrap_or_else(|| Arc::new(Caller { inspector: inspector(), ..Caller::default() }));
        *lock(&caller.token) = (self.token.clone(), accessor);
        self.caller = Some(caller);
    }
}
