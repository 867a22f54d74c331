//! Reads the bodies of writes. An unknown field is an error, as in Consul: a misspelt restriction would be missing.

use super::super::json::{self, FieldPath};
use super::admit;
use gocompat::json::Json;
use model::{Nanos, Text};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The largest body, in bytes.
const MAX_BODY_BYTES: usize = 512 << 10;

/// The fields that clients send back as they have read them, and that a write cannot set.
const READ_ONLY: &[&str] = &["createindex", "modifyindex", "hash", "createtime", "templateid"];

/// The fields of Consul Enterprise and of old versions, which are accepted if they are empty.
const UNSUPPORTED: &[&str] =
    &["namespace", "partition", "authmethodnamespace", "namespacerules", "rules", "type", "legacy"];

/// Reads a member, whose key is in lower case. Returns whether the key is known.
pub type Member<'m> = &'m mut dyn FnMut(&str, &Json) -> Result<bool, Problem>;

/// Whether a request needs a body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Required,
    Optional,
}

/// Admits a request and decodes its body. `prefix` begins the message if that fails.
pub async fn read<T>(
    call: &mut Call,
    prefix: &str,
    need: Need,
    decode: impl FnOnce(&Json) -> Result<T, Problem>,
) -> Result<T, Problem> {
    admit(call)?;
    let bytes = call.request.body(MAX_BODY_BYTES).await?;
    let json = match bytes.is_empty() && need == Need::Optional {
        true => Ok(Json::Null),
        false => json::parse(&bytes),
    };
    json.and_then(|json| decode(&json)).map_err(|problem| match problem {
        Problem::Decode(why) => Problem::Bad(format!("{prefix}: {why}")),
        other => other,
    })
}

/// Calls `each` for the members of an object whose type in Go is `whole`.
pub fn members(object: &Json, whole: &str, each: Member) -> Result<(), Problem> {
    json::members(object, whole, true, &mut |key, value| {
        Ok(each(key, value)?
            || READ_ONLY.contains(&key)
            || UNSUPPORTED.contains(&key) && is_empty(value))
    })
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        _ => false,
    }
}

/// A duration as text or in nanoseconds. Other types are errors, so that a token does not become permanent by mistake.
pub fn duration(at: &FieldPath, name: &str, value: &Json, out: &mut Nanos) -> Result<(), Problem> {
    if !matches!(value, Json::Number(_)) {
        at.word(name, value, "time.Duration", &mut Text::default())?;
    }
    json::nanos(value, out)
}

/// The id in the path, which the body may repeat. `what` is its name.
pub fn id_in_path(call: &Call, in_body: &str, what: &str) -> Result<Text, Problem> {
    match call.name() {
        id if in_body.is_empty() || in_body == id => Ok(id.into()),
        _ => Err(Problem::Bad(format!("{what} in URL and payload do not match"))),
    }
}

/// Whether a name has between 1 and `most` letters, digits, `-` and `_`.
pub fn is_name(name: &str, most: usize) -> bool {
    (1..=most).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}
