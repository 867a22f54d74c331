//! Plain lists with an instance on each line: `name host:port tags…`.
//!
//! | written | means |
//! |---|---|
//! | `web 10.0.0.5:80 v1 v2` | an instance of `web` with two tags |
//! | `web 10.0.0.5:80 v1, v2` | the same |
//! | `db db1.example.com:5432` | on a host that has a name |
//! | `web [fd00::5]:80` | on an IPv6 address |
//! | `web :80` | on this node |
//! | `# …`, or `#` after a space | a comment |

use model::{Instance, Registration, Text};
use rutter_core::{Finding, Listed};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

/// A line with an error: its number, counted from 1, and the reason.
pub type Rejection = (usize, String);

/// Parses a list. Lines with errors are returned separately.
pub fn parse(text: &str) -> (Vec<Listed>, Vec<Rejection>) {
    let mut listed = Vec::new();
    let mut refused = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
        let words: Vec<&str> = words.collect();
        match words[..] {
            [] => {}
            [name, _, ..] if !is_service_name(name) => {
                refused.push((number + 1, format!("{name:?} is no name of a service")));
            }
            [_] => refused.push((number + 1, "an instance is written `name host:port`".to_owned())),
            [name, endpoint, ref tags @ ..] => match self::endpoint(endpoint) {
                Ok((host, port)) => listed.push(instance(name, host, port, tags)),
                Err(why) => refused.push((number + 1, why)),
            },
        }
    }
    (listed, refused)
}

/// A warning about a name with the punctuation of another format, such as `db,` or `"db"`, together with that name.
///
/// Such a name is valid in the catalog and has always been accepted, so the instance is registered all the same.
pub fn doubt(file: &Path, listed: &Listed) -> Option<(Text, Finding)> {
    let name = listed.registration.instance.service.text();
    let mark = name.chars().find(|letter| ",;\"'`“”‘’".contains(*letter))?;

    let detail = format!(
        "{}: the service {name:?} has {mark:?} in its name; write `name host:port` without quotes and commas",
        file.display()
    );
    Some((name.clone(), Finding::bad_input("name has punctuation", detail)))
}

fn instance(name: &str, host: &str, port: i64, tags: &[&str]) -> Listed {
    // Several instances of a service may run on a host; their ports distinguish them.
    let id = format!("{name}-{port}");
    let tags = tags.iter().flat_map(|word| word.split(',')).filter(|tag| !tag.is_empty());
    let instance = Instance {
        id: id.as_str().into(),
        service: name.into(),
        tags: tags.map(Text::new).collect(),
        port,
        ..Instance::default()
    };
    Listed {
        host: host.into(),
        registration: Registration { instance, checks: Vec::new(), token: None },
    }
}

/// Splits `host:port`; the host is empty for this node.
fn endpoint(text: &str) -> Result<(&str, i64), String> {
    let unreadable = || format!("{text:?} is no `host:port`, such as 10.0.0.5:80 or [fd00::5]:80");
    let (host, port) = text.rsplit_once(':').ok_or_else(unreadable)?;
    let six = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = match six {
        Some(six) if six.parse::<Ipv6Addr>().is_ok() => six,
        None if host.is_empty() || is_host_name(host) => host,
        _ => return Err(unreadable()),
    };
    if host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return Err(format!("{host} means every address; write one that clients can reach"));
    }
    match port.parse::<u16>() {
        Ok(port @ 1..) => Ok((host, i64::from(port))),
        _ => Err(format!("{port:?} is no port from 1 to 65535 in {text:?}")),
    }
}

/// Whether a word may be the name of a service, rather than a symbol or an address in another format.
fn is_service_name(word: &str) -> bool {
    let has_letters = word.chars().any(char::is_alphanumeric);
    has_letters && !word.ends_with(':') && word.parse::<IpAddr>().is_err()
}

/// Whether a text may be an IPv4 address or the name of a host: letters, digits, `-`, `_` and dots.
fn is_host_name(text: &str) -> bool {
    let is_number = text.chars().all(|letter| letter.is_ascii_digit() || letter == '.');
    if is_number {
        return text.parse::<Ipv4Addr>().is_ok();
    }
    let fits = |letter: char| letter.is_alphanumeric() || matches!(letter, '-' | '_' | '.');
    text.len() <= 253 && !text.starts_with('.') && text.chars().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<(&str, &str, &str, i64, &str), &str>) {
        let (listed, refused) = parse(text);
        let read = listed.first().map(|one| {
            let instance = &one.registration.instance;
            let tags = instance.tags.iter().map(Text::as_str).collect::<Vec<_>>().join("|");
            (instance, one.host.as_str(), tags)
        });
        let found = match (&read, refused.first()) {
            (Some((is, host, tags)), None) => {
                Ok((is.id.as_str(), is.service.as_str(), *host, is.port, tags.as_str()))
            }
            (None, Some((_, why))) => Err(why.as_str()),
            other => panic!("{text}: {other:?}"),
        };
        match (&found, &expected) {
            (Err(why), Err(part)) => assert!(why.contains(part), "{text}: {why}"),
            _ => assert_eq!(found, expected, "{text}"),
        }
    }

    #[test]
    fn a_line_is_an_instance() {
        check("web 10.0.0.5:80 v1 v2", Ok(("web-80", "web", "10.0.0.5", 80, "v1|v2")));
        check(
            "\tweb\t10.0.0.5:80  v1, v2,v3 # old",
            Ok(("web-80", "web", "10.0.0.5", 80, "v1|v2|v3")),
        );
        check("db db1.example.com:5432\r", Ok(("db-5432", "db", "db1.example.com", 5432, "")));
        check("web [fd00::5]:80", Ok(("web-80", "web", "fd00::5", 80, "")));
        check("web :80", Ok(("web-80", "web", "", 80, "")));
    }

    #[test]
    fn a_name_with_the_punctuation_of_another_format_is_registered_with_a_warning() {
        for (name, is_doubtful) in
            [("db,", true), ("\"db\"", true), ("'db'", true), ("db_1.a-b", false)]
        {
            let (listed, refused) = parse(&format!("{name} 10.0.0.5:80"));

            assert_eq!((listed.len(), refused.len()), (1, 0), "{name}");
            assert_eq!(doubt(Path::new("list"), &listed[0]).is_some(), is_doubtful, "{name}");
        }
    }

    #[test]
    fn a_line_that_is_none_is_named() {
        check("web", Err("`name host:port`"));
        check("web 10.0.0.5:", Err("no port"));
        check("web 10.0.0.5:0", Err("no port"));
        check("web 10.0.0.5:99999", Err("no port"));
        check("web 10.0.0.5 80", Err("no `host:port`"));
        check("web fd00::5", Err("no `host:port`"));
        check("web 10.1.0.300:80", Err("no `host:port`"));
        check("web 0.0.0.0:80", Err("every address"));
        check("This directory lists our services.", Err("no `host:port`"));
        check("- web:80", Err("no name of a service"));
        check("port: web:80", Err("no name of a service"));
        check("10.0.0.9 web:80", Err("no name of a service"));
        check("web http://10.0.0.5:80", Err("no `host:port`"));
        check("web [fd00::x]:80", Err("no `host:port`"));
        let (listed, refused) = parse("a 1.1.1.1:1\n\n# b\nnope\nc 1.1.1.1:2");
        assert_eq!((listed.len(), refused.len(), refused[0].0), (2, 1, 4));
    }
}
