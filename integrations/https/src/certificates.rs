//! `/v1/rutter/route-certificates`: lists, stores and removes the certificates of sites. This runs on servers.

use crate::explain::{Explainer, time_text};
use crate::store;
use api::{CertificateOutcome, CertificateUpload};
use catalog::acl::{Access, Resource};
use catalog::names::effect::{self, Consequence, Scope};
use catalog::routes::Rights;
use catalog::sites::{Change, MAX_CERTIFICATES, NameHolder};
use catalog::{Authorizer, View};
use model::acl::Secret;
use model::route::Host;
use model::site::{CertificateSource, Fingerprint, SiteCertificate};
use model::{Tenant, Timestamp};
use pki::site::{Issuers, SiteBundle};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{Mode, describe};
use rutter_http::problem::Problem;

/// The most bytes of an upload. A certificate with a thousand names and its chain have about half as many.
const MAX_PEM_BYTES: usize = 64 << 10;

/// The most routes that an outcome names, which is what one request for their states takes.
const MAX_ROUTES: usize = 100;

const TENANT: Tenant = Tenant::DEFAULT;

/// `GET`: the certificates, each with those of its names that the token may read.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let view = call.here().reader.current(Consistency::Default).await?;
    let permissions = call.authorizer();
    let explainer = Explainer::new(&view, call.here().reader.now());

    let mut listed = Vec::new();
    for certificate in view.site_certificates(TENANT) {
        let mut names = view.chosen_names(TENANT, certificate);
        names.retain(|name| may_read(&view, &permissions, name));

        if !names.is_empty() {
            listed.push(explainer.describe(certificate, &names));
        }
    }

    listed.sort_by(|one, other| one.names.cmp(&other.names));
    Ok(Answer::json(&listed))
}

/// `PUT`: stores a certificate for all its names, if it would work.
pub async fn upload(mut call: Call) -> Result<Answer, Problem> {
    must_own_any(&call)?;

    // The parser's message could quote the key.
    let upload: CertificateUpload = serde_json::from_slice(&call.body().await?)
        .map_err(|_| Problem::bad("the body must be a JSON object with only the text PEM"))?;
    let mut certificate = validate(upload.pem, call.here().reader.now()).await?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let holders = certificate.names.iter().map(|name| (name, view.name_holder(TENANT, name)));
    let rights = rights(&call.authorizer(), holders)?;

    let mut unrouted = certificate.names.clone();
    unrouted.retain(|name| !has_route(&view, name));
    certificate.source = CertificateSource::Uploaded { unrouted };

    // Whoever uploads a wildcard means the hosts that have no certificate of their own.
    let is_asked = |it: &Consequence| {
        let Some(host) = it.name.host() else { return false };
        let has_own = view.certificate_for(TENANT, host).is_some_and(|it| it.names.contains(host));
        certificate.names.contains(host) || !has_own
    };
    let change = Change::Upload(certificate.clone(), rights);
    let (mut after, effect) = plan(&call, &view, &change, &certificate.names, is_asked)?;

    let changed = !is_stored(&view, &certificate);
    if changed && !Mode::of(&call).dry_run {
        if !store::write_for(&call, [change]).await? {
            return Err(Problem::Bad(format!(
                "a name has just got another owner, or the datacenter has {MAX_CERTIFICATES} certificates; nothing changed"
            )));
        }
        after = View::clone(&call.here().reader.view());
    }

    let explainer = Explainer::new(&after, call.here().reader.now());
    Ok(Answer::json(&CertificateOutcome {
        certificate: Some(explainer.describe(&certificate, &certificate.names)),
        changed,
        routes: routes_with(&after, &call.authorizer(), &certificate),
        effect,
        notes: notes_on_upload(&view, &after, &certificate),
    }))
}

/// `DELETE`: removes the certificate of the host or wildcard in the parameter `name`, for all its names.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    must_own_any(&call)?;
    let given = call.query.given("name").ok_or_else(|| Problem::bad("Missing name"))?;
    let name = given.parse::<Host>().map_err(|mistake| Problem::Bad(mistake.to_string()))?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let Some(certificate) = view.certificate_for(TENANT, &name) else {
        return Ok(Answer::json(&CertificateOutcome::default()));
    };

    let names = view.chosen_names(TENANT, certificate);
    if !names.contains(&name) {
        return Err(Problem::Bad(format!(
            "{name} uses the certificate of a wildcard; nothing changed. To remove that for all its hosts, name the wildcard"
        )));
    }

    let holders = names.iter().map(|name| (name, view.name_holder(TENANT, name)));
    let needed = NameHolder::of_removal(holders.clone().map(|(_, holder)| holder));
    let rights = rights(&call.authorizer(), holders.filter(|(_, holder)| needed.contains(holder)))?;

    // A site with HTTPS is never served in plain text again, so it fails unless the certificate of a wildcard stands in.
    let of_wildcard = name.wildcard().and_then(|above| view.certificate_for(TENANT, &above));
    let has_stand_in = of_wildcard.is_some_and(|it| it.fingerprint != certificate.fingerprint);
    let is_asked = |it: &Consequence| {
        (has_stand_in && it.name.host() == Some(&name))
            || it.after.as_ref().is_none_or(|entry| !entry.exposure.is_https)
    };
    let change = Change::Remove(certificate.fingerprint, rights);
    let (mut after, effect) = plan(&call, &view, &change, &names, is_asked)?;

    if !Mode::of(&call).dry_run {
        if !store::write_for(&call, [change]).await? {
            return Err(Problem::bad("a name has just got another owner; nothing changed"));
        }
        after = View::clone(&call.here().reader.view());
    }

    let explainer = Explainer::new(&after, call.here().reader.now());
    let hosts = after.https_hosts(TENANT);
    let waiting =
        names.iter().filter_map(|name| Some((name, explainer.order_for(name, hosts.get(name)?)?)));
    let notes_on_waiting = |(name, order): (&Host, api::CertificateOrder)| {
        [order.text, format!("{name} cannot be reached until it has a certificate")]
    };

    Ok(Answer::json(&CertificateOutcome {
        certificate: Some(api::SiteCertificate {
            renewal: None,
            ..explainer.describe(certificate, &names)
        }),
        changed: true,
        routes: routes_with(&view, &call.authorizer(), certificate),
        effect,
        notes: waiting.take(MAX_ROUTES).flat_map(notes_on_waiting).collect(),
    }))
}

/// The view after a change of the certificates for some names, and its effect. Refuses a harmful side effect.
fn plan(
    call: &Call,
    view: &View,
    change: &Change,
    names: &[Host],
    is_asked: impl Fn(&Consequence) -> bool,
) -> Result<(View, api::Effect), Problem> {
    let planned = view.after(vec![change.clone().into()], call.here().reader.now());
    let scopes = Vec::from_iter(names.iter().map(|name| Scope::Name(name.clone().into())));

    let consequences = effect::between(view, &planned, TENANT, &scopes)?;
    let effect = describe(&consequences, &call.authorizer(), is_asked);

    Mode::of(call).check(&effect)?;
    Ok((planned, effect))
}

/// A certificate as the catalog stores it. Names that no route can have are left out.
pub(crate) fn from_bundle(
    bundle: SiteBundle,
    source: CertificateSource,
    now: Timestamp,
) -> SiteCertificate {
    let time = |seconds: i64| Timestamp(seconds.max(0).unsigned_abs() * 1000);

    let mut names =
        Vec::from_iter(bundle.names.iter().filter_map(|name| name.parse::<Host>().ok()));
    names.sort();
    names.dedup();

    SiteCertificate {
        fingerprint: Fingerprint(bundle.fingerprint),
        names,
        issuer: model::escaped(&bundle.issuer).as_ref().into(),
        begins: time(bundle.not_before),
        expires: time(bundle.not_after),
        obtained: now,
        source,
        chain: bundle.chain.into(),
        key: Secret(bundle.key.into()),
    }
}

async fn validate(pem: String, now: Timestamp) -> Result<SiteCertificate, Problem> {
    if pem.len() > MAX_PEM_BYTES {
        return Err(Problem::TooLarge(format!(
            "a certificate with its chain and key has at most {MAX_PEM_BYTES} bytes; nothing changed"
        )));
    }

    // This reads the system's roots from disk, and checking a large RSA key takes a while.
    let reading = tokio::task::spawn_blocking(move || {
        let roots = net::tls::system_authorities().roots;
        SiteBundle::read(&pem, Issuers::GivenOr(&roots), (now.0 / 1000) as i64)
    });
    let bundle = reading.await.map_err(|error| Problem::Invalid(error.to_string()))?;
    let bundle = bundle.map_err(|error| Problem::Bad(format!("{error}; nothing changed")))?;

    let certificate =
        from_bundle(bundle, CertificateSource::Uploaded { unrouted: Vec::new() }, now);
    if certificate.names.is_empty() {
        return Err(Problem::bad(
            "none of the certificate's names is a valid host name; nothing changed",
        ));
    }
    Ok(certificate)
}

/// Keeps a token that could change no certificate from learning which exist.
pub(crate) fn must_own_any(call: &Call) -> Result<(), Problem> {
    let permissions = call.authorizer();
    let may_own = permissions.allows_any(Resource::Service, Access::Write);

    Problem::unless(may_own || permissions.operator_write(), "service:write", "")
}

/// The rights with which the caller decides the certificate of these names.
pub(crate) fn rights<'n>(
    permissions: &Authorizer,
    holders: impl Iterator<Item = (&'n Host, NameHolder)>,
) -> Result<Rights, Problem> {
    let mut rights = Rights { is_operator: permissions.operator_write(), services: Vec::new() };
    if rights.is_operator {
        return Ok(rights);
    }

    let needs_operator = |cause| Problem::denied("operator:write", "").because(cause);
    for (name, holder) in holders {
        match holder {
            NameHolder::Owner(service) if permissions.service_write(service.as_str()) => {
                rights.services.push(service);
            }
            NameHolder::Owner(service) if permissions.service_read(service.as_str()) => {
                let denied = Problem::denied("service:write", service.as_str());
                // A grant of that service would also hand over its instances and its routes.
                let advice = "ask the owner of that service or an operator to run this command";
                return Err(denied
                    .because(format!("{name} belongs to that service"))
                    .advising(advice.to_owned()));
            }
            NameHolder::Owner(_) => {
                return Err(needs_operator(format!("{name} belongs to another service")));
            }
            NameHolder::Wildcard => {
                let advice = "ask an operator to run this command".to_owned();
                return Err(needs_operator(format!("{name} is a wildcard")).advising(advice));
            }
            NameHolder::Nobody => {
                let advice =
                    format!("run `rutter route set {name} SERVICE` first, or ask an operator");
                return Err(needs_operator(format!("{name} has no route, and so no owner"))
                    .advising(advice));
            }
        }
    }
    Ok(rights)
}

fn may_read(view: &View, permissions: &Authorizer, name: &Host) -> bool {
    let owner = view.host_owner(TENANT, name).ok().flatten();

    permissions.operator_read() || owner.is_some_and(|it| permissions.service_read(it.0.as_str()))
}

fn is_stored(view: &View, upload: &SiteCertificate) -> bool {
    let Some(stored) = view.certificate_for(TENANT, &upload.names[0]) else { return false };

    stored.chain == upload.chain
        && stored.source == upload.source
        && view.chosen_names(TENANT, stored) == upload.names
}

fn has_route(view: &View, name: &Host) -> bool {
    view.host_owner(TENANT, name).is_ok_and(|owner| owner.is_some())
}

/// One route of each host whose clients get a certificate.
pub(crate) fn routes_with(
    view: &View,
    permissions: &Authorizer,
    certificate: &SiteCertificate,
) -> Vec<String> {
    let gets_it = |host: &Host| {
        view.certificate_for(TENANT, host)
            .is_some_and(|it| it.fingerprint == certificate.fingerprint)
    };
    let readable_route = |host: Host| {
        let routes = view.routes_of_host(TENANT, &host).unwrap_or_default();
        routes.into_iter().find(|it| permissions.service_read(it.route.service.as_str()))
    };

    // Only a wildcard can concern hosts that it does not name.
    let hosts = match has_wildcard(certificate) {
        true => view.named_hosts(TENANT).unwrap_or_default(),
        false => certificate.names.iter().cloned().collect(),
    };
    let routes = hosts.into_iter().filter(gets_it).filter_map(readable_route);
    routes.take(MAX_ROUTES).map(|stored| stored.route.name.to_string()).collect()
}

fn has_wildcard(certificate: &SiteCertificate) -> bool {
    certificate.names.iter().any(Host::is_wildcard)
}

fn notes_on_upload(before: &View, after: &View, certificate: &SiteCertificate) -> Vec<String> {
    let mut notes = Vec::new();

    if let CertificateSource::Uploaded { unrouted } = &certificate.source
        && let Some(name) = unrouted.first()
    {
        notes.push(format!(
            "{name} has no route, so the load balancers of all groups get the key, for the sites of labels"
        ));
    }

    let is_below =
        |host: &Host| host.wildcard().is_some_and(|above| certificate.names.contains(&above));
    let others =
        after.site_certificates(TENANT).filter(|it| it.fingerprint != certificate.fingerprint);
    let mut exact = others.flat_map(|it| after.chosen_names(TENANT, it));
    if has_wildcard(certificate)
        && let Some(host) = exact.find(is_below)
    {
        notes.push(format!(
            "{host} keeps its own certificate; to use the wildcard there, run `rutter route certificate -remove={host}`"
        ));
    }

    let replaced = certificate.names.iter().filter_map(|name| before.certificate_for(TENANT, name));
    if let Some(longer) = replaced.map(|it| it.expires).max()
        && longer > certificate.expires
    {
        notes.push(format!(
            "the certificate that it replaces was valid for longer, until {}",
            time_text(longer)
        ));
    }
    notes
}
