//! Validation of the block's values beyond the limits of their keys.

use super::*;
use clap::ValueEnum;
use gocompat::settings::Settings;
use std::net::IpAddr;

/// HAProxy reads at most 64 words a line, and each certificate needs two.
const MAX_CERTIFICATES: usize = 30;

/// Returns what is wrong with the values of a block.
pub fn check(settings: &Settings) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut refuse = |key: &Key, value: &str, what: &str| {
        wrong.push(format!("{}: {} {what}", key.name, gocompat::hcl::quote(value)));
    };
    for key in [&CONFIG, &TEMPLATES, &RUN_DIR] {
        let path = settings.text(key);
        if !path.is_empty() && !is_path(path) {
            refuse(key, path, PATH);
        }
    }
    if settings.text(&CONFIG).ends_with('/') {
        refuse(&CONFIG, settings.text(&CONFIG), "is a directory; add the name of the file");
    }
    let certificates = settings.texts(&SSL_CERTS);
    for path in certificates.iter().filter(|path| !path.starts_with('/')) {
        refuse(&SSL_CERTS, path, "must be an absolute path");
    }
    for network in settings.texts(&ADMIN_ALLOW).iter().filter(|network| !is_network(network)) {
        refuse(&ADMIN_ALLOW, network, "is no network; use one such as \"10.0.0.0/8\"");
    }
    check_proxies(settings, &mut refuse);
    let binds = [&HTTP_BIND, &HTTPS_BIND, &APPID_BIND, &ADMIN_BIND];
    for key in binds {
        let text = settings.text(key);
        if !text.split(',').all(is_bind) {
            refuse(
                key,
                text,
                "is no address with a port; use one such as \"*:80\" or \"10.0.0.1:80\"",
            );
        }
    }
    for (index, key) in binds.iter().enumerate() {
        let text = settings.text(key);
        if let Some(other) = binds[..index].iter().find(|other| settings.text(other) == text) {
            refuse(key, text, &format!("is also the value of {}", other.name));
        }
    }
    let address = settings.text(&SERVICE_PORT_ADDRESS);
    if address.parse::<IpAddr>().is_err() {
        let what = "is no IP address; use one of this machine, or \"0.0.0.0\" for all";
        refuse(&SERVICE_PORT_ADDRESS, address, what);
    }
    if Runtime::from_str(settings.text(&RUNTIME), false).is_err() {
        refuse(&RUNTIME, settings.text(&RUNTIME), "must be \"dynamic\", \"slots\" or \"none\"");
    }
    if certificates.is_empty() {
        wrong.push("ssl_certs: there is no certificate; without this key, port 443 is opened as soon as the default one exists".to_owned());
    }
    if certificates.len() > MAX_CERTIFICATES {
        wrong.push(format!("ssl_certs: at most {MAX_CERTIFICATES} files are possible; put them into a directory and name that"));
    }
    let first = settings.whole(&MIN_SERV_PORT_IP_PER_TASK);
    let last = settings.whole(&MAX_SERV_PORT_IP_PER_TASK);
    if first > last {
        wrong.push(format!(
            "min_serv_port_ip_per_task: {first} is more than max_serv_port_ip_per_task, {last}"
        ));
    }
    wrong
}

fn check_proxies(settings: &Settings, refuse: &mut impl FnMut(&Key, &str, &str)) {
    for network in settings.texts(&traffic::TRUSTED_PROXIES) {
        if network != marathon_lb::Trusted::EVERYONE && !is_network(network) {
            let what = "is no network; use one such as \"10.0.0.0/8\", or \"*\"";
            refuse(&traffic::TRUSTED_PROXIES, network, what);
        }
    }

    let proxies = settings.texts(&traffic::TRUSTED_PROXIES);
    let names_proxies = !proxies.is_empty() && proxies.iter().all(|network| is_network(network));
    if settings.truth(&traffic::PROXY_PROTOCOL) && !names_proxies {
        let what = "needs the networks of the proxies in trusted_proxies, without \"*\"";
        refuse(&traffic::PROXY_PROTOCOL, "true", what);
    }
}

const PATH: &str = "must be an absolute path of letters, digits and any of /._-+@:~";

/// Whether a path needs no quotes in any place of HAProxy's configuration, the arguments of converters included.
fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && text.chars().all(|char| char.is_alphanumeric() || "/._-+@:~".contains(char))
}

fn is_network(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    let Ok(address) = address.parse::<IpAddr>() else { return false };
    length.parse::<u8>().is_ok_and(|length| length <= if address.is_ipv4() { 32 } else { 128 })
}

/// Whether the text is an address and a port, as HAProxy writes them: IPv6 addresses need no brackets.
fn is_bind(text: &str) -> bool {
    let Some((address, port)) = text.rsplit_once(':') else { return false };
    let inner = address.strip_prefix('[').and_then(|address| address.strip_suffix(']'));
    let is_address =
        matches!(address, "*" | "") || inner.unwrap_or(address).parse::<IpAddr>().is_ok();
    is_address && port.parse::<u16>().is_ok_and(|port| port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &[&str]) {
        let block = gocompat::hcl::parse(&format!("groups = [\"external\"]\n{line}")).unwrap();
        assert_eq!(super::check(&Settings::read("sink", block, KEYS).unwrap()), expected);
    }

    #[test]
    fn the_address_of_service_ports_has_no_port() {
        check(r#"service_port_address = "::1""#, &[]);
        check(
            r#"service_port_address = "10.0.0.1:80""#,
            &[
                "service_port_address: \"10.0.0.1:80\" is no IP address; use one of this machine, or \"0.0.0.0\" for all",
            ],
        );
    }

    #[test]
    fn wrong_values_are_refused_with_the_solution() {
        check("", &[]);
        check(
            r#"http_bind = "10.0.0.1:80,[::1]:80" https_bind = ":::443" admin_allow = ["::1", "10.0.0.0/8"]"#,
            &[],
        );
        check(r#"config = "haproxy.cfg""#, &[&format!("config: \"haproxy.cfg\" {PATH}")]);
        check(r#"config = "/a b/haproxy.cfg""#, &[&format!("config: \"/a b/haproxy.cfg\" {PATH}")]);
        check(
            r#"config = "/etc/""#,
            &["config: \"/etc/\" is a directory; add the name of the file"],
        );
        check(
            "ssl_certs = []",
            &[
                "ssl_certs: there is no certificate; without this key, port 443 is opened as soon as the default one exists",
            ],
        );
        check(r#"ssl_certs = ["a.pem"]"#, &["ssl_certs: \"a.pem\" must be an absolute path"]);
        check(
            r#"admin_allow = ["10.0.0.0/33"]"#,
            &["admin_allow: \"10.0.0.0/33\" is no network; use one such as \"10.0.0.0/8\""],
        );
        check(r#"trusted_proxies = ["10.0.0.0/8"] proxy_protocol = true"#, &[]);
        check(
            r#"trusted_proxies = ["*"] proxy_protocol = true"#,
            &[
                "proxy_protocol: \"true\" needs the networks of the proxies in trusted_proxies, without \"*\"",
            ],
        );
        check(r#"trusted_proxies = ["*", "10.0.0.0/8"] trusted_services = []"#, &[]);
        check(
            r#"trusted_proxies = ["cdn"]"#,
            &["trusted_proxies: \"cdn\" is no network; use one such as \"10.0.0.0/8\", or \"*\""],
        );
        check(
            r#"http_bind = "web:80""#,
            &[
                "http_bind: \"web:80\" is no address with a port; use one such as \"*:80\" or \"10.0.0.1:80\"",
            ],
        );
        check(r#"https_bind = "*:80""#, &["https_bind: \"*:80\" is also the value of http_bind"]);
        check(
            r#"runtime = "fast""#,
            &["runtime: \"fast\" must be \"dynamic\", \"slots\" or \"none\""],
        );
        check(
            "min_serv_port_ip_per_task = 20000",
            &["min_serv_port_ip_per_task: 20000 is more than max_serv_port_ip_per_task, 10100"],
        );
        let files: Vec<String> = (0..31).map(|number| format!("\"/{number}.pem\"")).collect();
        check(
            &format!("ssl_certs = [{}]", files.join(", ")),
            &["ssl_certs: at most 30 files are possible; put them into a directory and name that"],
        );
    }
}
