//! The `bind` lines of a configuration, and their change where HAProxy could not use them as they are.
//!
//! HAProxy rejects a whole file for one certificate that is missing, and a reload for one port that is in use. So such a
//! line becomes a comment, which keeps the numbers of the other lines.

use super::certificates::BadCertificate;
use crate::configuration::split_after_last;
use crate::renaming;
use crate::sites::own::Delivered;
use crate::sites::store;
use marathon_lb::templates::lines::first_word;
use marathon_lb::templates::quote::{join, words};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

/// A `bind` line.
#[derive(Debug, PartialEq, Eq)]
pub struct BindLine {
    /// The index of the line.
    line: usize,
    /// The name of its section, as the templates write it.
    pub section: String,
    words: Vec<String>,
    /// The addresses with ports that it opens; none for sockets in the file system.
    pub opens: Vec<SocketAddr>,
}

impl BindLine {
    /// Its words, with `bind`.
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Its addresses as they are written, such as `*:80`.
    pub fn address(&self) -> &str {
        &self.words[1]
    }

    /// Whether both open the same addresses for the same section.
    pub fn has_place_of(&self, other: &BindLine) -> bool {
        self.section == other.section && self.address() == other.address()
    }

    /// The paths of its certificates.
    pub fn certificates(&self) -> impl Iterator<Item = &str> {
        self.values("crt")
    }

    /// Whether it reads this `crt-list`.
    pub fn has_list(&self, path: &str) -> bool {
        self.values("crt-list").any(|list| list == path)
    }

    /// Whether it has no certificates but the delivered ones.
    pub fn has_only_delivered(&self) -> bool {
        let lists = Vec::from_iter(self.values("crt-list"));

        self.certificates().next().is_none() && matches!(lists[..], [list] if store::is_list(list))
    }

    fn values(&self, option: &'static str) -> impl Iterator<Item = &str> {
        self.words.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1].as_str())
    }
}

/// What HAProxy cannot use.
#[derive(Debug, Clone, Default)]
pub struct Unusable {
    /// Ports that cannot be opened, with the reason.
    pub ports: BTreeMap<SocketAddr, String>,
    /// Certificates that are missing or invalid.
    pub certificates: BTreeMap<String, BadCertificate>,
    /// The copies that stand in for new certificates which cannot be used, by the section and address of their line.
    pub stand_ins: BTreeMap<(String, String), Vec<PathBuf>>,
    /// Whether there are delivered certificates, and which others give way to them; `None` if no line takes any.
    pub delivered: Option<Delivered>,
}

impl Unusable {
    /// The path that HAProxy gets for a certificate: its own, that of its copy, or none.
    fn usable(&self, path: &str) -> Option<String> {
        match self.certificates.get(path) {
            None => Some(path.to_owned()),
            Some(bad) => bad.copy.as_ref().map(|copy| copy.display().to_string()),
        }
    }

    fn stand_ins_of(&self, bind: &BindLine) -> impl Iterator<Item = String> {
        let place = (bind.section.clone(), bind.address().to_owned());

        self.stand_ins.get(&place).into_iter().flatten().map(|copy| copy.display().to_string())
    }

    /// The paths that HAProxy gets for the certificates of a line.
    pub fn certificates_of(&self, bind: &BindLine) -> Vec<String> {
        let usable = bind.certificates().filter_map(|path| self.usable(path));

        usable.chain(self.stand_ins_of(bind)).collect()
    }
}

/// A line that was left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omitted {
    /// See [`BindLine::section`].
    pub section: String,
    /// Its address as in the configuration, such as `*:80`.
    pub address: String,
    /// Why.
    pub reason: Obstacle,
}

/// Why HAProxy cannot use a `bind` line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// Its port cannot be opened, for this reason.
    #[error("{0}")]
    Port(String),
    /// None of its certificates, which have these paths, can be used.
    #[error("it has no certificate: {} cannot be used", .0.join(", "))]
    Certificates(Vec<String>),
}

/// The `bind` lines of a configuration.
pub fn bind_lines(text: &str) -> Vec<BindLine> {
    let mut binds = Vec::new();
    let mut current = "";

    let (head, _) = split_after_last(text, "bind");
    for (index, line) in head.lines().enumerate() {
        if let ("frontend" | "listen", arguments) = first_word(line) {
            current = renaming::original(first_word(arguments).0);
        }
        binds.extend(read(index, current, line));
    }
    binds
}

/// The text without what HAProxy cannot use, and the lines that were left out.
pub fn without(
    mut text: String,
    binds: Vec<BindLine>,
    unusable: &Unusable,
) -> (String, Vec<Omitted>) {
    let (head, _) = split_after_last(&text, "bind");
    let mut lines: Vec<Cow<'_, str>> = head.lines().map(Cow::Borrowed).collect();
    let mut omitted = Vec::new();
    for bind in binds {
        match change(&bind, unusable) {
            Ok(None) => {}
            Ok(Some(words)) => {
                lines[bind.line] = format!("  {}", join(words.iter().map(String::as_str))).into();
            }
            Err(reason) => {
                let address = bind.address().to_owned();
                lines[bind.line] = format!(
                    "  # {}: not opened, {}",
                    address.escape_debug(),
                    reason.to_string().escape_debug()
                )
                .into();
                omitted.push(Omitted { section: bind.section, address, reason });
            }
        }
    }

    let changed = lines.join("\n") + "\n";
    text.replace_range(..head.len(), &changed);
    (text, omitted)
}

/// The line's words with copies of certificates if some cannot be used, or why it cannot be used at all.
fn change(bind: &BindLine, unusable: &Unusable) -> Result<Option<Vec<String>>, Obstacle> {
    if let Some(reason) = bind.opens.iter().find_map(|address| unusable.ports.get(address)) {
        return Err(Obstacle::Port(reason.clone()));
    }

    let delivered = unusable.delivered.as_ref().filter(|it| bind.has_list(&it.list));
    let has_bad = bind.certificates().any(|path| unusable.certificates.contains_key(path));
    if !has_bad && delivered.is_none() {
        return Ok(None);
    }

    let has_own = !unusable.certificates_of(bind).is_empty();
    if !has_own && delivered.is_none_or(|delivered| delivered.names.is_empty()) {
        return Err(Obstacle::Certificates(bind.certificates().map(str::to_owned).collect()));
    }

    // The first certificate is the default, which must not be a delivered one.
    let mut stand_ins = unusable.stand_ins_of(bind);
    let mut changed = Vec::new();
    let mut words = bind.words.iter();
    while let Some(word) = words.next() {
        if word == "crt-list" {
            changed.extend(stand_ins.by_ref().flat_map(|copy| own_words(copy, delivered)));
        }

        let path = if word == "crt" { words.next() } else { None };
        match path.map(|path| unusable.usable(path)) {
            None => changed.push(word.clone()),
            Some(Some(path)) => changed.extend(own_words(path, delivered)),
            Some(None) => {}
        }
    }
    changed.extend(stand_ins.flat_map(|copy| own_words(copy, delivered)));

    if !has_own {
        // Otherwise a client without a known name would get the first site's certificate.
        changed.push("strict-sni".to_owned());
    }
    Ok(Some(changed))
}

/// The option that loads one of the operator's certificates.
fn own_words(path: String, delivered: Option<&Delivered>) -> [String; 2] {
    match delivered.and_then(|delivered| delivered.replacements.get(&path)) {
        Some(list) => ["crt-list".to_owned(), list.path.clone()],
        None => ["crt".to_owned(), path],
    }
}

fn read(line: usize, section: &str, text: &str) -> Option<BindLine> {
    if !text.trim_start().starts_with("bind") {
        return None;
    }
    let words = words(text).ok()?;
    let [keyword, address, options @ ..] = words.as_slice() else { return None };
    // With this option, HAProxy can open addresses that the host does not have.
    let is_foreign = options.iter().any(|word| word == "transparent");
    let opens = if is_foreign {
        Vec::new()
    } else {
        address.split(',').filter_map(socket_address).collect()
    };
    (keyword == "bind").then_some(BindLine { line, section: section.to_owned(), words, opens })
}

/// Reads `*:80`, `:80`, `10.0.0.1:80`, `:::80` and `[::]:80`.
fn socket_address(address: &str) -> Option<SocketAddr> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix("ipv4@").or_else(|| host.strip_prefix("ipv6@")).unwrap_or(host);
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let host = match host {
        "" | "*" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        "::" => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        host => host.parse().ok()?,
    };
    Some(SocketAddr::new(host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::super::certificates::Copies;
    use super::*;

    #[test]
    fn addresses_are_read_as_haproxy_reads_them() {
        let check = |text: &str, expected: Option<&str>| {
            assert_eq!(
                socket_address(text),
                expected.map(|address| address.parse().unwrap()),
                "{text}"
            );
        };
        check("*:80", Some("0.0.0.0:80"));
        check(":80", Some("0.0.0.0:80"));
        check("10.0.0.1:80", Some("10.0.0.1:80"));
        check(":::80", Some("[::]:80"));
        check("[::1]:80", Some("[::1]:80"));
        check("ipv4@1.2.3.4:80", Some("1.2.3.4:80"));
        check("/run/a.sock", None);
        check("abns@a", None);
        check("*:80-90", None);
    }

    #[track_caller]
    fn check(line: &str, unusable: &Unusable, expected: &str) {
        let text = format!("frontend a\n{line}\n  mode http\n");
        let (changed, omitted) = without(text.clone(), bind_lines(&text), unusable);
        let lines: Vec<&str> = changed.lines().collect();
        assert_eq!((lines.len(), lines[1]), (3, expected), "{line}");
        assert_eq!(omitted.len(), usize::from(expected.starts_with("  #")));
    }

    #[test]
    fn a_line_that_haproxy_cannot_use_becomes_a_comment() {
        let place = tempfile::tempdir().unwrap();
        let copies = Copies::new(place.path().to_owned());
        let mut certificates = copies.bad(["/a b", "/c"].into_iter(), &BTreeMap::new());
        certificates.get_mut("/c").unwrap().copy = Some("/run/c.pem".into());
        let ports = BTreeMap::from([("0.0.0.0:80".parse().unwrap(), "nginx\n uses it".into())]);
        let unusable = Unusable { ports, certificates, ..Unusable::default() };
        check("  bind *:81", &unusable, "  bind *:81");
        check("  bind *:80 ssl crt /d", &unusable, "  # *:80: not opened, nginx\\n uses it");
        check("  bind *:1 ssl crt /c crt /d", &unusable, "  bind *:1 ssl crt /run/c.pem crt /d");
        check(
            r#"  bind *:1 ssl crt "/a b" crt /d alpn h2"#,
            &unusable,
            "  bind *:1 ssl crt /d alpn h2",
        );
        let omitted = "  # *:1: not opened, it has no certificate: /a b cannot be used";
        check(r"  bind *:1 ssl crt /a\ b", &unusable, omitted);
    }
}
