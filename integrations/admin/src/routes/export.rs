//! `GET /v1/rutter/route-file`: the routes as requests that, applied as a file, change nothing.

use super::contents::{page_reference, password_reference};
use super::{protocol, selected, texts, timeout_text};
use api::{ANY, RouteChange, RouteContent, RouteFile};
use catalog::Watch;
use catalog::acl::{Access, Resource};
use catalog::names::Exposure;
use model::Index;
use model::route::Route;
use rutter_http::answer::json;
use rutter_http::problem::Stop;
use rutter_http::read::{Body, ReadInput, ReadOutput};

/// The routes whose services the token may write, so that it can apply them. A token that may write no service gets those
/// that it may read. The parameters select as they do in the list.
pub fn export(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let ReadInput { view, auth, .. } = input;
    let tenant = input.tenant();

    let mut routes = selected(input)?;
    routes.retain(|stored| stored.route.alias_of.is_none());
    let count = routes.len();
    if auth.allows_any(Resource::Service, Access::Write) {
        routes.retain(|stored| auth.service_write(stored.route.service.as_str()));
    } else {
        routes.retain(|stored| auth.service_read(stored.route.service.as_str()));
    }

    let mut file = RouteFile::default();
    for stored in &routes {
        let site = view.exposure_around(tenant, &stored.route.name)?.unwrap_or_default();
        file.routes.push(request_for(&stored.route, &site));
    }

    let of_rows = routes.iter().map(|stored| stored.modified);
    Ok(ReadOutput {
        body: Body::Json(json(&file)),
        index: of_rows.chain([view.tables().routes, Index(1)]).max().unwrap_or_default(),
        watches: vec![Watch::Services(tenant)],
        filtered: routes.len() < count,
    })
}

/// It has only the fields that differ from their defaults. Those of a path come from its `site`.
fn request_for(route: &Route, site: &Exposure) -> RouteChange {
    let options = &route.options;
    let own = &options.site;
    let if_set = |flag: bool| flag.then_some(true);
    let unless_empty = |texts: Vec<String>| (!texts.is_empty()).then_some(texts);

    // A host says what it has even below a wildcard, so that it can be moved into another file.
    let is_root = route.name.parent().is_none();
    let says_https = options.exceptions.has_own_https
        || options.is_https != site.is_https
        || (is_root && options.is_https);
    let says_group = options.exceptions.has_own_group
        || options.group != site.group
        || (is_root && options.group.is_some());
    let group = options.group.as_ref().map_or(ANY, |group| group.as_str());

    RouteChange {
        route: route.name.to_string(),
        service: route.service.to_string(),
        tag: route.tag.as_ref().map(ToString::to_string),
        target_port: options.target_port.as_ref().map(ToString::to_string),
        https: says_https.then_some(options.is_https),
        strip_prefix: if_set(options.strips_prefix),
        timeout: options.timeout.map(timeout_text),
        sticky: if_set(options.is_sticky),
        group: says_group.then(|| group.to_owned()),
        close_connections: if_set(options.closes_connections),
        eject: options.never_ejects.then_some(false),
        protocol: (options.is_http || options.is_grpc).then(|| protocol(route)),
        aliases: unless_empty(texts(&own.aliases)),
        redirect_aliases: if_set(own.redirects_aliases),
        hsts: if_set(own.has_hsts),
        allow_from: unless_empty(texts(&own.networks)),
        htpasswd: password_reference(route).map(RouteContent::Stored),
        page: page_reference(route).map(RouteContent::Stored),
        protected: options.exceptions.is_unprotected.then_some(false),
        ..RouteChange::default()
    }
}
