//! What the sink's keys add to every frontend, whichever template has written it.

use crate::plan::Backend;
use crate::settings::{Http2, LOOPBACK, Traffic};
use marathon_lb::Trusted;
use marathon_lb::templates::{lines, quote, section};

/// The names of the headers by which a proxy tells a task about the client.
///
/// Underscores count too, because CGI, WSGI and PHP read them as hyphens.
const FORWARDING_HEADERS: &str = "'(?i)^(x[-_]forwarded|forwarded$|x[-_]real[-_]ip$)'";

/// Gives a POST over HTTP/2 a new connection to its instance.
///
/// If a reused connection breaks, HAProxy tells the client that nothing has run, and browsers send the request again. A
/// type of service of its own selects another pool of connections, which stays empty because each is closed after use.
const FRESH_CONNECTION_RULES: &str = "  .if version_atleast(3.0)
  acl is_harmless method GET HEAD OPTIONS CONNECT
  http-request set-bc-tos 0 if { fc_http_major 2 } !is_harmless
  http-request set-header Connection close if { fc_http_major 2 } !is_harmless
  .endif
";

/// HAProxy reads no more words in a line.
const WORDS_PER_LINE: usize = 64;

/// What a `bind` line may gain here: `alpn http/1.1` and `v6only`.
const ADDED_WORDS: usize = 3;

/// Leaves room for the other words of an `acl` line.
pub const NETWORKS_PER_LINE: usize = 50;

/// An address of a `bind` line, and what stands for it in IPv6.
#[derive(Clone, Copy)]
pub struct Counterparts {
    ipv4: &'static str,
    ipv6: &'static str,
}

pub const ALL_ADDRESSES: Counterparts = Counterparts { ipv4: "*", ipv6: "[::]" };
const LOOPBACKS: Counterparts = Counterparts { ipv4: LOOPBACK, ipv6: "[::1]" };

/// What a frontend is for.
#[derive(Debug, Clone, Copy, Default)]
pub struct Role<'a> {
    /// Whether it is that of port 80 or 443.
    reads_hosts: bool,
    /// Whether it has a port that no group publishes here.
    is_unpublished: bool,
    /// Whether one of its routes is for gRPC.
    carries_grpc: bool,
    /// The lines for its health check.
    health: &'a str,
}

impl<'a> Role<'a> {
    /// That of port 80 or 443.
    pub fn of_hosts(backends: &[Backend<'_>], health: &'a str) -> Role<'a> {
        let carries_grpc = backends.iter().any(|it| it.is_grpc && it.port == 0);

        Role { reads_hosts: true, carries_grpc, health, ..Role::default() }
    }

    pub fn of_port(backend: &Backend<'_>) -> Role<'a> {
        Role {
            is_unpublished: backend.is_unpublished,
            carries_grpc: backend.is_grpc,
            ..Role::default()
        }
    }
}

/// The text of one or more frontends, with the lines that the keys add.
pub fn completed(text: String, role: Role<'_>, traffic: &Traffic) -> String {
    let guard = header_guard(&traffic.trusted_proxies);
    let protocols = match traffic.http2 {
        Http2::Offered => None,
        // HAProxy chooses the first that the client knows. So browsers stay with HTTP/1.1, and gRPC knows only HTTP/2.
        Http2::AsTemplates | Http2::Withheld if role.carries_grpc => Some("http/1.1,h2"),
        Http2::Withheld => Some("http/1.1"),
        Http2::AsTemplates => None,
    };
    let is_unchanged =
        protocols.is_none() && traffic.http2 == Http2::AsTemplates && role.health.is_empty();
    if is_unchanged && guard.is_none() && !traffic.is_dual_stack {
        return text;
    }

    // A client of `localhost` may try only `::1`. An address that a label or a key has chosen stays the only one.
    let has_both_loopbacks = traffic.has_ipv6_loopback && role.is_unpublished;

    let all: Vec<&str> = text.split_inclusive('\n').collect();
    let mut out = String::with_capacity(2 * text.len());

    let mut is_http_frontend = false;

    for (index, line) in all.iter().enumerate() {
        if let Some(kind) = section(line) {
            is_http_frontend = kind == "frontend" && !is_tcp(&all[index + 1..]);
        }

        let changed = match protocols {
            Some(protocols) if is_http_frontend => with_protocols(line, protocols),
            _ => None,
        };
        let line = changed.as_deref().unwrap_or(line);
        out.push_str(line);

        if traffic.is_dual_stack {
            out.extend(ipv6_bind(line, ALL_ADDRESSES));
            if has_both_loopbacks {
                out.extend(ipv6_bind(line, LOOPBACKS));
            }
        }

        if role.reads_hosts && traffic.accepts_proxy_protocol && section(line) == Some("frontend") {
            out += &proxy_protocol_rules(&traffic.trusted_proxies);
        }

        // The guard is the first rule, so that the headers which the operator's own rules set remain.
        if is_http_frontend && section(line).is_some() {
            if !lines::has(&text, &["monitor-uri"]) {
                out.push_str(role.health);
            }
            out.extend(guard.as_deref());
            if traffic.http2 == Http2::Offered && traffic.reuses_connections {
                out.push_str(FRESH_CONNECTION_RULES);
            }
            // HAProxy before 2.9 cannot give one request another timeout for its client.
            if role.carries_grpc {
                out += &format!(
                    "  timeout client {}ms\n",
                    traffic.stream_timeout("client").as_millis()
                );
            }
        }
    }
    out
}

/// Makes the trusted proxies begin each connection with the address of their client. Nobody else can.
fn proxy_protocol_rules(trusted: &Trusted) -> String {
    let Trusted::Only(networks) = trusted else { return String::new() };

    let rule = |part: &[String]| {
        format!("  tcp-request connection expect-proxy layer4 if {{ src {} }}\n", part.join(" "))
    };
    networks.chunks(NETWORKS_PER_LINE).map(rule).collect()
}

/// A `bind` line with TLS that offers these protocols; `None` for any other line, or if the operator has chosen some.
fn with_protocols(line: &str, protocols: &str) -> Option<String> {
    let line = lines::without_comment(line).trim_end();
    let arguments = lines::arguments(line, "bind").next()?;
    let has = |option: &str| arguments.split_whitespace().any(|word| word == option);

    // With a full list of certificates, HAProxy would refuse the line.
    let has_room = line.split_whitespace().count() + ADDED_WORDS <= WORDS_PER_LINE;

    (has_room && has("ssl") && !has("alpn") && !has("no-alpn"))
        .then(|| format!("{line} alpn {protocols}\n"))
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
    fn http2_is_withheld_unless_the_line_has_chosen_or_is_full() {
        let full = format!("  bind *:443 ssl{}\n", " crt /a.pem".repeat(30));

        for (line, expected) in [
            ("  bind *:443 ssl crt /a # why\n", Some("  bind *:443 ssl crt /a alpn http/1.1\n")),
            ("  bind *:443 ssl crt /a alpn h2\n", None),
            ("  bind *:80\n", None),
            (&full, None),
        ] {
            assert_eq!(with_protocols(line, "http/1.1").as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn an_unpublished_port_opens_at_both_loopback_addresses_that_the_machine_has() {
        let line = "  bind 127.0.0.1:81\n";

        for (is_unpublished, has_ipv6_loopback, added) in
            [(true, true, "  bind [::1]:81 v6only\n"), (true, false, ""), (false, true, "")]
        {
            let traffic = Traffic { is_dual_stack: true, has_ipv6_loopback, ..Traffic::default() };

            assert_eq!(
                completed(line.to_owned(), Role { is_unpublished, ..Role::default() }, &traffic),
                [line, added].concat()
            );
        }
    }

    #[test]
    fn only_frontends_for_http_remove_headers() {
        let traffic = Traffic { trusted_proxies: Trusted::Only(Vec::new()), ..Traffic::default() };
        let text = "frontend a\n  mode tcp\nfrontend b\n  mode http\nbackend c\n  mode tcp\n";

        let guard = format!("  http-request del-header {FORWARDING_HEADERS} -m reg\n");
        let expected = text.replace("frontend b\n", &format!("frontend b\n{guard}"));
        assert_eq!(completed(text.to_owned(), Role::default(), &traffic), expected);
    }
}
