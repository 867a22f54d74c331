//! Why a client cannot be created, and why a request has failed.
//!
//! Scripts match on the messages, so they are those of Go's HTTP client: `Get "URL": dial tcp
//! 127.0.0.1:8500: connect: connection refused`, `Unexpected response code: 500 (BODY)`.

use gocompat::api_errors;

/// Why a request failed; the messages are those of Consul's client.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ClientError {
    /// The request was not sent, because the agent cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    /// The request was sent, but no complete response came; a write may have been applied.
    #[error("{0}")]
    NoResponse(String),
    /// The agent returned an error status.
    #[error("Unexpected response code: {code} ({body})")]
    ErrorStatus {
        /// The status code.
        code: u16,
        /// The body, which explains the error.
        body: String,
    },
    /// The response cannot be parsed.
    #[error("{0}")]
    InvalidResponse(String),
}

/// Why a client cannot be created. No request was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    /// The address has a scheme other than `http`, `https` or `unix`.
    #[error("Unknown protocol scheme: {0}")]
    UnknownScheme(String),
    /// The token file is unreadable or empty.
    #[error("cannot load token file {file}: {why}")]
    TokenFile {
        /// Its path.
        file: String,
        /// What is wrong with it.
        why: String,
    },
    /// The certificates or the key cannot be used.
    #[error("{0}")]
    Tls(String),
    /// A secret cannot be sent in a header.
    #[error("{0}")]
    Secret(String),
}

/// A cause of an error status to which a command reacts in its own way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownCause {
    /// The token lacks the permission `agent:read`.
    LacksAgentRead,
    /// The token lacks the permission `service:read`.
    LacksServiceRead,
    /// The token lacks the permission `service:write`.
    LacksServiceWrite,
    /// ACLs are enabled, but have not been bootstrapped.
    NotBootstrapped,
    /// The agent cannot reach the requested datacenter.
    NoPathToDatacenter,
    /// The agent cannot tell whether the token is valid, because it reaches no leader.
    TokenUnconfirmed,
}

impl ClientError {
    /// The cause of an error status, if it is a known one.
    ///
    /// Consul's API has no error codes, so only the body tells the causes of one status apart.
    pub fn known_cause(&self) -> Option<KnownCause> {
        let ClientError::ErrorStatus { code, body } = self else { return None };

        match code {
            403 if api_errors::lacks_permission(body, "agent:read") => {
                Some(KnownCause::LacksAgentRead)
            }
            403 if api_errors::is_not_bootstrapped(body) => Some(KnownCause::NotBootstrapped),
            403 if body.contains("no leader can confirm the token") => {
                Some(KnownCause::TokenUnconfirmed)
            }
            _ if body.contains(api_errors::NO_PATH_TO_DATACENTER) => {
                Some(KnownCause::NoPathToDatacenter)
            }
            403 if api_errors::lacks_permission(body, "service:read") => {
                Some(KnownCause::LacksServiceRead)
            }
            403 if api_errors::lacks_permission(body, "service:write") => {
                Some(KnownCause::LacksServiceWrite)
            }
            _ => None,
        }
    }

    /// Whether the agent has already said how an operator grants the missing permission.
    pub fn tells_how_to_grant(&self) -> bool {
        matches!(self, ClientError::ErrorStatus { code: 403, body } if body.contains("`rutter nodes grant "))
    }

    pub(crate) fn lacks_agent_read(&self) -> bool {
        self.known_cause() == Some(KnownCause::LacksAgentRead)
    }

    /// Whether the agent has turned the request away, because it has too many connections, requests or writes.
    pub fn is_overload(&self) -> bool {
        matches!(self, ClientError::ErrorStatus { code: 429 | 503, .. })
    }

    /// Whether a retry may succeed: the agent did not respond, is overloaded, or has returned a server error.
    pub fn is_transient(&self) -> bool {
        match self {
            ClientError::Unreachable(_) | ClientError::NoResponse(_) => true,
            ClientError::ErrorStatus { code, .. } => *code >= 500 || self.is_overload(),
            ClientError::InvalidResponse(_) => false,
        }
    }

    /// Whether a write that failed with this error may have been applied.
    pub fn may_have_been_applied(&self) -> bool {
        matches!(self, ClientError::NoResponse(_))
    }
}
