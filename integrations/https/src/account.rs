//! `/v1/rutter/route-acme`: the cluster's account at a CA. This runs on servers.
//!
//! A change is tried at the CA before it is stored, so a mistake never replaces an account that works.

use crate::ca::{self, Refusal};
use crate::limits::DEFAULT_NAMES_PER_WEEK;
use crate::{errands, store};
use api::AcmeChange;
use catalog::View;
use catalog::routes::Rights;
use catalog::sites::Change;
use model::Tenant;
use model::acl::Secret;
use model::site::{AcmeAccount, ExternalAccount, FailureKind};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use url::Url;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The most certificates whose renewal one entry requests.
const RENEWALS_AT_ONCE: usize = 500;

/// `GET`.
pub async fn get(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let view = call.here().reader.current(Consistency::Default).await?;

    let described = view.acme_account().map(|row| describe(row)).unwrap_or_default();
    Ok(Answer::json(&described))
}

/// `PUT`: creates an account, or changes its settings.
pub async fn set(mut call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_write(), "operator:write", "")?;
    let request: AcmeChange = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Decode(error.to_string()))?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let before = view.acme_account().map(|row| row.claim.clone());
    drop(view);

    let settings = merged(&request, before.as_ref())?;
    let work = establish(settings.clone(), before.clone(), request.agree_tos);
    let account = errands::run(&call, settings, work).await?;
    if before.as_ref() != Some(&account) {
        store::write_for(&call, [Change::SetAccount(Some(account.clone()))]).await?;
    }

    let view = call.here().reader.view();
    let mut described = describe(&account);
    if request.renew_all {
        described.notes.extend(renew_all(&call, &view).await?);
    } else {
        described.notes.extend(note_on_other_ca(&view, &account));
    }
    Ok(Answer::json(&described))
}

/// `DELETE`: forgets the account, so that nothing contacts the CA any more. The certificates stay.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_write(), "operator:write", "")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    if view.acme_account().is_some() {
        store::write_for(&call, [Change::SetAccount(None)]).await?;
    }

    let mut described = api::AcmeAccount::default();
    if view.site_certificates(Tenant::DEFAULT).any(|it| !it.is_uploaded()) {
        described
            .notes
            .push("the ordered certificates stay in use, and are not renewed".to_owned());
    }
    Ok(Answer::json(&described))
}

/// The settings after the request. They have a URL and a key if the present account can serve them.
fn merged(request: &AcmeChange, before: Option<&AcmeAccount>) -> Result<AcmeAccount, Problem> {
    let mut account = before.cloned().unwrap_or_else(|| AcmeAccount {
        directory: LETS_ENCRYPT.into(),
        names_per_week: DEFAULT_NAMES_PER_WEEK,
        ..AcmeAccount::default()
    });

    if let Some(given) = &request.directory {
        let directory = directory(given)?;
        if directory != *account.directory {
            let AcmeAccount { email, names_per_week, .. } = account;
            account = AcmeAccount {
                directory: directory.into(),
                email,
                names_per_week,
                ..Default::default()
            };
        }
    }

    if let Some(roots) = &request.directory_ca {
        if let Some(Err(error)) = pki::pem::each_certificate(roots.as_bytes()).find(Result::is_err)
        {
            return Err(Problem::bad(format!("the directory's CA: {error}; nothing changed")));
        }
        if !roots.is_empty() && net::tls::authorities_in(roots).is_none() {
            return Err(Problem::bad(
                "the directory's CA has no certificate in PEM; nothing changed",
            ));
        }
        account.directory_roots = roots.as_str().into();
    }
    if let Some(email) = &request.email {
        account.email = email.trim().into();
    }
    if let Some(profile) = &request.profile {
        account.profile = profile.trim().into();
    }

    match request.names_per_week {
        Some(0) => {
            return Err(Problem::bad("the names per week must be at least 1; nothing changed"));
        }
        Some(count) => account.names_per_week = count,
        None => {}
    }

    let external = match (&request.external_key_id, &request.external_hmac_key) {
        (Some(id), Some(key)) => {
            Some(ExternalAccount { key_id: id.trim().into(), hmac_key: Secret(key.trim().into()) })
        }
        (None, None) => account.external.clone(),
        _ => {
            return Err(Problem::bad(
                "external account binding needs both the key's ID and the HMAC key",
            ));
        }
    };

    // Only a new account can be bound.
    if external != account.external {
        account =
            AcmeAccount { external, url: Default::default(), key: Default::default(), ..account };
    }
    Ok(account)
}

fn directory(given: &str) -> Result<String, Problem> {
    match Url::parse(given.trim()) {
        Ok(url)
            if url.scheme() == "https" && url.username().is_empty() && url.password().is_none() =>
        {
            Ok(url.into())
        }
        _ => Err(Problem::bad(
            "the directory must be a URL that begins with https://, and has no password",
        )),
    }
}

/// Makes the settings true at the CA, with a new account if necessary.
async fn establish(
    settings: AcmeAccount,
    before: Option<AcmeAccount>,
    agrees: bool,
) -> Result<AcmeAccount, String> {
    if !settings.url.is_empty() {
        // The limit is ours, and can be changed while the CA is down.
        let with_new_limit =
            before.map(|it| AcmeAccount { names_per_week: settings.names_per_week, ..it });
        if !agrees && with_new_limit.as_ref() == Some(&settings) {
            return Ok(settings);
        }

        match ca::update(&settings).await {
            Ok(()) => return Ok(settings),
            Err(refusal) if refusal.kind == FailureKind::Account && agrees => {}
            Err(refusal) => return Err(refused(&settings, &refusal)),
        }
    }

    if !agrees {
        return Err(format!(
            "a new account at {} requires that you agree to the CA's terms of service, with -agree-tos; nothing changed",
            settings.directory
        ));
    }
    ca::register(settings.clone()).await.map_err(|refusal| refused(&settings, &refusal))
}

fn refused(settings: &AcmeAccount, refusal: &Refusal) -> String {
    let advice = match refusal.kind {
        FailureKind::CaUnavailable if settings.directory_roots.is_empty() => {
            ". The servers must reach the directory, and a private CA also needs -directory-ca"
        }
        FailureKind::Account if settings.external.is_none() => {
            ". If the CA has given you credentials, add -eab-key-id and -eab-hmac-key"
        }
        _ => "",
    };

    format!("no account at {}: {refusal}; nothing changed{advice}", settings.directory)
}

/// Leaves no ordered certificate in use for long, because the reason may be a stolen key. Returns a note for the user.
async fn renew_all(call: &Call, view: &View) -> Result<Option<String>, Problem> {
    let now = call.here().reader.now();
    let https_hosts = view.https_hosts(Tenant::DEFAULT);

    let mut changes = Vec::new();
    let mut removed = 0;
    for certificate in view.site_certificates(Tenant::DEFAULT).filter(|it| !it.is_uploaded()) {
        if certificate.names.iter().any(|name| https_hosts.contains_key(name)) {
            changes.push(Change::Advise(certificate.fingerprint, now));
        } else {
            changes.push(Change::Remove(certificate.fingerprint, Rights::OPERATOR));
            removed += 1;
        }
    }

    // A condition fails for a certificate that has just been replaced anyway.
    for some in changes.chunks(RENEWALS_AT_ONCE) {
        store::write_for(call, some.to_vec()).await?;
    }

    Ok((removed > 0).then(|| {
        format!("the certificates of hosts without -https ({removed}) are removed, and not renewed")
    }))
}

/// Replacing them unasked would put a staging CA's certificates on all sites of someone who only wants to try it.
fn note_on_other_ca(view: &View, account: &AcmeAccount) -> Option<String> {
    let of_other_ca = view
        .site_certificates(Tenant::DEFAULT)
        .filter(|it| !it.is_uploaded() && !it.is_from_ca_of(account));

    match of_other_ca.count() {
        0 => None,
        count => Some(format!(
            "the certificates of the former CA ({count}) stay until they are due; `rutter route acme -renew-all` replaces them now"
        )),
    }
}

fn describe(account: &AcmeAccount) -> api::AcmeAccount {
    api::AcmeAccount {
        directory: account.directory.to_string(),
        account: account.url.to_string(),
        email: account.email.to_string(),
        profile: account.profile.to_string(),
        external_key_id: account
            .external
            .as_ref()
            .map(|it| it.key_id.to_string())
            .unwrap_or_default(),
        names_per_week: account.names_per_week,
        notes: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::DIRECTORY;
    use serde_json::json;
    use std::assert_matches;

    #[test]
    fn the_account_is_kept_unless_its_ca_or_its_binding_changes() {
        let before = AcmeAccount {
            directory: DIRECTORY.into(),
            email: "ops@shop.test".into(),
            profile: "short".into(),
            url: "https://ca.test/1".into(),
            ..AcmeAccount::default()
        };

        for (request, url, profile) in [
            (
                json!({ "Directory": "HTTPS://CA.test:443/directory", "NamesPerWeek": 9 }),
                "https://ca.test/1",
                "short",
            ),
            (json!({ "Profile": "" }), "https://ca.test/1", ""),
            (json!({ "ExternalKeyID": "id", "ExternalHMACKey": "a2V5" }), "", "short"),
            (json!({ "Directory": "https://other.test/" }), "", ""),
        ] {
            let after = merged(&serde_json::from_value(request).unwrap(), Some(&before)).unwrap();

            assert_eq!(
                [&*after.url, &*after.profile, &*after.email],
                [url, profile, "ops@shop.test"]
            );
        }
    }

    #[test]
    fn a_mistake_is_refused_before_any_ca_is_asked() {
        for (request, expected) in [
            (json!({ "Directory": "http://ca.test/" }), "begins with https://"),
            (json!({ "Directory": "" }), "begins with https://"),
            (json!({ "DirectoryCA": "/etc/ca.pem" }), "no certificate in PEM"),
            (json!({ "ExternalKeyID": "id" }), "needs both"),
            (json!({ "NamesPerWeek": 0 }), "at least 1"),
        ] {
            let result = merged(&serde_json::from_value(request).unwrap(), None);

            assert_matches!(&result, Err(Problem::Bad(it)) if it.contains(expected));
        }
    }
}
