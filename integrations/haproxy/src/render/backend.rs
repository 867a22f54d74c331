//! The backend of a port, with its servers.

use super::port::Port;
use crate::configuration::Section;
use crate::route::is_host_name;
use crate::settings::Runtime;
use crate::templates::{Placeholder, Value, Values, Words, lines};

/// Renders the backend.
pub fn section(port: &Port<'_>, values: &Values<'_>) -> Result<Section, String> {
    let route = port.route;
    let mut text = String::with_capacity(400);
    port.write("BACKEND_HEAD", values, &mut text)?;
    if route.is_http {
        http_rules(port, values, &mut text)?;
    }
    if let Some(lane) = &route.lane {
        text.push_str(&super::lookup::options_of_backend(lane, route.is_http));
    }
    allowed_networks(port, values, &mut text)?;
    if route.is_http {
        redirect_root(port, values, &mut text)?;
    }
    // Marathon-LB writes cookies in mode tcp too, where they apply if a template changes the mode.
    let is_sticky = route.is_sticky
        && (route.is_http || port.options.is_standalone() || port.has_own_backend());
    let has_cookies = is_sticky && cookies(port, values, &mut text)?;
    health_check(port, values, &mut text)?;
    let backend = super::servers::backend(port, values, has_cookies, &mut text)?;
    Ok(Section { text, backend: Some(backend) })
}

fn http_rules(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let route = port.route;
    if route.uses_hsts {
        port.write("BACKEND_HSTS_OPTIONS", values, text)?;
    }
    port.write("BACKEND_HTTP_OPTIONS", values, text)?;
    if port.options.traffic.streams_responses {
        text.push_str("  option http-no-delay\n");
    }
    if port.options.traffic.guards_backends {
        text.extend(port.password_rule());
    }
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

fn allowed_networks(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let (acl, rules) = match port.route.is_http {
        true => ("HTTP_BACKEND_NETWORK_ALLOWED_ACL", "HTTP_BACKEND_ACL_ALLOW_DENY"),
        false => ("TCP_BACKEND_NETWORK_ALLOWED_ACL", "TCP_BACKEND_ACL_ALLOW_DENY"),
    };
    for network in &port.route.allowed_networks {
        let mut values = values.clone();
        values.set(Placeholder::NetworkAllowed, Value::Word(network));
        port.write(acl, &values, text)?;
    }
    if port.route.allowed_networks.is_empty() { Ok(()) } else { port.write(rules, values, text) }
}

/// The redirect of `/` is last: HAProxy evaluates it after all `http-request` rules.
fn redirect_root(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let Some(path) = &port.route.redirect_path else { return Ok(()) };
    if port.route.hosts.is_empty() {
        return Ok(());
    }

    let hosts =
        Words { flags: Vec::new(), values: port.route.host_names().map(str::to_owned).collect() };
    let mut values = values.clone();
    values.set(Placeholder::Hostname, Value::Words(&hosts));
    values.set(Placeholder::RedirPath, Value::Word(path));
    port.write("HTTP_BACKEND_REDIR", &values, text)
}

/// Writes the line for cookies; returns whether each server needs its own.
fn cookies(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<bool, String> {
    let begin = text.len();
    match &port.route.lane {
        Some(lane) if !port.is_custom("BACKEND_STICKY_OPTIONS") => {
            text.push_str(&format!("  cookie {} insert indirect nocache\n", lane.cookie));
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
        && (port.options.is_standalone()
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
    let host = port.route.host_names().next().filter(|it| {
        port.options.check_host && is_host_name(it) && !lines::has(text, &["http-check"])
    });
    if let Some(host) = host.or((!is_custom).then(|| check.host(port.route))) {
        text.extend(["  http-check send ver HTTP/1.1 hdr Host ", host, "\n"]);
    }
    Ok(())
}
