//! Creates, changes and deletes auth methods.
//!
//! Logins need the type `jwt`. The type `kubernetes` is only stored, so that the tools that write it keep working.

use super::super::json::FieldPath;
use super::body::{self, Need, is_name};
use super::scope::{self, Scope};
use super::token::MIN_TTL;
use crate::jwt::Config;
use gocompat::duration;
use gocompat::json::Json;
use model::Text;
use model::acl::{AuthMethod, Kind, Object};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::Value;

/// The type of auth methods with which clients can log in.
pub const JWT: &str = "jwt";

/// The longest name of an auth method.
const MAX_NAME: usize = 128;

pub(super) fn decode(json: &Json) -> Result<AuthMethod, Problem> {
    let at = FieldPath::root("ACLAuthMethod");
    let mut method = AuthMethod { config: "{}".into(), ..AuthMethod::default() };
    body::members(json, "structs.ACLAuthMethod", &mut |key, value| {
        match key {
            "name" => at.text("Name", value, &mut method.name)?,
            "type" => at.text("Type", value, &mut method.kind)?,
            "displayname" => at.text("DisplayName", value, &mut method.display_name)?,
            "description" => at.text("Description", value, &mut method.description)?,
            "maxtokenttl" => body::duration(&at, "MaxTokenTTL", value, &mut method.max_token_ttl)?,
            "tokenlocality" => at.text("TokenLocality", value, &mut method.token_locality)?,
            // It formats the names of tokens, which rutter's tokens do not have.
            "tokennameformat" => at.text("TokenNameFormat", value, &mut Text::default())?,
            "config" => {
                if at.object("Config", value, "map[string]interface {}")?.is_some() {
                    method.config = value.canonical().into();
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(method)
}

/// `PUT /v1/acl/auth-method` and `PUT /v1/acl/auth-method/:name`. Both create or replace.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let mut given =
        body::read(&mut call, "AuthMethod decoding failed", Need::Required, decode).await?;
    if !call.rest.is_empty() {
        given.name = body::id_in_path(&call, &given.name, "AuthMethod Name")?;
    }
    // The issuer is contacted only for a caller who may write.
    let checked = scope::evaluate(&call, |scope| {
        scope.must_write()?;
        Ok(completed(scope, given.clone())?)
    });
    let given = checked.await?;
    check_config(&given).await.map_err(invalid)?;
    scope::write(&call, |scope| {
        let is_new = find(scope, &given.name).is_none();
        scope.put(Object::AuthMethod(completed(scope, given.clone())?), is_new, None)
    })
    .await
}

/// `DELETE /v1/acl/auth-method/:name`, which deletes its binding rules and tokens too.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    scope::delete(&call, Kind::AuthMethod, "auth method name", |_, _| Ok(())).await
}

/// The auth method with a name.
pub(super) fn find<'v>(scope: &Scope<'v>, name: &str) -> Option<&'v AuthMethod> {
    match &scope.objects.get(Kind::AuthMethod.key(name))?.claim {
        Object::AuthMethod(method) => Some(method),
        _ => None,
    }
}

fn invalid(why: impl std::fmt::Display) -> Problem {
    Problem::Invalid(format!("Invalid Auth Method: {why}"))
}

/// Validates all but the configuration, and takes a missing type from the stored auth method.
fn completed(scope: &Scope, mut method: AuthMethod) -> Result<AuthMethod, Problem> {
    check_name(&method.name)?;
    if let Some(old) = find(scope, &method.name) {
        if !method.kind.is_empty() && method.kind != old.kind {
            return Err(Problem::invalid("the Type field of an Auth Method is immutable"));
        }
        method.kind = old.kind.clone();
    }
    if !matches!(method.kind.as_str(), JWT | "kubernetes") {
        return Err(invalid("Type should be one of: [jwt kubernetes]"));
    }
    if method.max_token_ttl.0 != 0 && method.max_token_ttl.0 < MIN_TTL.0 {
        let [ttl, least] = [method.max_token_ttl.0, MIN_TTL.0].map(duration::format);
        return Err(Problem::Invalid(format!("MaxTokenTTL {ttl} cannot be less than {least}")));
    }
    match method.token_locality.as_str() {
        "" | "local" | "global" => Ok(method),
        _ => Err(invalid("TokenLocality should be one of 'local' or 'global'")),
    }
}

async fn check_config(method: &AuthMethod) -> Result<(), String> {
    if method.kind == JWT {
        let remote = Config::parse(&method.config)?.remote().cloned();
        return match remote {
            Some(remote) => remote.check().await,
            None => Ok(()),
        };
    }
    let config: Value = serde_json::from_str(&method.config).map_err(|why| why.to_string())?;
    let is_missing = |name: &&str| config[name].as_str().is_none_or(str::is_empty);
    match ["Host", "CACert", "ServiceAccountJWT"].into_iter().find(is_missing) {
        Some(name) => Err(format!("Config.{name} is required")),
        None => Ok(()),
    }
}

pub(super) fn check_name(name: &str) -> Result<(), Problem> {
    if name.is_empty() {
        return Err(invalid("no Name is set"));
    } else if !is_name(name, MAX_NAME) {
        return Err(invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed"));
    }
    Ok(())
}
