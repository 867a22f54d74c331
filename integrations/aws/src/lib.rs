//! AWS Cloud Map and Route 53.
//!
//! `cloud_map` and `route53` are the APIs, which share `settings`, `authentication` and `names`. `naming` has the names in DNS,
//! `probes` the health checks, and `findings` reports what these two cannot serve. `block` reads the configuration, and
//! `extension` applies it. `access_key` is the command for keys. The rows are in the catalog.
//!
//! Decision 0020.

mod access_key;
mod authentication;
mod block;
pub mod cloud_map;
mod extension;
mod findings;
pub(crate) mod names;
mod naming;
mod probes;
pub mod route53;
mod settings;
mod signature;

pub use extension::INTEGRATION;
pub use naming::CloudMapDns;
pub use settings::{AccessKey, Settings, SharedSettings, Signatures};
pub use signature::SignatureError;

use catalog::cloud_map::CloudMapError;
use catalog::{Outcome, Rejection, Reply};
use http::HeaderValue;
use http::header::HeaderName;
use model::Text;
use rutter_http::problem::Problem;

/// The header in which SDKs expect the id of the request.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// The largest body of a request, in bytes.
pub const BODY_MAX: usize = 1 << 20;

/// The id of a request as AWS writes it. The server's own ids become UUIDs with the same digits.
pub fn request_id(id: &HeaderValue) -> HeaderValue {
    let uuid = uuid::Uuid::try_parse_ascii(id.as_bytes()).ok();
    let text = uuid.map(|uuid| HeaderValue::from_str(uuid.hyphenated().encode_lower(&mut [0; 36])));
    text.and_then(Result::ok).unwrap_or_else(|| id.clone())
}

/// The id that a change replies with, which is empty if it has none; or why the catalog rejected the change.
pub(crate) fn id_of(outcome: Outcome) -> Result<Result<Text, CloudMapError>, Problem> {
    match outcome {
        Outcome::Done(mut replies) => match replies.pop() {
            Some(Reply::Id(id)) => Ok(Ok(id)),
            _ => Ok(Ok(Text::EMPTY)),
        },
        Outcome::Refused(Rejection::CloudMap(rejection)) => Ok(Err(rejection)),
        Outcome::Refused(refusal) => Err(Problem::Refused { prefix: "", refusal: refusal.into() }),
    }
}
