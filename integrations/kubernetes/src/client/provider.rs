//! Resolves the `auth-provider` of a kubeconfig to a plain token, where that token has no expiry.
//!
//! The library panics if such a token is no valid header value, for example because a command ends it with a line feed.
//! It checks the tokens that expire, so those are left to it.

use super::ApiError;
use super::plugin::{RUN_LIMIT, standard_output};
use jiff::{SignedDuration, Timestamp};
use kube::config::AuthInfo;
use serde_json::Value;
use std::collections::HashMap;
use tokio::process::Command;
use tokio::time::timeout;

/// A stored token is left to the library if it lasts this long. The library runs the command in its last minute.
const MIN_LIFETIME: SignedDuration = SignedDuration::from_secs(120);

/// Where kubectl looks for the token in a command's output if there is no `token-key`.
const DEFAULT_POINTER: &str = "/access_token";

type Settings = HashMap<String, String>;

/// Replaces the user's provider by its token. As in the library, that token comes before the user's own.
pub async fn resolve(user: &mut AuthInfo) -> Result<(), ApiError> {
    let Some(provider) = &user.auth_provider else { return Ok(()) };

    let token = match (provider.name.as_str(), provider.config.get("id-token")) {
        ("oidc" | "gcp", Some(token)) => Some(token.clone()),
        ("gcp", None) => token_of_command(&provider.config)
            .await
            .map_err(|why| ApiError::new(format!("the command of the auth-provider: {why}")))?,
        _ => None,
    };

    if let Some(token) = token {
        user.token = Some(token.into());
        user.token_file = None;
        user.password = None;
        user.auth_provider = None;
    }
    Ok(())
}

/// Runs the command in `cmd-path`. Returns `None` if it is left to the library.
async fn token_of_command(settings: &Settings) -> Result<Option<String>, ApiError> {
    let Some(program) = settings.get("cmd-path") else { return Ok(None) };
    let key = settings.get("token-key");
    if has_stored_token(settings) || (key.is_some() && settings.contains_key("expiry-key")) {
        return Ok(None);
    }

    let pointer = match key.map(|key| json_pointer(key)) {
        Some(Some(pointer)) => pointer,
        // Only the library knows the rest of JSONPath.
        Some(None) => return Ok(None),
        None => DEFAULT_POINTER.to_owned(),
    };

    let words = |name: &str| settings.get(name).map_or("", String::as_str).split_whitespace();
    let mut command = Command::new(program);
    command.args(words("cmd-args"));
    for variable in words("cmd-drop-env") {
        command.env_remove(variable);
    }

    let ended = timeout(RUN_LIMIT, standard_output(program, command, None)).await;
    let printed = ended.map_err(|_| ApiError::late(RUN_LIMIT))??;

    let document: Value = serde_json::from_slice(&printed).unwrap_or_default();
    match document.pointer(&pointer).and_then(Value::as_str) {
        Some(token) => Ok(Some(token.to_owned())),
        None if key.is_none() && !document.is_object() => {
            Ok(Some(String::from_utf8_lossy(&printed).into_owned()))
        }
        None => Err(ApiError::new(format!("its output has no token at {pointer}; set token-key"))),
    }
}

fn has_stored_token(settings: &Settings) -> bool {
    let expiry = settings.get("expiry").and_then(|time| time.parse::<Timestamp>().ok());

    settings.contains_key("access-token")
        && expiry.is_some_and(|expiry| expiry.duration_since(Timestamp::now()) > MIN_LIFETIME)
}

/// Converts a JSONPath like `{.credential.access_token}`. Returns `None` unless it consists only of field names.
fn json_pointer(path: &str) -> Option<String> {
    let path = path.trim_matches(['"', '{', '}']).trim_start_matches('$');
    let path = path.strip_prefix('.').unwrap_or(path);

    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|sign| sign.is_alphanumeric() || sign == '_')
    };
    path.split('.').all(is_name).then(|| format!("/{}", path.replace('.', "/")))
}
