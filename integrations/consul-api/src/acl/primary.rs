//! Policies, roles and global tokens are changed in the primary datacenter, from which the others copy them.

use catalog::Watch;
use gocompat::api_errors::NO_PATH_TO_DATACENTER;
use model::Tenant;
use model::acl::{Key, Kind, Object};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;

/// How long a response waits for the copy, so that the client can use its change here at once.
const COPY_LIMIT: Duration = Duration::from_secs(2);

/// Makes this a request for the primary datacenter.
pub async fn go(call: &mut Call) -> Result<(), Problem> {
    super::admit(call)?;
    call.requested_datacenter()?;
    let primary = call.context.identity.primary_datacenter.clone();
    // A primary knows nothing of the others' settings.
    if primary.eq_ignore_ascii_case(call.context.datacenters.own()) {
        return Ok(());
    }
    call.move_to(&primary).await.map_err(|problem| match problem {
        Problem::NoPathToDatacenter => Problem::Invalid(format!(
            "{NO_PATH_TO_DATACENTER}: this is changed in the primary datacenter {primary}, which is not joined; nothing was changed"
        )),
        other => other,
    })
}

/// The same, unless the token with this accessor belongs to the requested datacenter alone, or has a home.
pub async fn go_for_token(call: &mut Call, accessor: &str) -> Result<(), Problem> {
    let view = call.here().reader.view();
    let token =
        view.acl(Tenant::DEFAULT).get(Kind::Token.key(accessor)).and_then(|row| row.token());
    let is_local = token.is_some_and(|token| token.is_local || !token.auth_method.is_empty());
    let home = token.map(|token| token.home.clone()).unwrap_or_default();
    drop(view);

    if !home.is_empty() {
        return go_home(call, &home).await;
    }
    if is_local { Ok(()) } else { go(call).await }
}

/// Makes this a request for the datacenter that owns a token. A change of a copy would be overwritten.
async fn go_home(call: &mut Call, home: &str) -> Result<(), Problem> {
    super::admit(call)?;
    call.requested_datacenter()?;

    call.move_to(home).await.map_err(|problem| match problem {
        Problem::NoPathToDatacenter => Problem::Invalid(format!(
            "{NO_PATH_TO_DATACENTER}: this token belongs to the datacenter {home}; nothing was changed. If that \
             datacenter is gone, `rutter operator shut-out datacenter:{home}` in the primary ends all its tokens"
        )),
        other => other,
    })
}

/// Waits until this datacenter has an object as the primary has it, or no longer has it.
pub async fn copied(call: &Call, key: Key, object: Option<&Object>) {
    if !call.is_moved || call.remote.is_none() {
        return;
    }
    let own = &call.context.datacenters.here().reader;
    let changes = own.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);
    // The catalog adds the digest, and a copy has neither an auth method nor a creator.
    let plain = |object: &Object| match object.clone() {
        Object::Token(token) => Object::Token(model::acl::Token {
            digest: Default::default(),
            auth_method: Default::default(),
            creator: None,
            ..token
        }),
        other => other,
    };
    let waiting = async {
        while own.view().acl(Tenant::DEFAULT).get(key.clone()).map(|row| plain(row))
            != object.map(plain)
        {
            changes.changed().await;
        }
    };
    let _late = tokio::time::timeout(COPY_LIMIT, waiting).await;
}
