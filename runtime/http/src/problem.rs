//! Errors of requests. Each dialect maps them to its own statuses, codes and texts.

use catalog::acl::quotas::Exceeded;
use catalog::acl::{Forbidden, Lack};
use catalog::copies::TooManyCopies;
use catalog::{NotCached, Rejection};
use http::StatusCode;
use net::http::BodyError;
use rutter_core::{BackupError, CertificateError};
use rutter_core::{Denied, MembershipError, ReadError, RegisterError, WriteError};

/// Why a request fails. The texts are written by the dialect's endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// The request is malformed. The text says what is wrong or missing.
    Bad(String),
    /// The body cannot be parsed.
    Decode(String),
    /// The request is well-formed but cannot be carried out.
    Invalid(String),
    /// The object does not exist.
    Absent(String),
    /// The feature is disabled or does not exist.
    Disabled(&'static str),
    /// The API has this endpoint, but this version does not support it.
    Unsupported(String),
    /// The token lacks a right.
    Denied {
        /// The right, such as `key:write`.
        right: &'static str,
        /// The name that the right was required for.
        name: String,
        /// Which token lacks it, once the request's caller has added that.
        denial: Option<Box<Denial>>,
    },
    /// The token is not accepted.
    Unverified(Unverified),
    /// The write would exceed a quota of the token.
    OverQuota {
        /// The quota's name.
        quota: model::Text,
        /// The key of the limit.
        limit: &'static str,
        /// The message.
        text: String,
    },
    /// A body is larger than a setting allows.
    OverLimit {
        /// The size, in bytes.
        size: u64,
        /// The limit, in bytes.
        limit: usize,
        /// The setting's name within `limits`.
        setting: &'static str,
    },
    /// Something else is too large. The text says what.
    TooLarge(String),
    /// An error that only one dialect has.
    Own {
        /// The status of the response.
        status: StatusCode,
        /// The error's code in that API; empty if its errors have none.
        code: &'static str,
        /// The message.
        text: String,
    },
    /// There is no endpoint at this path.
    NoEndpoint(String),
    /// The endpoint does not support this method.
    WrongMethod(String),
    /// The configuration blocks this path.
    Blocked,
    /// The client's address may only read.
    Restricted,
    /// Too many clients request large responses.
    Overloaded(Overload),
    /// The datacenter does not exist or is not reachable.
    NoPathToDatacenter,
    /// The body could not be read.
    Body(BodyError),
    /// The catalog could not be read.
    Read(ReadError),
    /// The catalog could not be written.
    Write(WriteError),
    /// The catalog rejected the write.
    Refused {
        /// The beginning of the message; may be empty.
        prefix: &'static str,
        /// The reason.
        refusal: Box<Rejection>,
    },
    /// The agent rejected the registration.
    Register(RegisterError),
}

/// Which token lacks a right, and why.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Denial {
    /// Why the request needs the right, if that is not evident.
    pub cause: Option<String>,
    /// Its public id, if it has one.
    pub accessor: Option<uuid::Uuid>,
    /// The deciding rule, for those who may read ACLs.
    pub reason: Option<String>,
    /// How an operator supplies the right, if the token belongs to a machine.
    pub advice: Option<String>,
}

/// Why a token is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unverified {
    /// It does not exist, or has expired.
    Unknown,
    /// No token exists yet.
    NotBootstrapped,
    /// No leader can confirm it.
    NoLeader,
}

/// Why a request for a large response was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overload {
    /// The queue is full.
    QueueFull,
    /// The request waited too long in the queue.
    TimedOut,
}

/// Why the evaluation of a read stopped.
pub enum Stop {
    /// This node does not have the data. Obtain it and evaluate the read again.
    NotCached(NotCached),
    /// The request fails.
    Problem(Problem),
}

impl Problem {
    /// The request is malformed.
    pub fn bad(text: impl Into<String>) -> Problem {
        Problem::Bad(text.into())
    }

    /// The request cannot be carried out.
    pub fn invalid(text: impl Into<String>) -> Problem {
        Problem::Invalid(text.into())
    }

    /// The request is about a past that is no longer known.
    pub fn gone(text: impl Into<String>) -> Problem {
        Problem::Own { status: StatusCode::GONE, code: "", text: text.into() }
    }

    /// The token lacks a right.
    pub fn denied(right: &'static str, name: &str) -> Problem {
        Problem::Denied { right, name: name.to_owned(), denial: None }
    }

    /// Adds to a missing right why the request needs it. The text follows "because".
    pub fn because(mut self, cause: String) -> Problem {
        if let Problem::Denied { denial, .. } = &mut self {
            denial.get_or_insert_default().cause = Some(cause);
        }
        self
    }

    /// Adds to a missing right a better remedy than to grant it.
    pub fn advising(mut self, advice: String) -> Problem {
        if let Problem::Denied { denial, .. } = &mut self {
            denial.get_or_insert_default().advice = Some(advice);
        }
        self
    }

    /// Returns an error unless the right is there.
    pub fn unless(allowed: bool, right: &'static str, name: &str) -> Result<(), Problem> {
        if allowed { Ok(()) } else { Err(Problem::denied(right, name)) }
    }

    /// Whether the request is refused because of its token.
    pub fn is_about_token(&self) -> bool {
        matches!(self, Problem::Denied { .. } | Problem::Unverified(_) | Problem::OverQuota { .. })
    }

    /// Whether the server is overloaded, so that the same request may succeed later.
    pub fn is_temporary(&self) -> bool {
        let write = matches!(self, Problem::Write(WriteError::Busy));
        let rate = matches!(self, Problem::OverQuota { limit: "writes_per_second", .. });
        write || rate || matches!(self, Problem::Overloaded(_) | Problem::Body(BodyError::Busy))
    }
}

impl Stop {
    /// Separates missing rows from the other results, for [`rutter_core::evaluate`].
    pub fn if_cached<T>(result: Result<T, Stop>) -> catalog::IfCached<Result<T, Problem>> {
        match result {
            Ok(value) => Ok(Ok(value)),
            Err(Stop::Problem(problem)) => Ok(Err(problem)),
            Err(Stop::NotCached(missing)) => Err(missing),
        }
    }

    /// The error for a caller that obtains no more data.
    pub fn into_problem(self) -> Problem {
        match self {
            Stop::Problem(problem) => problem,
            Stop::NotCached(missing) => missing.into(),
        }
    }
}

impl From<NotCached> for Problem {
    fn from(NotCached(rows): NotCached) -> Problem {
        ReadError::NotCached(rows).into()
    }
}

impl From<TooManyCopies> for Problem {
    fn from(error: TooManyCopies) -> Problem {
        Problem::TooLarge(error.to_string())
    }
}

impl From<NotCached> for Stop {
    fn from(not_held: NotCached) -> Stop {
        Stop::NotCached(not_held)
    }
}

impl From<Problem> for Stop {
    fn from(problem: Problem) -> Stop {
        Stop::Problem(problem)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Problem {
        Problem::Body(error)
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Problem {
        Problem::Read(error)
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Problem {
        let WriteError::Denied(denied) = error else { return Problem::Write(error) };
        match *denied {
            Denied::Lacks(lack) => lack.into(),
            Denied::UnknownToken => Problem::Unverified(Unverified::Unknown),
            Denied::OverQuota(exceeded) => exceeded.into(),
            Denied::Agent(text) => Problem::Own {
                status: StatusCode::FORBIDDEN,
                code: "",
                text: format!("Permission denied: {text}"),
            },
        }
    }
}

impl From<Lack> for Problem {
    fn from(lack: Lack) -> Problem {
        Problem::denied(lack.right(), &lack.name)
    }
}

impl From<Exceeded> for Problem {
    fn from(Exceeded { quota, limit, text }: Exceeded) -> Problem {
        Problem::OverQuota { quota, limit, text }
    }
}

impl From<Forbidden> for Stop {
    fn from(forbidden: Forbidden) -> Stop {
        match forbidden {
            Forbidden::Lacks(lack) => Stop::Problem(lack.into()),
            Forbidden::NotCached(rows) => rows.into(),
        }
    }
}

impl From<MembershipError> for Problem {
    fn from(error: MembershipError) -> Problem {
        match error {
            MembershipError::NoLeader => ReadError::NoLeader.into(),
            other => Problem::Invalid(other.to_string()),
        }
    }
}

impl From<RegisterError> for Problem {
    fn from(error: RegisterError) -> Problem {
        Problem::Register(error)
    }
}

impl From<CertificateError> for Problem {
    fn from(error: CertificateError) -> Problem {
        match error {
            CertificateError::Refused(text) => Problem::Bad(text),
            other => Problem::Invalid(other.to_string()),
        }
    }
}

impl From<BackupError> for Problem {
    fn from(error: BackupError) -> Problem {
        match error {
            BackupError::Read(error) => error.into(),
            BackupError::Write(error) => error.into(),
            BackupError::Refused(text) => Problem::Invalid(text),
            BackupError::Busy => Problem::Own {
                status: StatusCode::SERVICE_UNAVAILABLE,
                code: "",
                text: error.to_string(),
            },
        }
    }
}
