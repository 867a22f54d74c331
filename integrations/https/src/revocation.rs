//! `POST /v1/rutter/route-certificates`: revokes the certificate of a host, and orders one with a new key.
//!
//! The load balancers present the revoked certificate until its successor arrives. Few clients notice a revocation within
//! that time, whereas all would notice a site without a certificate.

use crate::certificates::{must_own_any, rights, routes_with};
use crate::explain::{Explainer, time_text};
use crate::limits::Initiator;
use crate::plan::Needs;
use crate::{ca, errands, retry_order, store};
use api::CertificateOutcome;
use catalog::View;
use catalog::routes::Rights;
use catalog::sites::Change;
use model::Tenant;
use model::route::Host;
use model::site::{AcmeAccount, SiteCertificate};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{Mode, conflict};
use rutter_http::problem::Problem;

const TENANT: Tenant = Tenant::DEFAULT;

/// Revokes the certificate of the host in the parameter `name`.
pub async fn revoke(call: Call) -> Result<Answer, Problem> {
    must_own_any(&call)?;
    let given = call.query.given("name").ok_or_else(|| Problem::bad("Missing name"))?;
    let host = given.parse::<Host>().map_err(|mistake| Problem::Bad(mistake.to_string()))?;
    let permissions = call.authorizer();
    let mode = Mode::of(&call);

    let view = call.here().reader.current(Consistency::Default).await?;
    rights(&permissions, [(&host, view.name_holder(TENANT, &host))].into_iter())?;
    let (account, certificate) = revocable(&view, &host)?;

    let now = call.here().reader.now();
    let is_renewed = view.https_hosts(TENANT).contains_key(&host);
    if let Some(held) = Needs::new(&view, now).limit_of(&host, Initiator::User)
        && is_renewed
        && !mode.force
    {
        return Err(conflict(format!(
            "the CA's limits allow no new certificate for {host} before {}; nothing changed. Use -force to leave the site \
             with a revoked one until then",
            time_text(held.until)
        )));
    }

    let outcome = CertificateOutcome {
        certificate: Some(api::SiteCertificate {
            renewal: None,
            ..Explainer::new(&view, now).describe(&certificate, &certificate.names)
        }),
        changed: true,
        routes: routes_with(&view, &permissions, &certificate),
        notes: Vec::from_iter(
            (!is_renewed)
                .then(|| format!("{host} has no route with -https, so it gets no new one")),
        ),
        ..CertificateOutcome::default()
    };
    if mode.dry_run {
        return Ok(Answer::json(&outcome));
    }

    let fingerprint = certificate.fingerprint;
    let work = async move {
        ca::revoke(&account, &certificate)
            .await
            .map_err(|refusal| format!("{refusal}; nothing changed"))
    };
    errands::run(&call, fingerprint, work).await?;

    // The condition fails if the certificate has just been replaced anyway.
    let change = if is_renewed {
        Change::Advise(fingerprint, now)
    } else {
        Change::Remove(fingerprint, Rights::OPERATOR)
    };
    store::write_for(&call, [change]).await?;
    retry_order(&call, &host).await?;
    Ok(Answer::json(&outcome))
}

/// The host's certificate, if the cluster's account can revoke it.
fn revocable(view: &View, host: &Host) -> Result<(AcmeAccount, SiteCertificate), Problem> {
    let Some(certificate) = view.certificate_for(TENANT, host) else {
        return Err(Problem::Bad(format!("{host} has no certificate; nothing changed")));
    };

    match view.acme_account() {
        Some(account) if certificate.is_from_ca_of(account) => {
            Ok((account.claim.clone(), (**certificate).clone()))
        }
        _ => Err(Problem::Bad(format!(
            "the certificate of {host} is not from the CA that `rutter route acme` shows; nothing changed. Revoke it at \
             its issuer, and store another"
        ))),
    }
}
