//! The backend of a port, with its servers.

use super::port::Port;
use crate::configuration::Section;
use crate::settings::Runtime;
use marathon_lb::route::{LabelRoute, is_host_name};
use marathon_lb::templates::{Placeholder, Value, Values, Words, lines};

/// Renders the backend.
pub fn section(port: &Port<'_>, values: &Values<'_>) -> Result<Section, String> {
    let planned = &port.backend;
    let mut text = String::with_capacity(400);

    port.write("BACKEND_HEAD", values, &mut text)?;
    if planned.is_http {
        http_rules(port, values, &mut text)?;
    }
    text.push_str(planned.rules);
    if planned.is_http && planned.labels.is_none() {
        // The operator's templates for the following lines could have rules too.
        if !port.options.router.templates.values().any(|text| text.contains("http-request")) {
            text.push_str(super::options::BACKEND_SHORTCUT);
        }
        if planned.port == 0 {
            text.push_str(super::serving::BACKEND_RULE);
        }
        text.push_str(super::options::BACKEND_RULES);
    }

    if let Some(route) = planned.labels {
        if route.is_http {
            rewrites(port, route, values, &mut text)?;
        }
        allowed_networks(port, route, values, &mut text)?;
        redirect_root(port, route, values, &mut text)?;
    }

    // Marathon-LB writes cookies in mode tcp too, where they apply if a template changes the mode.
    let is_sticky = planned.is_sticky
        && (planned.is_http || port.options.router.is_standalone() || port.has_own_backend());
    let has_cookies = is_sticky && cookies(port, values, &mut text)?;
    health_check(port, values, &mut text)?;
    let backend = super::servers::backend(port, values, has_cookies, &mut text)?;
    Ok(Section { text, backend: Some(backend) })
}

fn http_rules(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    if port.backend.labels.is_some_and(|labels| labels.uses_hsts) {
        port.write("BACKEND_HSTS_OPTIONS", values, text)?;
    }
    port.write("BACKEND_HTTP_OPTIONS", values, text)?;
    if !port.is_custom("BACKEND_HTTP_OPTIONS") && port.options.traffic.has_proxy_in_front() {
        // That proxy knows what the client has used, and a second value would make it `https,https`.
        let rule = "X-Forwarded-Proto https if { ssl_fc }";
        *text = text.replace(rule, &format!("{rule} !{{ req.hdr(x-forwarded-proto) -m found }}"));
    }
    if port.options.traffic.streams_responses {
        text.push_str("  option http-no-delay\n");
    }
    if port.options.router.guards_backends {
        text.extend(port.password_rule());
    }
    Ok(())
}

fn rewrites(
    port: &Port<'_>,
    route: &LabelRoute,
    values: &Values<'_>,
    text: &mut String,
) -> Result<(), String> {
    if let Some(path) = &route.proxypass_path {
        let mut values = values.clone();
        values.set(Placeholder::ProxyPath, Value::Word(path));
        port.write("HTTP_BACKEND_PROXYPASS_GLUE", &values, text)?;
    }
    if let Some(path) = &route.revproxy_path {
        let hosts = match Vec::from_iter(route.host_names()).as_slice() {
            // As in Marathon-LB. Without a host, only relative locations are meant.
            [] => "None".to_owned(),
            [host] => (*host).to_owned(),
            hosts => format!("(?:{})", hosts.join("|")),
        };
        // The replacement is a log format with references such as \1.
        let path = path.replace('%', "%%");
        let mut values = values.clone();
        values.set(Placeholder::Hostname, Value::Word(&hosts));
        values.set(Placeholder::RootPath, Value::Word(&path));
        port.write("HTTP_BACKEND_REVPROXY_GLUE", &values, text)?;
    }
    Ok(())
}

fn allowed_networks(
    port: &Port<'_>,
    route: &LabelRoute,
    values: &Values<'_>,
    text: &mut String,
) -> Result<(), String> {
    let (acl, rules) = match route.is_http {
        true => ("HTTP_BACKEND_NETWORK_ALLOWED_ACL", "HTTP_BACKEND_ACL_ALLOW_DENY"),
        false => ("TCP_BACKEND_NETWORK_ALLOWED_ACL", "TCP_BACKEND_ACL_ALLOW_DENY"),
    };
    for network in &route.allowed_networks {
        let mut values = values.clone();
        values.set(Placeholder::NetworkAllowed, Value::Word(network));
        port.write(acl, &values, text)?;
    }
    if route.allowed_networks.is_empty() { Ok(()) } else { port.write(rules, values, text) }
}

/// The redirect of `/` is last: HAProxy evaluates it after all `http-request` rules.
fn redirect_root(
    port: &Port<'_>,
    route: &LabelRoute,
    values: &Values<'_>,
    text: &mut String,
) -> Result<(), String> {
    let Some(path) = &route.redirect_path else { return Ok(()) };
    if !route.is_http || route.hosts.is_empty() {
        return Ok(());
    }

    let hosts =
        Words { flags: Vec::new(), values: route.host_names().map(str::to_owned).collect() };
    let mut values = values.clone();
    values.set(Placeholder::Hostname, Value::Words(&hosts));
    values.set(Placeholder::RedirPath, Value::Word(path));
    port.write("HTTP_BACKEND_REDIR", &values, text)
}

/// Writes the line for cookies; returns whether each server needs its own.
fn cookies(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<bool, String> {
    let begin = text.len();
    match port.backend.cookie {
        Some(name) if !port.is_custom("BACKEND_STICKY_OPTIONS") => {
            text.push_str(&format!("  cookie {name} insert indirect httponly nocache\n"));
        }
        _ => port.write("BACKEND_STICKY_OPTIONS", values, text)?,
    }
    // A spare server gets its cookie from its address, so all others must do the same.
    let is_dynamic =
        port.options.runtime == Runtime::Slots && text[begin..].trim_end().ends_with(" nocache");
    if is_dynamic {
        text.insert_str(text.trim_end().len(), " dynamic\n  dynamic-cookie-key rutter");
    }
    Ok(!is_dynamic
        && (port.options.router.is_standalone()
            || !lines::has(text, &["stick"])
            || lines::has(text, &["cookie"])))
}

fn health_check(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let Some(check) = &port.check else { return Ok(()) };
    if !check.is_http() {
        return port.write("BACKEND_TCP_HEALTHCHECK_OPTIONS", values, text);
    }
    let name = "BACKEND_HTTP_HEALTHCHECK_OPTIONS";
    let is_custom =
        port.is_custom(name) || lines::has(text, &["http-check"]) || text.contains("httpchk");
    port.write(name, values, text)?;
    let host = port.backend.labels.and_then(|labels| labels.host_names().next()).filter(|it| {
        port.options.check_host && is_host_name(it) && !lines::has(text, &["http-check"])
    });
    if let Some(host) = host.or((!is_custom).then(|| check.host(port.backend.servers))) {
        text.extend(["  http-check send ver HTTP/1.1 hdr Host ", host, "\n"]);
    }
    Ok(())
}
