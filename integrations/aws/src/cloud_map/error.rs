//! The errors of the API, with their codes, statuses and texts.
//!
//! SDKs act on the code. Tools such as Terraform also match texts, so those that are known from AWS are kept exactly.

use crate::{SignatureError, authentication};
use catalog::cloud_map::{ATTRIBUTES_MAX, CloudMapError, Quota, TAGS_MAX};
use http::StatusCode;
use model::cloud_map::OperationKind;
use net::http::BodyError;
use rutter_core::{ReadError, WriteError};
use rutter_http::problem::Problem;

/// Why a request fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    pub message: String,
    /// The members that the model has for this code, besides the message.
    pub members: Vec<(&'static str, String)>,
    /// The status, if it is not that of the code.
    status: Option<StatusCode>,
}

/// Defines the codes, each with the status that AWS sends and the status in the service model.
macro_rules! codes {
    ($($name:ident $sent:literal $modelled:literal,)*) => {
        /// The name of an error's shape.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Code {
            $($name,)*
        }

        impl Code {
            pub fn name(self) -> &'static str {
                match self {
                    $(Code::$name => stringify!($name),)*
                }
            }

            fn statuses(self) -> (u16, u16) {
                match self {
                    $(Code::$name => ($sent, $modelled),)*
                }
            }
        }
    };
}

codes! {
    InvalidInput 400 400,
    NamespaceAlreadyExists 400 400,
    NamespaceNotFound 400 404,
    ServiceAlreadyExists 400 400,
    ServiceNotFound 400 404,
    InstanceNotFound 400 404,
    OperationNotFound 400 404,
    DuplicateRequest 400 409,
    ResourceInUse 400 409,
    ResourceLimitExceeded 400 400,
    RequestLimitExceeded 400 429,
    CustomHealthNotFound 400 404,
    ResourceNotFoundException 400 404,
    TooManyTagsException 400 400,
    ServiceAttributesLimitExceededException 400 400,
    ThrottlingException 400 400,
    UnknownOperationException 400 400,
    SerializationException 400 400,
    MissingAuthenticationTokenException 403 403,
    IncompleteSignatureException 403 403,
    UnrecognizedClientException 403 403,
    ExpiredTokenException 403 403,
    InvalidSignatureException 403 403,
    AccessDeniedException 403 403,
    InternalFailure 500 500,
    ServiceUnavailable 503 503,
}

impl Error {
    pub fn new(code: Code, message: impl Into<String>) -> Error {
        Error { code, message: message.into(), members: Vec::new(), status: None }
    }

    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(Code::InvalidInput, message)
    }

    /// Returns `InvalidInput` if a rule is violated.
    pub fn invalid_if(is_violated: bool, message: &str) -> Result<(), Error> {
        if is_violated { Err(Error::invalid(message)) } else { Ok(()) }
    }

    /// Adds a member, unless it is empty.
    pub fn with(mut self, name: &'static str, value: &str) -> Error {
        self.members.extend((!value.is_empty()).then(|| (name, value.to_owned())));
        self
    }

    pub fn status(&self, is_modelled: bool) -> StatusCode {
        let (sent, modelled) = self.code.statuses();
        let of_code = StatusCode::from_u16(if is_modelled { modelled } else { sent });
        self.status.unwrap_or(of_code.expect("the table has valid statuses"))
    }

    /// The error for a change that the catalog rejected.
    ///
    /// `resource` is the name or ARN in the request, and `service_arn` makes the ARN for the id of a service.
    pub fn of(
        rejection: &CloudMapError,
        resource: &str,
        service_arn: impl Fn(&str) -> String,
    ) -> Error {
        use CloudMapError as Why;
        use Code::*;
        let duplicate = |kind: &str, id: &str, state: &str| {
            let text = format!("Another operation of type {kind} and id {id} {state}");
            Error::new(DuplicateRequest, text).with("DuplicateOperationId", id)
        };
        match rejection {
            Why::NoNamespace(id) => {
                Error::new(NamespaceNotFound, format!("No namespace exists with id {id}"))
            }
            Why::NoService(id) => {
                Error::new(ServiceNotFound, format!("No service exists with id {id}"))
            }
            Why::NoInstance(id) => Error::no_instance(id),
            Why::NoCustomHealth(id) => Error::new(
                CustomHealthNotFound,
                format!("Service {id} was created without HealthCheckCustomConfig"),
            ),
            Why::NamespaceExists(id, request) => {
                let error = Error::new(
                    NamespaceAlreadyExists,
                    format!("Namespace {resource} already exists: {id}"),
                );
                error.with("CreatorRequestId", request).with("NamespaceId", id)
            }
            Why::ServiceExists(id, request) => {
                let error = Error::new(
                    ServiceAlreadyExists,
                    format!("Service {resource} already exists: {id}"),
                );
                error
                    .with("CreatorRequestId", super::services::given_token(request))
                    .with("ServiceId", id)
                    .with("ServiceArn", &service_arn(id))
            }
            Why::InProgress(kind, id) => duplicate(operation_name(*kind), id, "is in progress"),
            Why::TokenUsed(kind, id) => duplicate(operation_name(*kind), id, "has completed"),
            Why::TokenUsedForService(id) => duplicate("CreateService", id, "has completed"),
            Why::HasServices => Error::new(
                ResourceInUse,
                "Namespace has associated services; delete the services before deleting the namespace",
            ),
            Why::HasInstances => Error::new(
                ResourceInUse,
                "Service contains registered instances; delete the instances before deleting the service",
            ),
            Why::OverQuota(quota, limit) => over_quota(*quota, *limit),
            Why::TooManyTags => {
                let text = format!("A resource can have at most {TAGS_MAX} tags");
                Error::new(TooManyTagsException, text).with("ResourceName", resource)
            }
            Why::TooManyAttributes => Error::new(
                ServiceAttributesLimitExceededException,
                format!("A service can have at most {ATTRIBUTES_MAX} attributes"),
            ),
            Why::NotPrivate | Why::VpcHasZone(_) | Why::NoVpc | Why::LastVpc => {
                Error::invalid(rejection.to_string())
            }
        }
    }

    /// The error for an access key that may not `read` or `change` a namespace.
    pub fn outside_of_key(verb: &str, namespace: &str) -> Error {
        Error::new(Code::AccessDeniedException, authentication::outside_of_key(verb, namespace))
    }

    pub fn no_instance(id: &str) -> Error {
        Error::new(Code::InstanceNotFound, format!("The service has no instance with id {id}"))
    }
}

fn operation_name(kind: OperationKind) -> &'static str {
    match kind {
        OperationKind::CreateNamespace => "CreateNamespace",
        OperationKind::UpdateNamespace | OperationKind::ChangeVpcs => "UpdateNamespace",
        OperationKind::DeleteNamespace => "DeleteNamespace",
        OperationKind::UpdateService => "UpdateService",
        OperationKind::RegisterInstance => "RegisterInstance",
        OperationKind::DeregisterInstance => "DeregisterInstance",
    }
}

fn over_quota(quota: Quota, limit: u64) -> Error {
    let (what, key) = match quota {
        Quota::Namespaces => ("namespaces in a region", "max_namespaces"),
        Quota::Services => ("services in a namespace", "max_services"),
        Quota::ServiceInstances => ("instances in a service", "max_service_instances"),
        Quota::NamespaceInstances => ("instances in a namespace", "max_namespace_instances"),
    };
    let text = format!(
        "There can be at most {limit} {what}; delete one, or raise cloud_map.{key} on the server"
    );
    Error::new(Code::ResourceLimitExceeded, text)
}

impl From<SignatureError> for Error {
    fn from(error: SignatureError) -> Error {
        let code = match error {
            SignatureError::Missing => Code::MissingAuthenticationTokenException,
            SignatureError::Incomplete(_) => Code::IncompleteSignatureException,
            SignatureError::UnknownKey
            | SignatureError::DeletedKey
            | SignatureError::KeyOfServers => Code::UnrecognizedClientException,
            SignatureError::Expired => Code::ExpiredTokenException,
            SignatureError::Invalid(_) => Code::InvalidSignatureException,
        };
        Error::new(code, error.to_string())
    }
}

/// SDKs repeat a request after `ThrottlingException` and after statuses from 500 on.
impl From<&Problem> for Error {
    fn from(problem: &Problem) -> Error {
        let unavailable = |why: String| Error::new(Code::ServiceUnavailable, why);
        let denied = |why: &str| Error::new(Code::AccessDeniedException, why);
        match problem {
            _ if problem.is_temporary() => Error::new(Code::ThrottlingException, "Rate exceeded"),
            Problem::Body(error @ BodyError::TooLarge(_)) => Error {
                status: Some(StatusCode::PAYLOAD_TOO_LARGE),
                ..Error::new(Code::SerializationException, error.to_string())
            },
            Problem::Body(error) => Error::new(Code::SerializationException, error.to_string()),
            Problem::OverQuota { text, .. } => {
                Error::new(Code::ResourceLimitExceeded, text.clone())
            }
            _ if problem.is_about_token() => denied(&authentication::refusal(problem)),
            Problem::Blocked => denied("The endpoint is blocked by the server's configuration"),
            Problem::Restricted => denied("The server does not accept writes from this address"),
            Problem::Read(error @ (ReadError::NoLeader | ReadError::Stopped)) => {
                unavailable(error.to_string())
            }
            Problem::Write(error @ WriteError::TooLarge { .. }) => {
                Error::invalid(error.to_string())
            }
            Problem::Write(error) => unavailable(error.to_string()),
            Problem::Read(error) => Error::new(Code::InternalFailure, error.to_string()),
            Problem::Refused { refusal, .. } => {
                Error::new(Code::InternalFailure, refusal.to_string())
            }
            other => Error::new(Code::InternalFailure, format!("{other:?}")),
        }
    }
}
