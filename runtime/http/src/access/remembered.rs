//! The token of a finished response, which is neither parsed nor hashed again when its request is repeated.
//!
//! The verdict is not remembered. Each request looks the token up in its own view and at its own time, so there is nothing to
//! invalidate when a policy changes, the token expires or the agent's tokens are replaced.

use crate::call::Call;
use crate::context::Context;
use catalog::acl::Fingerprint;
use catalog::{Authorizer, Token, View};
use rutter_core::Reader;

/// Where the token of a request comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TokenSource {
    Client,
    /// The client has sent none, so the token of this reader applies.
    Agent(Reader),
    /// The client has sent the token for containers, which stands in for tokens that may be replaced at any time.
    Containers,
}

impl TokenSource {
    /// The source of a token that [`Call::check_token`] has not replaced yet.
    pub fn of(call: &Call) -> TokenSource {
        if call.token.is_anonymous() {
            TokenSource::Agent(call.dialect().reader())
        } else if call.context.settings.access.tokens.is_of_containers(&call.token) {
            TokenSource::Containers
        } else {
            TokenSource::Client
        }
    }
}

/// A token, and the permissions for which a response was made.
pub(crate) struct RememberedToken {
    token: Token,
    source: TokenSource,
    permissions: Fingerprint,
}

impl RememberedToken {
    /// Remembers the token of a request, unless anything but the catalog has decided its permissions.
    pub fn of(call: &Call, source: TokenSource, auth: &Authorizer) -> Option<RememberedToken> {
        // ACLs may have been turned on or off since the token was checked.
        let was_enforced = call.caller.is_some();
        if !call.token.is_stored() || auth.is_unknown() || was_enforced != auth.is_enforced() {
            return None;
        }

        Some(RememberedToken { token: call.token.clone(), source, permissions: auth.fingerprint() })
    }

    /// The permissions of a request with the same credentials, if they have not changed.
    ///
    /// This node must have a leader, because the `down_policy` is not applied here.
    pub fn confirm(&self, context: &Context, view: &View) -> Option<Authorizer> {
        let auth = match view.acl_settings() {
            Some(_) => view.authorizer(&self.present(context)?),
            None => view.authorizer(&self.token),
        };

        (auth.fingerprint() == self.permissions).then_some(auth)
    }

    /// The token as presented now; `None` if the agent's own tokens give the request another meaning by now.
    fn present(&self, context: &Context) -> Option<Token> {
        let agent_tokens = &context.settings.access.tokens;
        let mut token = match self.source {
            TokenSource::Client => self.token.clone(),
            TokenSource::Agent(reader) => agent_tokens.of_reader(reader),
            TokenSource::Containers => return None,
        };
        if token.digest() != self.token.digest() || agent_tokens.is_recovery(&token) {
            return None;
        }

        let reader = &context.datacenters.here().reader;
        token.present_at(reader.now());
        // A client agent would otherwise take the token for unused, and drop it first.
        reader.present(&token);
        Some(token)
    }
}
