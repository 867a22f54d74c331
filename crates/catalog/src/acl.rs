//! Access control: the permissions of a token in one view.
//!
//! There are no policies yet: everything is allowed. For tests, which check that every request is
//! authorized, a view can also deny everything, or everything without a token. Requests are authorized
//! by the HTTP APIs and DNS, never by the catalog itself.

use model::{Tenant, Text};

/// The access control of a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acl {
    /// ACLs are disabled: everything is allowed.
    #[default]
    Off,
    /// Nothing is allowed.
    DenyAll,
    /// Everything is allowed with any token, and nothing without one.
    DenyAnonymous,
}

/// The secret of the token that a client sent; empty if it sent none.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Token(Text);

impl Token {
    /// A token with this secret.
    pub fn new(secret: &str) -> Token {
        Token(Text::new(secret))
    }

    /// Whether no secret was sent.
    pub fn is_anonymous(&self) -> bool {
        self.0.is_empty()
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_anonymous() { "Token(none)" } else { "Token(…)" })
    }
}

/// The permissions of a token in one view.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Authorizer {
    tenant: Tenant,
    allow: bool,
}

macro_rules! rights {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        impl Authorizer {
            $($(#[$doc])* pub fn $name(&self, _name: &str) -> bool { self.allow })*
        }
    };
}

rights! {
    /// Whether the token may read the state of the agent on this node.
    agent_read,
    /// Whether the token may change the state of the agent on this node.
    agent_write,
    /// Whether the token may read this node.
    node_read,
    /// Whether the token may write this node.
    node_write,
    /// Whether the token may read this service.
    service_read,
    /// Whether the token may write instances of this service.
    service_write,
    /// Whether the token may read this key.
    key_read,
    /// Whether the token may write this key.
    key_write,
    /// Whether the token may write all keys with this prefix.
    key_write_prefix,
    /// Whether the token may read sessions of this node.
    session_read,
    /// Whether the token may write sessions of this node.
    session_write,
    /// Whether the token may read user events of this name.
    event_read,
    /// Whether the token may send user events of this name.
    event_write,
    /// Whether the token may read prepared queries of this name.
    query_read,
    /// Whether the token may write prepared queries of this name.
    query_write,
}

impl Authorizer {
    pub(crate) fn new(acl: Acl, token: &Token) -> Authorizer {
        let allow = match acl {
            Acl::Off => true,
            Acl::DenyAll => false,
            Acl::DenyAnonymous => !token.is_anonymous(),
        };
        Authorizer { tenant: Tenant::DEFAULT, allow }
    }

    /// Whether the token may manage tokens, and so may see those of others.
    pub fn acl_write(&self) -> bool {
        self.allow
    }

    /// The tenant whose tables the token gives access to.
    pub fn tenant(&self) -> Tenant {
        self.tenant
    }

    /// Whether the token may read the state of the cluster.
    pub fn operator_read(&self) -> bool {
        self.allow
    }

    /// Whether the token may change the cluster.
    pub fn operator_write(&self) -> bool {
        self.allow
    }

    /// Whether the token may read the encryption keys of gossip.
    pub fn keyring_read(&self) -> bool {
        self.allow
    }

    /// Whether the token may change the encryption keys of gossip.
    pub fn keyring_write(&self) -> bool {
        self.allow
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::View;

    #[test]
    fn deny_all_denies_every_token() {
        for (acl, allowed) in [(Acl::Off, true), (Acl::DenyAll, false)] {
            for token in [Token::default(), Token::new("secret")] {
                let authorizer = View::new(acl).authorizer(&token);
                assert_eq!(authorizer.key_read("a"), allowed);
                assert_eq!(authorizer.service_write("web"), allowed);
                assert_eq!(authorizer.operator_read(), allowed);
            }
        }
    }

    #[test]
    fn deny_anonymous_denies_only_requests_without_a_token() {
        let view = View::new(Acl::DenyAnonymous);
        assert!(view.authorizer(&Token::new("secret")).key_read("a"));
        assert!(!view.authorizer(&Token::default()).key_read("a"));
    }

    #[test]
    fn a_secret_is_not_printed() {
        assert_eq!(
            format!("{:?} {:?}", Token::default(), Token::new("abc")),
            "Token(none) Token(…)"
        );
    }
}
