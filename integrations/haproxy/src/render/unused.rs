//! The labels of a port that have left nothing in the configuration.

use super::port::Port;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::route::LabelRoute;

/// A diagnostic for each, once the port is rendered.
pub fn labels(port: &Port<'_>, route: &LabelRoute) -> Vec<EdgeDiagnostic> {
    let written = port.written.borrow();
    let is_tcp = !route.is_http;
    let has_no_host = route.hosts.is_empty();
    let is_open = has_no_host
        && !port.options.router.guards_backends
        && !route.templates.values().any(|it| it.contains("http_auth"));
    let mode = "it needs the mode http";
    let host = "it needs the mode http and a host";
    let values = [
        ("USE_HSTS", route.uses_hsts && is_tcp, mode),
        ("STICKY", route.is_sticky && is_tcp && !port.has_own_backend(), mode),
        ("HTTP_BACKEND_PROXYPASS_PATH", route.proxypass_path.is_some() && is_tcp, mode),
        ("HTTP_BACKEND_REVPROXY_PATH", route.revproxy_path.is_some() && is_tcp, mode),
        ("HTTP_BACKEND_REDIR", route.redirect_path.is_some() && (is_tcp || has_no_host), host),
        ("AUTH", route.auth.is_some() && (is_tcp || is_open), host),
    ];
    let values = values.into_iter().filter(|it| it.1).map(|(name, _, why)| (name, why.to_owned()));
    let templates = route.templates.iter().filter(|(_, text)| !text.trim().is_empty()).filter_map(
        |(name, _)| {
            let why = match written.get(name) {
                Some(missing) => format!(
                    "{{{}}} has no single value here, so its lines are left out",
                    (*missing)?.name()
                ),
                // The label is for other routers too.
                None if name.contains("_FRONTEND_") && !port.options.router.bind_http_https => {
                    return None;
                }
                None if name.contains("HEALTHCHECK") && !port.options.router.checks => return None,
                None => {
                    "this template is not used with the port's mode, health check and other labels"
                        .to_owned()
                }
            };
            Some((*name, why))
        },
    );
    let diagnostic = |(name, why)| {
        let label = route.label(name);
        let message = format_args!("label {label}: {why}");
        EdgeDiagnostic::of_app(route.app_name(), "label has no effect", message)
    };
    values.chain(templates).map(diagnostic).collect()
}
