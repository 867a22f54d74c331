//! `/v1/snapshot`: saves and restores the whole catalog. Both stream the archive, so no limit for bodies applies.
//!
//! Source: Consul, "Snapshot HTTP API".

mod exposure;

use super::blocking::with_meta;
use super::params;
use exposure::Exposure;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use model::acl::Secret;
use rutter_core::{
    BACKUP_SECRET_HEADER, BackupError, Backups, Consistency, FindingKind, RestoreRequest,
    SaveRequest,
};
use rutter_http::answer::{Answer, Content, Stream};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

/// The most bytes of an archive that are read. Its state is compressed again and has a limit of its own.
const MAX_ARCHIVE: usize = catalog::MAX_RESTORE_BYTES + (catalog::MAX_RESTORE_BYTES >> 1);

const REVIVED_ACCESS: &str = "Tokens that were deleted since the snapshot are valid again, because a server runs 0.3 or has \
                              max_format set. Check `rutter acl token list`, and delete them once more.";

/// `GET snapshot`.
pub async fn save(call: Call) -> Result<Answer, Problem> {
    let options = params::read_options(&call)?;
    let is_stale = options.consistency.is_none();
    let backups = backups(&call)?;
    let request = SaveRequest { credential: call.credential(), is_stale, secret: secret(&call)? };
    let mut backup = backups.save(request).await?;

    // Until the first chunk, an error can still be the response.
    let first = backup.chunks.recv().await.transpose()?;
    let index = backup.index;
    let contact = options.contact(&*call.here().reader);
    let stream = Stream::received(first, backup.chunks);
    let answer = Answer::new(StatusCode::OK, Content::Stream(stream));
    let answer = answer.with(CONTENT_TYPE, HeaderValue::from_static("application/x-gzip"));
    Ok(with_meta(answer, index, contact, false))
}

/// `PUT snapshot`.
pub async fn restore(mut call: Call) -> Result<Answer, Problem> {
    let backups = backups(&call)?;
    let force = match call.query.first("force") {
        None => false,
        Some("") => true,
        Some(text) => gocompat::number::parse_bool(text)
            .map_err(|_| Problem::Bad(format!("Invalid force value {}", gocompat::quote(text))))?,
    };
    let present =
        call.here().reader.current(Consistency::Default).await.map(|view| view.protection());
    let bootstraps_itself = call.remote.is_none() && call.context.settings.has_initial_management;
    let (report, exposure) = oneshot::channel();
    let check = Box::new(move |saved: catalog::Protection| {
        let present = present?;
        let keeps_settings = present.settings.is_some() && present.settings != saved.settings;
        let Some(exposure) = Exposure::of(saved, present, bootstraps_itself) else {
            return Ok(keeps_settings);
        };
        // Nobody receives it if the client has gone.
        let _ = report.send(exposure);
        if force { Ok(keeps_settings) } else { Err(BackupError::Refused(exposure.refusal())) }
    });
    let (sender, chunks) = mpsc::channel(2);
    let restoring = backups.restore(RestoreRequest {
        chunks,
        author: call.author(),
        credential: call.credential(),
        force,
        secret: secret(&call)?,
        check,
    });
    let (received, restored) = tokio::join!(call.request.stream(MAX_ARCHIVE, sender), restoring);
    // If the body broke off, that is why the archive is incomplete.
    let restored = restored.map_err(|error| received.err().map_or(error.into(), Problem::from))?;

    let mut warnings = Vec::new();
    if let Ok(Exposure { effect, .. }) = exposure.await {
        warn!(effect, "snapshot restored with less protection");
        warnings.push(effect.to_owned());
    }
    if restored.revives_access {
        warnings.push(REVIVED_ACCESS.to_owned());
    }
    warnings.extend(missing_key(&call).await);

    Ok(match HeaderValue::from_str(&warnings.join(" ")) {
        Ok(text) if !text.is_empty() => {
            Answer::empty().with(HeaderName::from_static("x-rutter-warning"), text)
        }
        _ => Answer::empty(),
    })
}

/// The warning if the restored authority lacks its key, so that the operator learns it now and not in three days.
async fn missing_key(call: &Call) -> Option<String> {
    // A client agent that does not hold the authority cannot tell whether there is one.
    if matches!(call.here().reader.view().authority(), Ok(None)) {
        return None;
    }

    let findings = call.membership()?.findings(call.credential()).await;
    let missing = findings.into_iter().find(|it| it.kind == FindingKind::RootKeyMissing)?;

    Some(format!("The snapshot is restored, but {}. Remedy: {}.", missing.detail, missing.remedy()))
}

/// The secret that encrypts an archive.
fn secret(call: &Call) -> Result<Option<Secret>, Problem> {
    let Some(value) = call.request.head.headers.get(BACKUP_SECRET_HEADER) else { return Ok(None) };

    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) if !text.is_empty() => Ok(Some(Secret(text.into()))),
        _ => Err(Problem::bad("the header X-Rutter-Backup-Secret must have a text in UTF-8")),
    }
}

/// An archive has all secrets, and a restore replaces them.
fn backups(call: &Call) -> Result<Arc<dyn Backups>, Problem> {
    call.requested_datacenter()?;
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let theirs = call.remote.as_ref().map(|remote| &remote.backups);
    theirs.or(call.context.backups.as_ref()).cloned().ok_or(Problem::Disabled("Snapshot"))
}
