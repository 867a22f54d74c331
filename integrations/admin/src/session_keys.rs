//! `GET /v1/rutter/session-keys/ID`: the keys that a session has locked. The web UI names them before it ends a session.

use model::SessionId;
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The most keys that are examined.
const MAX_KEYS: usize = 1_000;

/// Lists the keys that the token may read. Such a key shows its session anyway, so no further permission is needed.
pub async fn session_keys(call: Call) -> Result<Answer, Problem> {
    let name = call.name();
    let id: SessionId =
        name.parse().map_err(|_| Problem::Bad(format!("{name:?} is not the ID of a session")))?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let permissions = view.authorizer(&call.token);

    let keys = view.state().keys_locked_by(permissions.tenant(), id).take(MAX_KEYS);
    let names = keys.map(|key| String::from_utf8_lossy(key.as_bytes()));
    Ok(Answer::json(&Vec::from_iter(names.filter(|name| permissions.key_read(name)))))
}
