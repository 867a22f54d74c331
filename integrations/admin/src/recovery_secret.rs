//! `PUT /v1/rutter/recovery-secret`: replaces the recovery secret on the servers of this datacenter.
//!
//! The caller chooses the secret, so that a lost response cannot leave the cluster with a secret that nobody knows.

use api::{RecoverySecretChange, RecoverySecretHolder};
use rutter_core::parse_backup_secret;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Responds with the servers, once most of them have stored the secret. `?dry-run` needs no body.
pub async fn replace(mut call: Call) -> Result<Answer, Problem> {
    // The secret decrypts the key of the CA in every later backup.
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;

    call.requested_datacenter()?;
    if call.remote.is_some() {
        return Err(Problem::bad(
            "each datacenter has its own copy of the recovery secret; send the request to a server of that datacenter",
        ));
    }
    let backups = call.context.backups.clone().ok_or(Problem::Disabled("Snapshot"))?;

    let mut secret = None;
    if !super::agents::flag(&call, "dry-run")? {
        // The parser's error may quote the secret.
        let change: RecoverySecretChange = serde_json::from_slice(&call.body().await?)
            .map_err(|_| Problem::bad("the body must be a JSON object with the string Secret"))?;
        let parsed = parse_backup_secret(&change.secret);
        secret = Some(parsed.map_err(|error| Problem::Bad(format!("Secret: {error}")))?);
    }

    let holders = backups.replace_secret(secret).await?;
    let holders = holders.into_iter().map(|holder| RecoverySecretHolder {
        address: holder.address,
        current: holder.is_current,
        secret_file: holder.secret_file,
    });
    Ok(Answer::json(&Vec::from_iter(holders)))
}
