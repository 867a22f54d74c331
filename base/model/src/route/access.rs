//! Who may use a private route: the networks of its clients, and the users of a password file.

use super::InvalidRoute;
use crate::acl::Secret;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The most networks of one route.
pub const MAX_NETWORKS: usize = 1_000;

/// The most users in one password file.
pub const MAX_USERS: usize = 1_000;

/// The longest name of a user, in bytes.
const MAX_USER_NAME: usize = 128;

/// The costliest hashes. HAProxy hashes the password of every request, and these take a few milliseconds.
const MAX_BCRYPT_COST: u32 = 6;
const MAX_SHA_ROUNDS: u32 = 5_000;

const HOW_TO_HASH: &str = "write it again with `htpasswd -B FILE USER`";

/// A range of IPv4 or IPv6 addresses, without bits beyond its prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network(IpNet);

/// The users of a password file, with hashes that HAProxy can verify. No `Debug` output contains a hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Users(BTreeMap<String, Secret>);

impl Network {
    /// Whether it has all addresses of the other.
    pub fn contains(&self, other: &Network) -> bool {
        self.0.contains(&other.0)
    }
}

impl FromStr for Network {
    type Err = InvalidRoute;

    /// An address without a prefix stands for itself.
    fn from_str(given: &str) -> Result<Network, InvalidRoute> {
        let given = given.trim();
        if let Ok(address) = given.parse::<IpAddr>() {
            return Ok(Network(address.to_canonical().into()));
        }

        match given.parse::<IpNet>() {
            Ok(network) if network == network.trunc() => Ok(Network(network)),
            // Most often this is a typo, such as /3 for /30, which would admit much of the Internet.
            Ok(network) => Err(InvalidRoute(format!(
                "{given} has bits beyond its prefix; write {} for the whole network, or {} for that address",
                network.trunc(),
                network.addr()
            ))),
            Err(_) => Err(InvalidRoute(format!(
                "{given:?} is no network; write one such as 10.0.0.0/8, 2001:db8::/32 or 192.0.2.7"
            ))),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl Users {
    /// Each name with its hash, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, hash)| (name.as_str(), hash.0.as_str()))
    }

    /// The file in one spelling, which parses to the same users.
    pub fn file(&self) -> Secret {
        let lines: String = self.iter().map(|(name, hash)| format!("{name}:{hash}\n")).collect();

        Secret(lines.into())
    }
}

impl FromStr for Users {
    type Err = InvalidRoute;

    /// Parses lines of `USER:HASH`. No error quotes a line, because it may have a password in plain text.
    fn from_str(file: &str) -> Result<Users, InvalidRoute> {
        let mut users = BTreeMap::new();

        for (number, line) in (1..).zip(file.split('\n').flat_map(without_carriage_returns)) {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }

            let at_line =
                |why: String| InvalidRoute(format!("line {number} of the password file {why}"));
            let (name, hash) = user(line).map_err(at_line)?;
            if users.insert(name.to_owned(), Secret(hash.into())).is_some() {
                return Err(at_line(format!("repeats the user {name:?}; keep one of the lines")));
            }
        }

        if users.is_empty() || users.len() > MAX_USERS {
            return Err(InvalidRoute(format!("a password file needs 1 to {MAX_USERS} users")));
        }
        Ok(Users(users))
    }
}

/// The lines in what ends with a line feed. Classic Mac OS ends them with a carriage return alone.
fn without_carriage_returns(line: &str) -> impl Iterator<Item = &str> {
    line.trim_end_matches('\r').split('\r')
}

/// The name and the hash in a line. The error is the rest of a sentence about that line.
fn user(line: &str) -> Result<(&str, &str), String> {
    let Some((name, rest)) = line.split_once(':') else {
        return Err(format!("is not of the form USER:HASH; {HOW_TO_HASH}"));
    };
    if name.is_empty()
        || name.len() > MAX_USER_NAME
        || name.contains(|it: char| it.is_control() || it.is_whitespace())
    {
        return Err(format!("needs a name of 1 to {MAX_USER_NAME} bytes, without white space"));
    }

    // Apache and nginx allow a comment after a further colon.
    let hash = rest.split(':').next().unwrap_or(rest);
    check_hash(hash).map_err(|why| format!("{why}; {HOW_TO_HASH}"))?;
    Ok((name, hash))
}

/// Accepts the formats of crypt(3) that are neither broken nor costly.
fn check_hash(hash: &str) -> Result<(), String> {
    let is_whole = match Vec::from_iter(hash.split('$'))[..] {
        ["", "2a" | "2b" | "2y", cost, salt_and_sum] => {
            let Some(number) = decimal(cost).filter(|number| cost.len() == 2 && *number >= 4)
            else {
                return Err("has a damaged hash".to_owned());
            };
            if number > MAX_BCRYPT_COST {
                return Err(too_slow(&format!("bcrypt with the cost {number}"), MAX_BCRYPT_COST));
            }
            is_encoded(salt_and_sum, 53..=53)
        }
        ["", "1", salt, sum] => is_encoded(salt, 1..=8) && is_encoded(sum, 22..=22),
        ["", kind @ ("5" | "6"), salt, sum] => is_sha(kind, salt, sum),
        ["", kind @ ("5" | "6"), rounds, salt, sum] => {
            let rounds = rounds.strip_prefix("rounds=").and_then(decimal).unwrap_or_default();
            if rounds > MAX_SHA_ROUNDS {
                return Err(too_slow(&format!("SHA with {rounds} rounds"), MAX_SHA_ROUNDS));
            }
            rounds >= 1_000 && is_sha(kind, salt, sum)
        }
        ["", "apr1", ..] => return Err("has Apache's MD5, which HAProxy cannot verify".to_owned()),
        _ => {
            return Err(
                "has no hash of bcrypt, SHA-256, SHA-512 or MD5 in the form of crypt(3)".to_owned()
            );
        }
    };

    if is_whole { Ok(()) } else { Err("has a damaged hash".to_owned()) }
}

fn too_slow(hash: &str, limit: u32) -> String {
    format!("has {hash}, and HAProxy hashes on every request, so the limit is {limit}")
}

fn is_sha(kind: &str, salt: &str, sum: &str) -> bool {
    let length = if kind == "5" { 43 } else { 86 };

    is_encoded(salt, 1..=16) && is_encoded(sum, length..=length)
}

fn is_encoded(text: &str, lengths: std::ops::RangeInclusive<usize>) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);

    lengths.contains(&text.len()) && text.bytes().all(is_digit)
}

/// Unlike `parse`, this takes no sign.
fn decimal(text: &str) -> Option<u32> {
    if text.starts_with('+') { None } else { text.parse().ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bcrypt(cost: &str) -> String {
        format!("$2y${cost}${}", "a".repeat(53))
    }

    #[test]
    fn a_network_is_stored_in_one_spelling() {
        for (given, expected) in [
            ("10.0.0.0/8", Some("10.0.0.0/8")),
            (" 10.1.2.0/24", Some("10.1.2.0/24")),
            ("10.1.2.3/8", None),
            ("192.0.2.7", Some("192.0.2.7/32")),
            ("::ffff:192.0.2.7", Some("192.0.2.7/32")),
            ("2001:DB8:0::/32", Some("2001:db8::/32")),
            ("10.0.0.0/33", None),
            ("office.example", None),
            ("10.0.0.0/8 }", None),
            ("", None),
        ] {
            let parsed = given.parse::<Network>().ok().map(|it| it.to_string());
            assert_eq!(parsed.as_deref(), expected, "{given}");
        }
    }

    #[test]
    fn only_a_cheap_hash_of_crypt_is_accepted() {
        let (sum_256, sum_512) = ("a".repeat(43), "a".repeat(86));

        for (hash, mistake) in [
            (bcrypt("05"), None),
            (bcrypt("06"), None),
            (format!("$1$salt${}", "a".repeat(22)), None),
            (format!("$5$salt${sum_256}"), None),
            (format!("$6$rounds=5000$salt${sum_512}"), None),
            (bcrypt("07"), Some("the limit is 6")),
            (format!("$6$rounds=5001$salt${sum_512}"), Some("the limit is 5000")),
            (format!("$6$rounds=99999999999$salt${sum_512}"), Some("damaged")),
            (bcrypt("+5"), Some("damaged")),
            (format!("$6$salt${sum_256}"), Some("damaged")),
            (format!("$5$sa'lt${sum_256}"), Some("damaged")),
            (format!("$apr1$salt${}", "a".repeat(22)), Some("Apache's MD5")),
            ("{SHA}qvTGHdzF6KLavt4PO0gs2a6pQ00=".to_owned(), Some("no hash")),
            ("rl0uE3oJ3dGmE".to_owned(), Some("no hash")),
            ("hunter2".to_owned(), Some("no hash")),
        ] {
            match (format!("# staff\nann:{hash}").parse::<Users>(), mistake) {
                (Ok(users), None) => assert_eq!(Vec::from_iter(users.iter()), [("ann", &*hash)]),
                (Err(InvalidRoute(text)), Some(mistake)) => {
                    assert!(text.starts_with("line 2 ") && text.contains(mistake), "{text}");
                    assert!(!text.contains(&hash), "{text}");
                }
                (result, _) => panic!("{hash}: {result:?}"),
            }
        }
    }

    #[test]
    fn the_order_the_line_ends_and_comments_do_not_matter() {
        let hash = bcrypt("05");
        let clean: Users = format!("ann:{hash}\nbob:{hash}\n").parse().unwrap();

        for end in ["\n", "\r\n", "\r"] {
            let file = format!("bob:{hash}:left in May{end}{end} ann:{hash} ");
            assert_eq!(file.parse(), Ok(clean.clone()), "{end:?}");
        }
        assert_eq!(clean.file().0.parse(), Ok(clean.clone()));
        assert!(!format!("{clean:?}").contains(&hash));
    }

    #[test]
    fn a_file_without_distinct_users_is_refused() {
        let hash = bcrypt("05");

        for file in
            ["\n".to_owned(), hash.clone(), format!("a:{hash}\na:{hash}"), format!("a b:{hash}")]
        {
            assert!(file.parse::<Users>().is_err(), "{file}");
        }
    }
}
