//! Finds out who has signed a request, for both APIs.
//!
//! An access key is either in the configuration, or is a token: its id then names the token's accessor, and its secret is
//! the token's secret. Only servers have the secrets of tokens, so only they can verify the second kind.

use crate::access_key::KeyId;
use crate::signature::{self, SignatureError};
use crate::{AccessKey, Settings};
use catalog::View;
use http::request::Parts;
use jiff::Timestamp;
use model::acl::Secret;
use model::{Tenant, Text};
use rutter_core::{CatalogReader, Consistency};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use tracing::debug;

/// Verifies a request to a service, such as `route53`, and gives the call the token of its key. Returns the region of
/// the signature.
///
/// Each API has its own codes for a bad signature, which `refused` supplies.
pub async fn authenticate<E: From<Problem>>(
    call: &mut Call,
    settings: &Settings,
    service: &str,
    body: &[u8],
    refused: fn(SignatureError) -> E,
) -> Result<Option<Text>, E> {
    let named = signature::key_of(&call.request.head);
    let id = named.filter(|id| !settings.access_keys.contains_key(*id)).and_then(KeyId::parse);

    let Some(id) = id else {
        let head = &call.request.head;
        let region = signature::verify(settings, service, head, body, Timestamp::now());
        let region = region.map_err(refused)?.map(Text::new);

        let token = signature::token_of(settings, head).cloned().or_else(|| token_in_header(head));
        call.act_as(token.as_ref()).await?;
        return Ok(region);
    };

    let is_client_agent = call.context.settings.access.server.is_some();
    if is_client_agent {
        return Err(refused(SignatureError::KeyOfServers));
    }

    let Some(key) = stored_key(&*call.here().reader, id).await? else {
        debug!(key = %id, "request is signed with an access key that does not exist");
        return Err(refused(SignatureError::DeletedKey));
    };
    let region = signature::verify_with(&key, service, &call.request.head, body, Timestamp::now());
    let region = Text::new(region.map_err(refused)?);

    call.act_as(key.acl_token.as_ref()).await?;
    Ok(Some(region))
}

/// The token that a client sends as it would to Consul's API. No client of AWS does, but `rutter access-key` and `curl` can.
fn token_in_header(head: &Parts) -> Option<catalog::Token> {
    let secret = head.headers.get("x-consul-token")?.to_str().ok()?;

    (!secret.is_empty()).then(|| catalog::Token::new(secret))
}

/// The key that a token stands for. Whether the token has expired is checked with its permissions.
async fn stored_key(reader: &dyn CatalogReader, id: KeyId) -> Result<Option<AccessKey>, Problem> {
    let mut secret = secret_of(&reader.view(), id)?;
    if secret.is_none() {
        // The key may just have been created through another server.
        let current = reader.current(Consistency::Default).await?;
        secret = secret_of(&current, id)?;
    }

    Ok(secret.map(|secret| AccessKey {
        secret: secret.0.to_string(),
        token: None,
        expires: None,
        acl_token: Some(catalog::Token::new(&secret.0)),
    }))
}

fn secret_of(view: &View, id: KeyId) -> Result<Option<Secret>, Problem> {
    Ok(view.secret_of(Tenant::DEFAULT, id.accessor)?.cloned())
}

/// The message for a refused token, with what would supply a missing permission.
pub fn refusal(problem: &Problem) -> String {
    let cause = consul_api::error::text(problem);

    match problem {
        Problem::Denied { .. } => format!(
            "{}. Sign the request with a key from `rutter access-key create NAMESPACE`, or give your key a token \
             with this permission in cloud_map.acl_tokens.",
            cause.trim_end_matches('.')
        ),
        _ => cause,
    }
}

/// The message for a key that is not allowed to `read` or `change` a namespace.
pub fn outside_of_key(verb: &str, namespace: &str) -> String {
    format!(
        "This access key may not {verb} the namespace {namespace}. An operator can create a key that may, with \
         `rutter access-key create {namespace}`."
    )
}
