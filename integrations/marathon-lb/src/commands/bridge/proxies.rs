//! The configuration of `haproxy-marathon-bridge`: a TCP proxy for each line of the text form of `/v2/tasks`.
//!
//! A line has the name of an app, a service port, and `HOST:PORT` for each task, separated by tabs.

use crate::templates::lines;
use rutter_core::Finding;
use sinks::outside::hosts;
use std::collections::BTreeSet;
use std::fmt::Write;

/// The beginning of each configuration of the bridge.
pub fn header() -> String {
    head("5000", "50000")
}

/// The head that the bridge and servicerouter have in common, with these time limits for connecting and for silence.
pub fn head(connect: &str, silence: &str) -> String {
    format!(
        "\
global
  daemon
  log 127.0.0.1 local0
  log 127.0.0.1 local1 notice
  maxconn 4096

defaults
  log            global
  retries             3
  maxconn          2000
  timeout connect {connect:>5}
  timeout client {silence:>6}
  timeout server {silence:>6}

listen stats
  bind 127.0.0.1:9090
  balance
  mode http
  stats enable
  stats auth admin:admin
"
    )
}

/// The sections for a response, and what is left out because HAProxy would reject the whole file for it.
///
/// An error means that the text is something else, such as the page of a proxy.
pub fn sections(tasks: &str) -> Result<(String, Vec<Finding>), String> {
    let mut text = String::new();
    let mut left_out = Vec::new();
    let mut names = BTreeSet::new();
    for line in tasks.lines() {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        // An app without ports has a line too.
        let [app, port, servers @ ..] = words.as_slice() else { continue };
        if !port.bytes().all(|byte| byte.is_ascii_digit()) {
            continue;
        }
        let name = format!("{app}-{port}");
        if !is_name(app) || !is_port(port) || !names.insert(name.clone()) {
            left_out.push(format!("app {} with service port {port}", app.escape_debug()));
            continue;
        }
        let _ = write!(
            text,
            "\nlisten {name}\n  bind 0.0.0.0:{port}\n  mode tcp\n  option tcplog\n  balance leastconn\n"
        );
        for (server, number) in servers.iter().zip((1..=servers.len()).rev()) {
            match server.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && is_port(port))
            {
                true => drop(writeln!(text, "  server {app}-{number} {server} check")),
                false => left_out.push(format!("task {} of {name}", server.escape_debug())),
            }
        }
    }
    let first = tasks.trim_start();
    let has_fields = first.is_empty() || first.contains('\t') || !text.is_empty();
    if !has_fields || first.starts_with(['<', '{', '[']) {
        return Err("it is no list of apps, ports and tasks".to_owned());
    }
    let diagnostic = |detail| Finding::bad_input("left out because HAProxy cannot use it", detail);
    Ok((text, left_out.into_iter().map(diagnostic).collect()))
}

/// The sections, in which HAProxy disables a server whose host name does not resolve instead of rejecting the file. The text
/// changes again when it resolves, which causes a reload.
pub async fn with_unresolved(sections: &str) -> (String, Vec<Finding>) {
    fn host(line: &str) -> Option<&str> {
        let (host, _) =
            lines::arguments(line, "server").next()?.split(' ').nth(1)?.rsplit_once(':')?;
        hosts::address(host).is_none().then_some(host)
    }
    let mut unresolved =
        hosts::look_up_all(sections.lines().filter_map(host).map(str::to_owned).collect()).await;
    unresolved.retain(|_, found| found.is_err());
    let mut text = String::with_capacity(sections.len());
    for line in sections.lines() {
        if host(line).is_some_and(|it| unresolved.contains_key(it)) {
            text.push_str("  default-server init-addr libc,none\n");
        }
        text.extend([line, "\n"]);
    }

    (text, unresolved.into_values().filter_map(Result::err).collect())
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte))
}

fn is_host(text: &str) -> bool {
    is_name(text.trim_start_matches('[').trim_end_matches(']'))
}

/// A task with its own address has the port 0.
fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok_and(|port| port > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines that name proxies and servers, and the number of diagnostics.
    #[track_caller]
    fn check(tasks: &str, expected: Option<(&[&str], usize)>) {
        let found = sections(tasks).ok();
        let found = found.as_ref().map(|(text, diagnostics)| {
            let is_named = |line: &&str| line.starts_with("listen") || line.starts_with("server");
            (text.lines().map(str::trim).filter(is_named).collect::<Vec<_>>(), diagnostics.len())
        });
        assert_eq!(found, expected.map(|(lines, diagnostics)| (lines.to_vec(), diagnostics)));
    }

    #[test]
    fn servers_are_numbered_downwards() {
        let lines = ["listen web-80", "server web-2 a:1 check", "server web-1 b:2 check"];
        check("web\t80\ta:1\tb:2\t\n", Some((&lines, 0)));
        check("web 80 a:1 b:2", Some((&lines, 0)));
    }

    #[test]
    fn lines_without_a_service_port_are_skipped() {
        check("", Some((&[], 0)));
        check("\nbatch\t \t\nbatch\t \thost\t\nidle\t80\t\n", Some((&["listen idle-80"], 0)));
    }

    #[test]
    fn what_haproxy_would_reject_is_left_out() {
        check("a\t0\th:1\nb\t70000\nc#\t80\n", Some((&[], 3)));
        check(
            "a\t80\th:0\th:1\th\t:1\na\t80\n",
            Some((&["listen a-80", "server a-3 h:1 check"], 4)),
        );
    }

    #[test]
    fn another_document_is_no_empty_cluster() {
        check("<html>\n\t<body>Error 502</body>", None);
        check("{\"tasks\": []}", None);
        check("service unavailable\n", None);
    }
}
