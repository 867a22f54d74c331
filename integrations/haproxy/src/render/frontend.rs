//! What the sink's keys add to every frontend, whichever template has written it.

use crate::route::Route;
use crate::settings::{LOOPBACK, Traffic, Trusted};
use crate::templates::{lines, quote, section};

/// The names of the headers by which a proxy tells a task about the client.
///
/// Underscores count too, because CGI, WSGI and PHP read them as hyphens.
const FORWARDING_HEADERS: &str = "'(?i)^(x[-_]forwarded|forwarded$|x[-_]real[-_]ip$)'";

/// HAProxy reads at most 64 words in a line.
const NETWORKS_PER_LINE: usize = 50;

/// An address of a `bind` line, and what stands for it in IPv6.
#[derive(Clone, Copy)]
pub struct Counterparts {
    ipv4: &'static str,
    ipv6: &'static str,
}

pub const ALL_ADDRESSES: Counterparts = Counterparts { ipv4: "*", ipv6: "[::]" };
const LOOPBACKS: Counterparts = Counterparts { ipv4: LOOPBACK, ipv6: "[::1]" };

/// The text of one or more frontends, with the lines that the keys add. The shared frontends have no `route`.
pub fn completed(text: String, route: Option<&Route>, traffic: &Traffic) -> String {
    let guard = header_guard(&traffic.trusted_proxies);
    if guard.is_none() && !traffic.is_dual_stack {
        return text;
    }

    // A client of `localhost` may try only `::1`. An address that a label or a key has chosen stays the only one.
    let has_both_loopbacks =
        traffic.has_ipv6_loopback && route.is_some_and(|route| route.is_unpublished);

    let all: Vec<&str> = text.split_inclusive('\n').collect();
    let mut out = String::with_capacity(2 * text.len());

    for (index, line) in all.iter().enumerate() {
        out.push_str(line);

        if traffic.is_dual_stack {
            out.extend(ipv6_bind(line, ALL_ADDRESSES));
            if has_both_loopbacks {
                out.extend(ipv6_bind(line, LOOPBACKS));
            }
        }

        // The guard is the first rule, so that the headers which the operator's own rules set remain.
        if section(line) == Some("frontend") && !is_tcp(&all[index + 1..]) {
            out.extend(guard.as_deref());
        }
    }
    out
}

/// The rules that remove forged headers; `None` if every client is trusted.
fn header_guard(trusted: &Trusted) -> Option<String> {
    let Trusted::Only(networks) = trusted else { return None };

    let mut rules = String::new();
    for part in networks.chunks(NETWORKS_PER_LINE) {
        let part = quote::join(part.iter().map(String::as_str));
        rules.push_str(&format!("  acl trusted_proxy src {part}\n"));
    }

    let condition = if networks.is_empty() { "" } else { " unless trusted_proxy" };
    rules.push_str(&format!("  http-request del-header {FORWARDING_HEADERS} -m reg{condition}\n"));
    Some(rules)
}

/// Whether the section whose directives begin with these lines is in mode tcp.
fn is_tcp(following: &[&str]) -> bool {
    let mut own = following.iter().take_while(|line| section(line).is_none());

    own.any(|line| lines::arguments(line, "mode").any(|mode| mode == "tcp"))
}

/// The IPv6 counterpart of a line such as `bind *:PORT`.
///
/// One socket for both families would show IPv4 clients as `::ffff:10.0.0.1` in headers and logs. A line of its own also
/// fails on its own if another process has the port in one family.
pub fn ipv6_bind(line: &str, Counterparts { ipv4, ipv6 }: Counterparts) -> Option<String> {
    let arguments = lines::arguments(line, "bind").next()?;
    let (addresses, options) = lines::first_word(arguments);

    let ports =
        addresses.split(',').filter_map(|address| address.strip_prefix(ipv4)?.strip_prefix(':'));
    let addresses: Vec<String> = ports.map(|port| format!("{ipv6}:{port}")).collect();
    if addresses.is_empty() {
        return None;
    }

    let options = super::port::spaced(options);
    Some(format!("  bind {} v6only{options}\n", addresses.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wildcard_address_gets_a_counterpart() {
        for (line, expected) in [
            ("  bind *:80\n", Some("  bind [::]:80 v6only\n")),
            (
                "  bind *:443 ssl crt /a.pem # why\n",
                Some("  bind [::]:443 v6only ssl crt /a.pem\n"),
            ),
            ("  bind 10.0.0.1:80,*:81\n", Some("  bind [::]:81 v6only\n")),
            ("  bind 0.0.0.0:80\n", None),
            ("  bind abns@shop\n", None),
            ("  # bind *:80\n", None),
        ] {
            assert_eq!(ipv6_bind(line, ALL_ADDRESSES).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn an_unpublished_port_opens_at_both_loopback_addresses_that_the_machine_has() {
        let line = "  bind 127.0.0.1:81\n";

        for (is_unpublished, has_ipv6_loopback, added) in
            [(true, true, "  bind [::1]:81 v6only\n"), (true, false, ""), (false, true, "")]
        {
            let traffic = Traffic { is_dual_stack: true, has_ipv6_loopback, ..Traffic::default() };
            let route = Route { is_unpublished, ..Route::default() };

            assert_eq!(completed(line.to_owned(), Some(&route), &traffic), [line, added].concat());
        }
    }

    #[test]
    fn only_frontends_for_http_remove_headers() {
        let traffic = Traffic { trusted_proxies: Trusted::Only(Vec::new()), ..Traffic::default() };
        let text = "frontend a\n  mode tcp\nfrontend b\n  mode http\nbackend c\n  mode tcp\n";

        let guard = format!("  http-request del-header {FORWARDING_HEADERS} -m reg\n");
        let expected = text.replace("frontend b\n", &format!("frontend b\n{guard}"));
        assert_eq!(completed(text.to_owned(), None, &traffic), expected);
    }
}
