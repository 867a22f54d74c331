//! The backend of a port, with its servers.

use super::port::Port;
use super::servers::Servers;
use crate::haproxy::configuration::{Backend, Section};
use crate::haproxy::settings::Runtime;
use crate::haproxy::templates::{Placeholder, Value, Values, Words, quote};

/// Renders the backend.
pub fn section(port: &Port<'_>, values: &Values<'_>) -> Result<Section, String> {
    let route = port.route;
    let mut text = String::with_capacity(400);
    port.write("BACKEND_HEAD", values, &mut text)?;
    if route.is_http {
        http_rules(port, values, &mut text)?;
    }
    allowed_networks(port, values, &mut text)?;
    if route.is_http {
        redirect_root(port, values, &mut text)?;
    }
    // Marathon-LB writes cookies in mode tcp too, where they apply if a template changes the mode.
    let is_sticky = route.is_sticky && (route.is_http || port.options.is_standalone());
    let has_cookies = is_sticky && cookies(port, values, &mut text)?;
    health_check(port, values, &mut text)?;
    let servers = Servers::new(port, values, has_cookies)?;
    let backend = Backend {
        name: route.backend.clone(),
        app: route.app.clone(),
        accepts_servers: accepts_servers(&text),
        server_words: servers.common_words()?,
        slots: servers.slots(),
        servers: route.servers.iter().map(|one| servers.line(one)).collect::<Result<_, _>>()?,
    };
    Ok(Section { text, backend: Some(backend) })
}

fn http_rules(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let route = port.route;
    if route.uses_hsts {
        port.write("BACKEND_HSTS_OPTIONS", values, text)?;
    }
    port.write("BACKEND_HTTP_OPTIONS", values, text)?;
    if let Some(auth) = route.auth.as_ref().filter(|_| port.options.auth_on_all) {
        text.push_str("  http-request auth realm ");
        quote::push(text, &auth.realm, quote::Quotes::None);
        text.push_str(" unless { http_auth(user_");
        text.push_str(&route.backend);
        text.push_str(") }\n");
    }
    if let Some(path) = &route.proxypass_path {
        let mut values = values.clone();
        values.set(Placeholder::ProxyPath, Value::Word(path));
        port.write("HTTP_BACKEND_PROXYPASS_GLUE", &values, text)?;
    }
    if let Some(path) = &route.revproxy_path {
        let hosts = match route.hosts.as_slice() {
            // As in Marathon-LB. Without a host, only relative locations are meant.
            [] => "None".to_owned(),
            [host] => host.clone(),
            hosts => format!("({})", hosts.join("|")),
        };
        // The replacement is a log format with references such as \1.
        let path = path.replace('%', "%%").replace('\\', "\\\\");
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
    let Some(path) = port.route.redirect_path.as_ref().filter(|_| !port.route.hosts.is_empty())
    else {
        return Ok(());
    };
    let hosts = Words { flags: Vec::new(), values: port.route.hosts.clone() };
    let mut values = values.clone();
    values.set(Placeholder::Hostname, Value::Words(&hosts));
    values.set(Placeholder::RedirPath, Value::Word(path));
    port.write("HTTP_BACKEND_REDIR", &values, text)
}

/// Writes the line for cookies; returns whether each server needs its own.
fn cookies(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<bool, String> {
    let begin = text.len();
    port.write("BACKEND_STICKY_OPTIONS", values, text)?;
    // A spare server gets its cookie from its address, so all others must do the same.
    let is_dynamic =
        port.options.runtime == Runtime::Slots && text[begin..].trim_end().ends_with(" nocache");
    if is_dynamic {
        text.insert_str(text.trim_end().len(), " dynamic\n  dynamic-cookie-key rutter");
    }
    Ok(!is_dynamic)
}

fn health_check(port: &Port<'_>, values: &Values<'_>, text: &mut String) -> Result<(), String> {
    let Some(check) = &port.check else { return Ok(()) };
    let name = match (port.route.is_http, check.is_http()) {
        (true, true) => "BACKEND_HTTP_HEALTHCHECK_OPTIONS",
        (true, false) => return Ok(()),
        (false, _) => "BACKEND_TCP_HEALTHCHECK_OPTIONS",
    };
    port.write(name, values, text)?;
    let host = port.route.hosts.first().filter(|_| port.options.check_host && check.is_http());
    if let Some(host) = host {
        text.push_str("  http-check send hdr Host ");
        quote::push(text, host, quote::Quotes::None);
        text.push('\n');
    }
    Ok(())
}

/// Whether HAProxy can add servers while it runs. Source: HAProxy management guide, "add server".
fn accepts_servers(text: &str) -> bool {
    let (mut is_dynamic, mut is_consistent) = (true, false);
    for line in text.lines() {
        let mut words = line.split_ascii_whitespace();
        match (words.next(), words.next()) {
            (Some("cookie"), _) => return false,
            (Some("balance"), algorithm) => {
                let algorithm = algorithm.unwrap_or("roundrobin");
                is_dynamic = matches!(algorithm, "roundrobin" | "leastconn" | "first")
                    || algorithm.starts_with("random");
            }
            (Some("hash-type"), kind) => is_consistent = kind == Some("consistent"),
            _ => {}
        }
    }
    is_dynamic || is_consistent
}
