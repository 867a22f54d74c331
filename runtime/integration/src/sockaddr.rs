//! Templates for addresses that depend on the host: `{{ GetInterfaceIP "eth0" }}`.
//!
//! The same configuration can run on many hosts, whose addresses are not known in advance: it names an interface or a
//! kind of address instead. The functions that configurations commonly use are supported.
//!
//! Source: the documentation of go-sockaddr's templates.

use anyhow::{Context, anyhow, bail, ensure};
use gocompat::filter::{Pattern, States, Unsupervised, Work};
use gocompat::template::{
    Arguments, CallError, Dialect, Host, Limits, Options, Shape, Template, Value,
};
use std::cmp::Ordering;
use std::net::IpAddr;

/// An address of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// The interface's name.
    pub interface: String,
    /// The address.
    pub ip: IpAddr,
    /// The length of the network prefix.
    pub bits: u32,
    /// Whether the interface is up.
    pub is_up: bool,
    /// Whether the interface has the default route.
    pub is_default: bool,
}

/// Replaces the templates in a text with their results.
///
/// It is an error if the text consists only of templates and the host has no such address.
pub fn expand(text: &str) -> anyhow::Result<String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let host = addresses().context("cannot list this host's addresses")?;
    let found = expand_among(text, &host)?;
    ensure!(!found.is_empty(), "this host has no address that fits {text}");
    Ok(found)
}

fn expand_among(text: &str, host: &[Address]) -> anyhow::Result<String> {
    let mut functions = Functions { host, passed: Vec::new() };
    let all = functions.list(host.to_vec());
    let limits = Limits { steps: MAX_STEPS, ..Limits::default() };
    let out = Template::parse(text, &Options::of(Dialect::Sockaddr))
        .and_then(|it| it.render(&all, &mut functions, limits));
    let out = String::from_utf8(out.map_err(|error| anyhow!("template {text}: {}", error.what))?)?;
    ensure!(
        !out.contains("[{"),
        "template {text}: it ends in interfaces; end it with `| attr \"address\"`"
    );
    Ok(out.trim().to_owned())
}

/// The most steps of a template.
const MAX_STEPS: usize = 100_000;

/// An address in a template: the name of its interface, and its position in [`Functions::passed`].
static INTERFACE: Shape = Shape::new("IfAddr", &["Name", "Position"]);

/// Runs the functions of a template.
struct Functions<'h> {
    host: &'h [Address],
    /// All addresses that the template has received.
    passed: Vec<Address>,
}

impl Functions<'_> {
    fn list(&mut self, addresses: Vec<Address>) -> Value {
        Value::list(addresses.into_iter().map(|address| {
            let name = address.interface.clone();
            let position = self.passed.len() as i64;
            self.passed.push(address);
            Value::record(&INTERFACE, move |field| {
                if field == "Name" { name.as_str().into() } else { Value::Int(position) }
            })
        }))
    }

    fn addresses(&self, values: &[Value]) -> Option<Vec<Address>> {
        let address = |value: &Value| match value.field("Position")? {
            Value::Int(position) => self.passed.get(usize::try_from(position).ok()?).cloned(),
            _ => None,
        };
        values.iter().map(address).collect()
    }
}

impl Host for Functions<'_> {
    fn call(&mut self, name: &'static str, arguments: Arguments<'_>) -> Result<Value, CallError> {
        let mut words = vec![name.to_owned()];
        let mut addresses = None;
        for argument in arguments.0 {
            match argument {
                Value::Text(text) => words.push(text.to_string()),
                Value::Int(number) => words.push(number.to_string()),
                Value::List(list) => addresses = self.addresses(&list.items),
                one => addresses = self.addresses(std::slice::from_ref(one)),
            }
        }
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let flow = step(&words, addresses, self.host)
            .map_err(|error| CallError::Failed(format!("{error:#}")))?;
        Ok(match flow {
            Flow::Text(text) => text.as_str().into(),
            Flow::Addresses(all) => self.list(all),
        })
    }

    fn now(&mut self) -> i64 {
        std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_nanos() as i64)
    }
}

/// Adds to an address or to the start of its network, or masks it. In a network, -1 is the last address.
fn math(mut address: Address, operation: &str, operand: &str) -> anyhow::Result<Address> {
    let operand: i128 = operand.parse().context("math")?;
    let (number, width) = match address.ip {
        IpAddr::V4(ip) => (u32::from(ip).into(), 32),
        IpAddr::V6(ip) => (u128::from(ip), 128),
    };
    let hosts = |bits: u32| u128::MAX.checked_shr(128 - width + bits).unwrap_or(0);
    let number = match (operation, u32::try_from(operand)) {
        ("address", _) => number.wrapping_add_signed(operand),
        ("network", _) => {
            number & !hosts(address.bits) | operand.cast_unsigned() & hosts(address.bits)
        }
        ("mask", Ok(bits)) if bits <= width => {
            address.bits = address.bits.min(bits);
            number & !hosts(bits)
        }
        _ => bail!("math has no {operation} {operand}"),
    };
    address.ip =
        if width == 32 { IpAddr::V4((number as u32).into()) } else { IpAddr::V6(number.into()) };
    Ok(address)
}

/// A value that is passed from one stage of a template to the next.
enum Flow {
    Addresses(Vec<Address>),
    Text(String),
}

fn step(words: &[&str], flow: Option<Vec<Address>>, host: &[Address]) -> anyhow::Result<Flow> {
    let texts = |all: Vec<Address>, between: &str| {
        let all: Vec<String> = all.iter().map(|address| address.ip.to_string()).collect();
        Flow::Text(all.join(between))
    };
    let first = |mut all: Vec<Address>| {
        all.truncate(1);
        texts(all, "")
    };
    Ok(match (words, flow) {
        (["GetAllInterfaces"], None) => Flow::Addresses(host.to_vec()),
        (["GetDefaultInterfaces"], None) => Flow::Addresses(kept(host, |is| is.is_default)),
        (["GetPrivateInterfaces"], None) => Flow::Addresses(usable(host, is_private)),
        (["GetPublicInterfaces"], None) => Flow::Addresses(usable(host, is_public)),
        (["GetPrivateIP"], None) => first(usable(host, is_private)),
        (["GetPrivateIPs"], None) => texts(usable(host, is_private), " "),
        (["GetPublicIP"], None) => first(usable(host, is_public)),
        (["GetPublicIPs"], None) => texts(usable(host, is_public), " "),
        (["GetInterfaceIP", name], None) => first(of_interface(host, name)?),
        (["GetInterfaceIPs", name], None) => texts(of_interface(host, name)?, " "),
        (["include", by, value], Some(all)) => Flow::Addresses(filter(all, by, value, true)?),
        (["exclude", by, value], Some(all)) => Flow::Addresses(filter(all, by, value, false)?),
        (["sort", by], Some(all)) => Flow::Addresses(sorted(all, by)?),
        (["limit", count], Some(mut all)) => {
            all.truncate(count.parse().context("limit")?);
            Flow::Addresses(all)
        }
        (["offset", count], Some(all)) => {
            let count: usize = count.parse().context("offset")?;
            Flow::Addresses(all.into_iter().skip(count).collect())
        }
        (["unique", "address"], Some(mut all)) => {
            all.dedup_by(|a, b| a.ip == b.ip);
            Flow::Addresses(all)
        }
        (["unique", "name"], Some(mut all)) => {
            all.dedup_by(|a, b| a.interface == b.interface);
            Flow::Addresses(all)
        }
        (["attr", "address"], Some(all)) => first(all),
        (["attr", "name"], Some(all)) => {
            Flow::Text(all.into_iter().next().map(|is| is.interface).unwrap_or_default())
        }
        (["join", "address", between], Some(all)) => texts(all, between),
        (["join", "name", between], Some(all)) => {
            let names: Vec<String> = all.into_iter().map(|is| is.interface).collect();
            Flow::Text(names.join(between))
        }
        (["math", operation, operand], Some(all)) => Flow::Addresses(
            all.into_iter().map(|it| math(it, operation, operand)).collect::<Result<_, _>>()?,
        ),
        (["trimSpace", text], None) => Flow::Text(text.trim().to_owned()),
        (words, _) => bail!("`{}` is not known here", words.join(" ")),
    })
}

fn kept(all: &[Address], keep: impl Fn(&Address) -> bool) -> Vec<Address> {
    all.iter().filter(|address| keep(address)).cloned().collect()
}

/// The addresses of the interface with this name, otherwise of all interfaces that match the name as a regular
/// expression. Consul always uses a regular expression, so that `eth0` also matches `veth0`.
fn of_interface(host: &[Address], name: &str) -> anyhow::Result<Vec<Address>> {
    let chosen = Chosen::by(name)?;
    let exact = host.iter().any(|is| is.interface == name);
    let mut all = Vec::new();
    for is in host.iter().filter(|is| !is_link_local(is.ip)) {
        let fits = if exact { is.interface == name } else { chosen.has(&is.interface)? };
        if fits {
            all.push(is.clone());
        }
    }
    all.sort_by_key(|is| (is.ip.is_ipv6(), is.bits));
    Ok(all)
}

/// The addresses that match a regular expression.
struct Chosen(Pattern, States);

impl Chosen {
    fn by(pattern: &str) -> anyhow::Result<Chosen> {
        let pattern = Pattern::compile(pattern).map_err(|why| anyhow!(why))?;
        Ok(Chosen(pattern, States::default()))
    }

    fn has(&self, text: &str) -> anyhow::Result<bool> {
        Ok(self.0.is_match(text, &self.1, &Work::new(&Unsupervised))?)
    }
}

/// The addresses that others can reach: first those of the default interface, and IPv4 before IPv6.
fn usable(host: &[Address], of_kind: fn(IpAddr) -> bool) -> Vec<Address> {
    let mut all = kept(host, |is| is.is_up && is_forwardable(is.ip) && of_kind(is.ip));
    all.sort_by_key(|is| (!is.is_default, is.ip.is_ipv6(), is.bits));
    all
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn is_forwardable(ip: IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_multicast() && !ip.is_unspecified() && !is_link_local(ip)
}

/// Private addresses: RFC 1918, RFC 6598 and RFC 4193.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || (ip.octets()[0] == 100 && ip.octets()[1] & 0xC0 == 64),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

fn is_public(ip: IpAddr) -> bool {
    is_forwardable(ip) && !is_private(ip)
}

/// The addresses that have this value, or all others. Names and addresses are matched by a regular expression; for
/// other properties, several values are separated by `|`.
fn filter(all: Vec<Address>, by: &str, value: &str, keep: bool) -> anyhow::Result<Vec<Address>> {
    let by = by.to_ascii_lowercase();
    let chosen = match &*by {
        "name" | "address" => Some(Chosen::by(value)?),
        _ => None,
    };
    let any = |fits: &dyn Fn(&str) -> anyhow::Result<bool>| {
        value.split('|').try_fold(false, |any, one| anyhow::Ok(any | fits(one)?))
    };
    let mut left = Vec::new();
    for address in all {
        let ip = address.ip;
        let fits = match (&*by, &chosen) {
            ("name", Some(chosen)) => chosen.has(&address.interface)?,
            (_, Some(chosen)) => {
                chosen.has(&ip.to_string())? || chosen.has(&format!("{ip}/{}", address.bits))?
            }
            ("type", _) => any(&|kind| has_type(ip, kind))?,
            ("flag" | "flags", _) => value
                .split('|')
                .try_fold(true, |all, flag| anyhow::Ok(all & has_flag(&address, flag)?))?,
            ("rfc" | "rfcs", _) => any(&|rfc| is_of(ip, rfc))?,
            ("network", _) => any(&|network| {
                let network: net::Network = network.parse().context("network")?;
                Ok(network.contains(ip))
            })?,
            ("size", _) => {
                let bits: u32 = value.trim_start_matches('/').parse().context("size")?;
                address.bits == bits
            }
            _ => bail!("nothing is chosen by {by:?}"),
        };
        if fits == keep {
            left.push(address);
        }
    }
    Ok(left)
}

fn has_type(ip: IpAddr, kind: &str) -> anyhow::Result<bool> {
    Ok(match kind.to_ascii_lowercase().as_str() {
        "ip" => true,
        "ipv4" => ip.is_ipv4(),
        "ipv6" => ip.is_ipv6(),
        "unix" => false,
        _ => bail!("there is no type {kind:?}"),
    })
}

fn has_flag(address: &Address, flag: &str) -> anyhow::Result<bool> {
    Ok(match flag.to_ascii_lowercase().as_str() {
        "up" => address.is_up,
        "down" => !address.is_up,
        "loopback" => address.ip.is_loopback(),
        "forwardable" => is_forwardable(address.ip),
        "global unicast" | "global_unicast" => is_forwardable(address.ip),
        "link-local unicast" => is_link_local(address.ip),
        "multicast" => address.ip.is_multicast(),
        _ => bail!("there is no flag {flag:?}"),
    })
}

fn is_of(ip: IpAddr, rfc: &str) -> anyhow::Result<bool> {
    Ok(match rfc {
        "1918" => matches!(ip, IpAddr::V4(ip) if ip.is_private()),
        "4193" => matches!(ip, IpAddr::V6(ip) if ip.is_unique_local()),
        "6598" => matches!(ip, IpAddr::V4(ip) if !ip.is_private()) && is_private(ip),
        "6890" => is_private(ip) || ip.is_loopback() || is_link_local(ip),
        "3927" => matches!(ip, IpAddr::V4(ip) if ip.is_link_local()),
        _ => bail!("RFC {rfc} is not known here"),
    })
}

fn sorted(mut all: Vec<Address>, by: &str) -> anyhow::Result<Vec<Address>> {
    // The first of several keys has priority, so it is sorted by last.
    for by in by.split(',').rev() {
        let by = by.trim().to_ascii_lowercase();
        let (down, by) = by.strip_prefix('-').map_or((false, &*by), |by| (true, by));
        let compare: fn(&Address, &Address) -> Ordering = match by.strip_prefix('+').unwrap_or(by) {
            "address" => |a, b| a.ip.cmp(&b.ip),
            "default" => |a, b| b.is_default.cmp(&a.is_default),
            "name" => |a, b| a.interface.cmp(&b.interface),
            "private" => |a, b| is_private(b.ip).cmp(&is_private(a.ip)),
            // Larger networks come first.
            "size" => |a, b| a.bits.cmp(&b.bits),
            "type" => |a, b| a.ip.is_ipv6().cmp(&b.ip.is_ipv6()),
            _ => bail!("nothing is sorted by {by:?}"),
        };
        all.sort_by(|a, b| if down { compare(b, a) } else { compare(a, b) });
    }
    Ok(all)
}

/// The present addresses of this host.
fn addresses() -> anyhow::Result<Vec<Address>> {
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let default: Vec<&str> = routes
        .lines()
        .filter_map(|line| {
            let mut fields = line.split_whitespace();
            let name = fields.next()?;
            (fields.next()? == "00000000").then_some(name)
        })
        .collect();
    let found = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let ip_of = |address: nix::sys::socket::SockaddrStorage| {
            let v4 = address.as_sockaddr_in().map(|is| IpAddr::V4(is.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|is| IpAddr::V6(is.ip())))
        };
        let bits = match interface.netmask.and_then(ip_of) {
            Some(IpAddr::V4(mask)) => u32::from(mask).count_ones(),
            Some(IpAddr::V6(mask)) => u128::from(mask).count_ones(),
            None => 0,
        };
        Some(Address {
            ip: ip_of(interface.address?)?,
            bits,
            is_up: interface.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP),
            is_default: default.contains(&interface.interface_name.as_str()),
            interface: interface.interface_name,
        })
    });
    Ok(found.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host() -> Vec<Address> {
        let all = [
            ("lo", "127.0.0.1", 8, false),
            ("lo", "::1", 128, false),
            ("docker0", "172.17.0.1", 16, false),
            ("eth0", "fe80::1", 64, true),
            ("eth0", "10.1.2.3", 24, true),
            ("eth1", "203.0.113.9", 24, false),
            ("eth1", "fd00::9", 64, false),
        ];
        let address = |(interface, ip, bits, is_default): (&str, &str, u32, bool)| Address {
            interface: interface.to_owned(),
            ip: ip.parse().expect(ip),
            bits,
            is_up: true,
            is_default,
        };
        all.map(address).to_vec()
    }

    #[track_caller]
    fn check(text: &str, expected: Result<&str, &str>) {
        let result = expand_among(text, &host()).map_err(|error| format!("{error:#}"));
        match (&result, expected) {
            (Ok(result), Ok(expected)) => assert_eq!(result, expected, "{text}"),
            (Err(result), Err(expected)) => assert!(result.contains(expected), "{text}: {result}"),
            _ => panic!("{text}: {result:?}"),
        }
    }

    #[test]
    fn an_address_is_found_by_its_interface_or_its_kind() {
        check("127.0.0.1", Ok("127.0.0.1"));
        check("{{ GetInterfaceIP \"eth0\" }}", Ok("10.1.2.3"));
        check("{{GetInterfaceIP \"eth1\"}}", Ok("203.0.113.9"));
        check("{{- GetInterfaceIP `eth1` -}}", Ok("203.0.113.9"));
        check("{{ GetInterfaceIP \"^doc[a-z]{3}\\\\d\" }}", Ok("172.17.0.1"));
        check("127.0.0.1 {{ GetInterfaceIP \"docker0\" }}", Ok("127.0.0.1 172.17.0.1"));
        check("{{ GetPrivateIP }}", Ok("10.1.2.3"));
        check("{{ GetPrivateIPs }}", Ok("10.1.2.3 172.17.0.1 fd00::9"));
        check("{{ GetPublicIP }}", Ok("203.0.113.9"));
        check("{{ GetInterfaceIP \"eth7\" }}", Ok(""));
    }

    #[test]
    fn templates_pass_interfaces_between_stages() {
        let all = "GetAllInterfaces";
        for (pipes, expected) in [
            (
                "include \"name\" \"eth0\" | include \"type\" \"ipv4\" | attr \"address\"",
                "10.1.2.3",
            ),
            ("include \"network\" \"172.17.0.0/16\" | attr \"address\"", "172.17.0.1"),
            ("include \"rfc\" \"1918\" | sort \"-address\" | attr \"address\"", "172.17.0.1"),
            (
                "exclude \"name\" \"^(lo|docker0)$\" | exclude \"rfc\" \"3927\" | exclude \"type\" \
              \"ipv6\" | join \"address\" \" \"",
                "10.1.2.3 203.0.113.9",
            ),
            (
                "include \"flags\" \"forwardable|up\" | sort \"default,type\" | limit 1 | attr \
              \"address\"",
                "10.1.2.3",
            ),
            ("sort \"name\" | offset 1 | attr \"name\"", "eth0"),
            ("include \"size\" \"128\" | attr \"address\"", "::1"),
            (
                "exclude \"name\" \"^(lo|docker).*\" | include \"type\" \"IPv4\" | attr \"address\"",
                "10.1.2.3",
            ),
            (
                r#"include "name" "^eth\\d$" | exclude "address" "^10\\.|:" | attr "address""#,
                "203.0.113.9",
            ),
            (
                r#"include `name` `^[de]\w+[01]$` | sort "size,address" | attr `address`"#,
                "172.17.0.1",
            ),
            (
                "include \"RFC\" \"1918|6598\" | sort \"-name\" | join \"name\" \",\"",
                "eth0,docker0",
            ),
            (r#"include "address" "^10\\.1\\.2\\.3/24$" | attr "name""#, "eth0"),
        ] {
            check(&format!("{{{{ {all} | {pipes} }}}}"), Ok(expected));
        }
    }

    #[test]
    fn templates_have_conditions_loops_and_arithmetic() {
        check("{{ or (GetInterfaceIP `none`) (GetInterfaceIP `eth0`) }}", Ok("10.1.2.3"));
        check(
            "{{ range . | include `rfc` `1918` | sort `address` }}{{ attr `address` . }} {{ end }}",
            Ok("10.1.2.3 172.17.0.1"),
        );
        for (math, expected) in [
            ("`address` `+256`", "10.1.3.3"),
            ("`network` `-2`", "10.1.2.254"),
            ("`mask` `8`", "10.0.0.0"),
        ] {
            check(
                &format!(
                    "{{{{ . | include `network` `10.0.0.0/8` | math {math} | attr `address` }}}}"
                ),
                Ok(expected),
            );
        }
    }

    #[test]
    fn an_invalid_template_is_rejected() {
        check("{{ GetPrivateIP", Err("unclosed action"));
        check("{{ GetInterfaceIP \"eth0 }}", Err("unterminated quoted string"));
        check("{{ GetNothing }}", Err("not defined"));
        check("{{ GetAllInterfaces }}", Err("it ends in interfaces"));
        check("{{ }}", Err("missing value"));
        check("{{ GetInterfaceIP \"(\" }}", Err("error parsing regexp: missing closing )"));
        check("{{ GetInterfaceIP \"\\q\" }}", Err("invalid escape"));
        check(
            "{{ GetAllInterfaces | include \"rfc\" \"1\" | attr \"name\" }}",
            Err("RFC 1 is not"),
        );
        check("{{ GetAllInterfaces | sort \"x\" | attr \"name\" }}", Err("sorted by \"x\""));
    }

    #[test]
    fn this_host_has_its_loopback_address() {
        let own =
            expand("{{ GetAllInterfaces | include \"flags\" \"loopback\" | attr \"address\" }}");
        let ip: IpAddr = own.expect("the host has an address").parse().expect("an address");
        assert!(ip.is_loopback());
    }
}
