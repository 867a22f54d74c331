//! Creates the first management token, or another one for an operator who can write to a server's data directory.

use super::super::json::FieldPath;
use super::body::{self, Need};
use super::scope::{self, Scope};
use super::{forbidden, token};
use catalog::Watch;
use catalog::acl::Change;
use gocompat::json::Json;
use model::acl::{GLOBAL_MANAGEMENT, Kind, Links, Secret, Token};
use model::{Index, Text};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// The file that allows one more bootstrap if it contains the index of the last one.
const RESET_FILE: &str = "acl-bootstrap-reset";

fn decode(json: &Json) -> Result<Text, Problem> {
    let at = FieldPath::root("BootstrapRequest");
    let mut secret = Text::default();
    body::members(json, "api.BootstrapRequest", &mut |key, value| match key {
        "bootstrapsecret" => at.text("BootstrapSecret", value, &mut secret).map(|()| true),
        _ => Ok(false),
    })?;
    Ok(secret)
}

/// `PUT /v1/acl/bootstrap`.
pub async fn bootstrap(mut call: Call) -> Result<Answer, Problem> {
    let secret = body::read(&mut call, "Request decoding failed", Need::Optional, decode).await?;
    let limit = call.context.settings.hold_limit;
    tokio::time::timeout(limit, until_enabled(&call)).await.unwrap_or(Ok(()))?;
    super::primary::go(&mut call).await?;
    let file = reset_file(&call);
    let specified = match &file {
        Some(file) => read_reset(file).await,
        None => None,
    };
    let change = scope::commit(&call, |scope| plan(scope, &secret, specified)).await?;
    tracing::info!(is_reset = specified.is_some(), "management token created by a bootstrap");
    if specified.is_some()
        && let Some(file) = file
        && let Err(error) = tokio::fs::remove_file(&file).await
    {
        tracing::warn!(file = %file.display(), %error, "cannot remove the used reset file");
    }
    scope::respond(&call, change, None).await
}

/// Waits for the built-in policies, which a new leader creates. Scripts bootstrap as soon as there is one.
async fn until_enabled(call: &Call) -> Result<(), Problem> {
    let watch = Watch::Acl(call.authorizer().tenant());
    let changes = call.requested_datacenter()?.reader.subscribe(&[watch]);
    while !scope::evaluate(call, |scope| Ok(has_built_in_policies(scope))).await? {
        changes.changed().await;
    }
    Ok(())
}

fn has_built_in_policies(scope: &Scope) -> bool {
    scope.objects.get(Kind::Policy.key(GLOBAL_MANAGEMENT)).is_some()
}

/// The path of the reset file. A client agent has none: its administrator is not that of the cluster.
fn reset_file(call: &Call) -> Option<PathBuf> {
    let identity = &call.context.identity;
    let is_here = call.remote.is_none() && !call.is_forwarded();
    let has_one = identity.server && is_here && !identity.data_dir.is_empty();
    has_one.then(|| Path::new(&identity.data_dir).join(RESET_FILE))
}

async fn read_reset(file: &Path) -> Option<Index> {
    let text = tokio::fs::read(file).await.and_then(|bytes| algorithms::text::read(&bytes[..]));
    let error = match text.map(|text| text.trim().parse()) {
        Ok(Ok(index)) => return Some(Index(index)),
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::error!(file = %file.display(), error, "cannot read the index in the reset file");
    None
}

fn plan(scope: &Scope, secret: &Text, specified: Option<Index>) -> Result<Change, Stop> {
    let reset = scope.objects.bootstrapped();
    let refused = match specified {
        _ if !has_built_in_policies(scope) => {
            Problem::invalid("the leader has not enabled ACLs; set acl.enabled on all servers")
        }
        None if reset.0 > 0 => forbidden(format!(
            "Permission denied: ACL bootstrap no longer allowed (reset index: {})",
            reset.0
        )),
        Some(specified) if reset.0 > 0 && specified != reset => Problem::Invalid(format!(
            "Invalid bootstrap reset index (specified {}, reset index: {})",
            specified.0, reset.0
        )),
        _ => {
            let token = Token {
                accessor: Uuid::new_v4(),
                description: "Bootstrap Token (Global Management)".into(),
                links: Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() },
                created: scope.now,
                ..Token::default()
            };
            return Ok(Change::Bootstrap { token, secret: new_secret(scope, secret)?, reset });
        }
    };
    Err(refused.into())
}

fn new_secret(scope: &Scope, given: &Text) -> Result<Secret, Problem> {
    if given.is_empty() {
        return Ok(Secret(Uuid::new_v4().to_string().into()));
    }
    let checked = token::check_id(scope, given).map(|()| Secret(given.clone()));
    checked.map_err(|why| Problem::Invalid(format!("Invalid Token: BootstrapSecret {why}")))
}
