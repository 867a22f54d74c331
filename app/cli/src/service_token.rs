//! Replaces an operator's token by a token that can register only one service (decision 0072).
//!
//! An agent stores the token of each registration on its disk, and needs it whenever it writes the instance to the
//! catalog. The accessor of the narrow token is derived from the service's name and the operator's token. So no crash leaves
//! another token behind, and the servers can tell whose instances these are. Its secret is random.

use crate::output::text;
use crate::wrapper::trouble::is_refusal;
use client::{Client, ClientError, Query, path};
use http::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// The longest name that a service identity accepts.
const MAX_IDENTITY_NAME: usize = 256;

/// The secret with which to register `services`; `None` if the client's own token is not an operator's.
///
/// There are several names only for a proxy, which also needs the permission for its destination.
pub async fn in_place_of_operator(
    client: &Client,
    services: &[&str],
) -> Result<Option<String>, ClientError> {
    if !is_operator(client, services).await? {
        return Ok(None);
    }

    let accessor = accessor(services, &client.token().unwrap_or_default());
    let token_path = path("/v1/acl/token/", &accessor.to_string());
    let token = match find(client, &token_path).await {
        Ok(Some(token)) => token,
        Ok(None) => {
            let definition = definition(client, accessor, services).await?;
            create(client, "/v1/acl/token", &definition, &token_path).await?
        }
        // ACLs are disabled, so every token has all permissions, and none is stored.
        Err(ClientError::ErrorStatus { code: 401, .. }) => return Ok(None),
        Err(error) => return Err(error),
    };

    Ok(Some(text(&token["SecretID"]).to_owned()))
}

/// A client to use instead of one that would send an operator's saved credentials.
///
/// A token that the user has named is left alone, because existing scripts expect Consul's behaviour.
pub async fn in_place_of_saved(
    client: &Client,
    services: &[&str],
) -> Result<Option<Client>, ClientError> {
    // Saved credentials are chosen by the agent's certificate, so it takes a request to know them.
    if !client.has_token() {
        // The caller's own request will report any error.
        let _ = client.get("/v1/status/leader", &Query::new()).await;
    }

    // If the agent comes up only now, the caller's request must not pick up the saved token after all.
    if !client.has_token() {
        return Ok(Some(client.with_token("")));
    }
    if !client.uses_saved_token() {
        return Ok(None);
    }

    let secret = in_place_of_operator(client, services).await?;
    Ok(secret.map(|secret| client.with_token(&secret)))
}

/// Whether the token may create tokens. It must also be allowed to register, or we would widen its permissions.
async fn is_operator(client: &Client, services: &[&str]) -> Result<bool, ClientError> {
    let mut needed = vec![json!({ "Resource": "acl", "Access": "write" })];
    for service in services {
        needed.push(json!({ "Resource": "service", "Segment": service, "Access": "write" }));
    }

    let body = Value::from(needed).to_string();
    let response =
        match client.request(Method::POST, "/v1/internal/acl/authorize", &Query::new(), body).await
        {
            Ok(response) => response,
            // The route may be blocked. If the token itself is refused, the registration will say so.
            Err(error) if is_refusal(&error) => return Ok(false),
            Err(error) => return Err(error),
        };

    // Without a token of ours, the answer is about the agent's default token, which the agent has anyway.
    let decisions: Vec<Value> = response.parse().unwrap_or_default();
    Ok(client.token().is_some()
        && !decisions.is_empty()
        && decisions.iter().all(|decision| decision["Allow"] == true))
}

fn accessor(services: &[&str], operators_secret: &str) -> Uuid {
    let digest =
        Sha256::digest(format!("registration of {} by {operators_secret}", json!(services)));
    let bytes = digest[..16].try_into().expect("the digest has 32 bytes");

    uuid::Builder::from_custom_bytes(bytes).into_uuid()
}

/// The body that creates the token. For names that a service identity cannot have, this creates a policy.
async fn definition(
    client: &Client,
    accessor: Uuid,
    services: &[&str],
) -> Result<Value, ClientError> {
    let description =
        format!("Registers {} {}", services.join(" and "), model::acl::Token::STAND_IN);

    // A local token can be created while the primary datacenter is unreachable.
    let mut token =
        json!({ "AccessorID": accessor.to_string(), "Description": description, "Local": true });

    if services.iter().all(|service| is_identity_name(service)) {
        token["ServiceIdentities"] =
            services.iter().map(|service| json!({ "ServiceName": service })).collect();
        return Ok(token);
    }

    let name = format!("registration-{accessor}");
    let policy = json!({ "Name": name, "Description": description, "Rules": rules(services) });
    create(client, "/v1/acl/policy", &policy, &path("/v1/acl/policy/name/", &name)).await?;

    token["Policies"] = json!([{ "Name": name }]);
    Ok(token)
}

fn is_identity_name(name: &str) -> bool {
    let is_edge = |character: char| matches!(character, 'a'..='z' | '0'..='9');

    name.len() <= MAX_IDENTITY_NAME
        && name.starts_with(is_edge)
        && name.ends_with(is_edge)
        && name.chars().all(|character| is_edge(character) || matches!(character, '-' | '_'))
}

/// The permissions of service identities, as the rules of a policy.
fn rules(services: &[&str]) -> String {
    let read_all = json!({ "": { "policy": "read" } });
    let mut rules = json!({ "service_prefix": read_all, "node_prefix": read_all });

    for service in services {
        rules["service"][service] = json!({ "policy": "write" });
        rules["service"][format!("{service}-sidecar-proxy")] = json!({ "policy": "write" });
    }
    rules.to_string()
}

/// Reads an object, even while there is no leader.
async fn find(client: &Client, path: &str) -> Result<Option<Value>, ClientError> {
    match client.get_json(path, &Query::new().with_flag("stale", true)).await {
        Ok(object) => Ok(Some(object)),
        // Consul's API reports an absent token with 403.
        Err(error @ ClientError::ErrorStatus { code: 403 | 404, .. }) if is_refusal(&error) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Creates an object, or reads it at `path` if another instance of the service has been faster.
async fn create(
    client: &Client,
    route: &str,
    object: &Value,
    path: &str,
) -> Result<Value, ClientError> {
    match client.put(route, &Query::new(), object.to_string()).await {
        Ok(response) => response.json(),
        Err(error) => client.get_json(path, &Query::new()).await.or(Err(error)),
    }
}
