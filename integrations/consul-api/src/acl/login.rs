//! Exchanges the proof of another system for a token, and deletes that token.

use super::super::json::FieldPath;
use super::auth_method::{self, JWT};
use super::body::{self, Need};
use super::scope::{self, Scope};
use super::{admit, binding_rule, forbidden, token};
use crate::jwt::{self, Config};
use catalog::acl::Change;
use gocompat::json::Json;
use gocompat::quote;
use http::StatusCode;
use model::acl::{AuthMethod, Links, Token};
use model::{Text, TextMap};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use std::collections::BTreeMap;

/// The body of a login.
#[derive(Default)]
struct Given {
    method: Text,
    proof: Text,
    meta: Option<TextMap>,
}

fn decode(json: &Json) -> Result<Given, Problem> {
    let at = FieldPath::root("ACLLoginParams");
    let mut given = Given::default();
    body::members(json, "structs.ACLLoginParams", &mut |key, value| {
        match key {
            "authmethod" => at.text("AuthMethod", value, &mut given.method)?,
            "bearertoken" => at.text("BearerToken", value, &mut given.proof)?,
            "meta" => at.map("Meta", value, &mut given.meta)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(given)
}

impl Given {
    fn method(&self, scope: &Scope) -> Result<AuthMethod, Stop> {
        let absent =
            || forbidden(format!("ACL not found: auth method {} not found", quote(&self.method)));
        Ok(auth_method::find(scope, &self.method).ok_or_else(absent)?.clone())
    }

    fn description(&self) -> Text {
        let pairs = self.meta.iter().flat_map(|meta| meta.iter());
        let meta: BTreeMap<_, _> =
            pairs.map(|(key, value)| (key.as_str(), value.as_str())).collect();
        match meta.is_empty() {
            true => "token created via login".into(),
            false => format!("token created via login: {}", serde_json::json!(meta)).into(),
        }
    }
}

/// `POST /v1/acl/login`. A token in the request is ignored.
pub async fn login(mut call: Call) -> Result<Answer, Problem> {
    let given =
        body::read(&mut call, "Failed to decode request body", Need::Required, decode).await?;
    let (method, now) =
        scope::evaluate(&call, |scope| Ok((given.method(scope)?, scope.now))).await?;
    if method.kind != JWT {
        let name = quote(&method.name);
        let kind = quote(&method.kind);
        let text = format!(
            "auth method {name} has the type {kind}, but only the type \"jwt\" supports logins"
        );
        return Err(Problem::Unsupported(text));
    }
    let config = Config::parse(&method.config).map_err(Problem::Invalid)?;
    let now_s = i64::try_from(now.0 / 1000).unwrap_or(i64::MAX);
    let claims =
        jwt::verify(&config, &call.state(jwt::KeySets::default), &given.proof, now_s).await;
    let claims = claims.map_err(Problem::Invalid)?;
    let plan = |scope: &Scope| {
        if given.method(scope)? != method {
            return Err(Problem::invalid(
                "the auth method was changed during the login; try again",
            )
            .into());
        }
        let links =
            binding_rule::bind(scope, &method, &config, &claims, &call.context.identity.datacenter);
        let links = links.map_err(Problem::Invalid)?;
        if links == Links::default() {
            return Err(forbidden("Permission denied").into());
        }
        let token = Token {
            description: given.description(),
            links,
            is_local: method.token_locality != "global",
            auth_method: method.name.clone(),
            expires: method.max_token_ttl.positive().map(|_| scope.now.after(method.max_token_ttl)),
            ..Token::default()
        };
        token::issue(scope, token)
    };
    scope::respond(&call, scope::commit(&call, plan).await?, None).await
}

/// `POST /v1/acl/logout`, which needs no right but the token itself.
pub async fn logout(call: Call) -> Result<Answer, Problem> {
    admit(&call)?;
    if call.token.is_anonymous() {
        let text = "Supplied token does not exist".to_owned();
        return Err(Problem::Own { status: StatusCode::UNAUTHORIZED, code: "", text });
    }
    let plan = |scope: &Scope| {
        let row = scope.objects.presented(&call.token).ok_or_else(|| forbidden("ACL not found"))?;
        match row.token().is_some_and(|token| !token.auth_method.is_empty()) {
            true => Ok(Change::Remove(row.key())),
            false => Err(forbidden("Permission denied: token wasn't created via login").into()),
        }
    };
    scope::respond(&call, scope::commit(&call, plan).await?, None).await
}
