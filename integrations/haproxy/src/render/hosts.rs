//! The rules of a port in the shared frontends: by host and path on ports 80 and 443, by app on port 9091.

use super::port::Port;
use marathon_lb::route::is_host_name;
use marathon_lb::templates::{Placeholder, Value, Values, lines};

const ACL: &str = "HTTP_FRONTEND_ACL";
const ACL_ONLY: &str = "HTTP_FRONTEND_ACL_ONLY";

/// The rules of a port for one frontend.
///
/// HAProxy evaluates `http-request` rules first, then redirects, then `use_backend`. The file has the same order.
#[derive(Debug, Default)]
pub struct Rules {
    pub requests: String,
    pub redirects: String,
    pub routes: String,
}

/// The rules of a port for all shared frontends.
#[derive(Debug, Default)]
pub struct PortRules {
    pub http: Rules,
    /// Rules for port 443: for each host if hosts are grouped, otherwise one element.
    pub https: Vec<Rules>,
    pub app: Rules,
    /// Whether port 80 finds the hosts in the map file.
    pub maps_http: bool,
    /// Whether port 443 does.
    pub maps_https: bool,
    /// Whether the app is in the map file.
    pub maps_app: bool,
}

impl Rules {
    /// Sorts lines by when HAProxy evaluates them. The lines with `acl` stay before the first rule that may need them.
    pub fn new(text: String) -> Rules {
        let begins = |line: &str, word: &str| line.trim_start().starts_with(word);
        let is_request = |line: &str| begins(line, "http-request ") || begins(line, "tcp-request ");
        let is_redirect = |line: &str| begins(line, "redirect ");
        if !text.contains("-request ") && !text.contains("redirect ") || lines::has(&text, &[".if"])
        {
            return Rules { routes: text, ..Rules::default() };
        }
        let has_requests = text.lines().any(is_request);
        let mut rules = Rules::default();
        for line in text.split_inclusive('\n') {
            let is_acl = begins(line, "acl ");
            if is_request(line) || (is_acl && has_requests) {
                rules.requests.push_str(line);
            } else if is_redirect(line) || is_acl {
                rules.redirects.push_str(line);
            } else {
                rules.routes.push_str(line);
            }
        }
        rules
    }
}

/// Renders the rules of a port. `is_first` says whether it is the one that the header with the app's id selects.
pub fn rules(port: &Port<'_>, is_first: bool) -> Result<PortRules, String> {
    let mut rules = PortRules::default();
    let uses_map = |templates: &[&str]| {
        port.options.router.haproxy_map && !templates.iter().any(|name| port.replaces(name))
    };
    let mut values = port.values();
    if !port.backend.is_http {
        return Ok(PortRules { https: https(port, &mut values)?, ..rules });
    }
    if is_first {
        let host = port.backend.hosts().first().map_or("", String::as_str);
        values.set(Placeholder::Hostname, Value::Word(host));
        // A map file has no quotes.
        let is_key = port
            .backend
            .unit
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"/-_.:@".contains(&byte));
        match is_key && uses_map(&["HTTP_FRONTEND_APPID_ACL", "MAP_HTTP_FRONTEND_APPID_ACL"]) {
            true => rules.maps_app = true,
            false => {
                let name = own(port, "HTTP_FRONTEND_APPID_ACL", "MAP_HTTP_FRONTEND_APPID_ACL");
                port.write(name, &values, &mut rules.app.routes)?;
            }
        }
    }
    if port.backend.hosts().is_empty() || !port.options.router.bind_http_https {
        return Ok(rules);
    }
    let http = http_templates(port);
    let is_plain = port.backend.hosts().iter().all(|it| is_host_name(it))
        && port.path.is_none()
        && port.frontend_auth().is_none();
    if is_plain
        && !port.redirects_hosts()
        && uses_map(&[http, &["MAP_HTTP_FRONTEND_ACL", "MAP_HTTP_FRONTEND_ACL_ONLY"]].concat())
    {
        rules.maps_http = true;
    } else {
        let mut text = String::new();
        for name in http {
            write_for_hosts(port, own(port, name, &format!("MAP_{name}")), &mut values, &mut text)?;
        }
        rules.http = Rules::new(text);
    }
    // With the map, the frontend of one host would serve all others, without their certificates and options.
    let is_shared = !port.options.router.group_https_by_vhost;
    if is_plain && is_shared && uses_map(&["HTTPS_FRONTEND_ACL", "MAP_HTTPS_FRONTEND_ACL"]) {
        rules.maps_https = true;
    } else {
        rules.https = https(port, &mut values)?;
    }
    Ok(rules)
}

/// The label of the second name if there is none of the first: in map mode Marathon-LB has other names.
fn own(port: &Port<'_>, name: &'static str, in_map_mode: &str) -> &'static str {
    let of_map = marathon_lb::templates::of_label(in_map_mode);
    match of_map.filter(|of_map| port.options.router.haproxy_map && port.replaces(of_map)) {
        Some(of_map) if !port.replaces(name) => of_map,
        _ => name,
    }
}

/// The templates for port 80, in the order of the file.
fn http_templates(port: &Port<'_>) -> &'static [&'static str] {
    let has_one = port.backend.hosts().len() == 1;
    let has_auth = port.frontend_auth().is_some();
    match (has_one, port.path.is_some(), has_auth, port.redirects_hosts()) {
        (true, false, false, false) => &[ACL],
        (true, false, true, false) => &["HTTP_FRONTEND_ACL_WITH_AUTH"],
        (true, false, _, true) => &[ACL, "BACKEND_REDIRECT_HTTP_TO_HTTPS"],
        (true, true, false, false) => &["HTTP_FRONTEND_ACL_WITH_PATH"],
        (true, true, true, false) => &["HTTP_FRONTEND_ACL_WITH_AUTH_AND_PATH"],
        (false, false, false, false) => &[ACL_ONLY, "HTTP_FRONTEND_ROUTING_ONLY"],
        (false, false, true, false) => &[ACL_ONLY, "HTTP_FRONTEND_ROUTING_ONLY_WITH_AUTH"],
        (false, false, _, true) => &[ACL_ONLY, "BACKEND_REDIRECT_HTTP_TO_HTTPS"],
        (false, true, false, false) => {
            &["HTTP_FRONTEND_ACL_ONLY_WITH_PATH", ACL_ONLY, "HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH"]
        }
        (false, true, true, false) => &[
            "HTTP_FRONTEND_ACL_ONLY_WITH_PATH_AND_AUTH",
            ACL_ONLY,
            "HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH_AND_AUTH",
        ],
        (_, true, _, true) => &[
            "HTTP_FRONTEND_ACL_ONLY_WITH_PATH",
            ACL_ONLY,
            "BACKEND_REDIRECT_HTTP_TO_HTTPS_WITH_PATH",
        ],
    }
}

/// Writes a template once, or for each host if it defines which requests a host gets.
fn write_for_hosts<'v>(
    port: &'v Port<'_>,
    name: &'static str,
    values: &mut Values<'v>,
    text: &mut String,
) -> Result<(), String> {
    let hosts = &port.hosts;
    let hosts = if name == ACL_ONLY { hosts.as_slice() } else { &hosts[..1] };
    for host in hosts {
        values.set(Placeholder::Hostname, Value::Words(host));
        port.write(name, values, text)?;
    }
    Ok(())
}

fn https<'v>(port: &'v Port<'_>, values: &mut Values<'v>) -> Result<Vec<Rules>, String> {
    let has_path = port.path.is_some();
    let name = match (has_path, port.frontend_auth().is_some()) {
        (false, false) => "HTTPS_FRONTEND_ACL",
        (false, true) => "HTTPS_FRONTEND_ACL_WITH_AUTH",
        (true, false) => "HTTPS_FRONTEND_ACL_WITH_PATH",
        (true, true) => "HTTPS_FRONTEND_ACL_WITH_AUTH_AND_PATH",
    };
    let name = own(port, name, "MAP_HTTPS_FRONTEND_ACL");
    let is_grouped = port.options.router.group_https_by_vhost;
    let mut groups = Vec::new();
    let mut text = String::new();
    for (index, host) in port.hosts.iter().enumerate() {
        values.set(Placeholder::Hostname, Value::Words(host));
        if has_path && (is_grouped || index == 0) {
            port.write("HTTPS_FRONTEND_ACL_ONLY_WITH_PATH", values, &mut text)?;
        }
        port.write(name, values, &mut text)?;
        if is_grouped {
            groups.push(Rules::new(std::mem::take(&mut text)));
        }
    }
    if !is_grouped {
        groups.push(Rules::new(text));
    }
    Ok(groups)
}
