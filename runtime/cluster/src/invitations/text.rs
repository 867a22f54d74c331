//! The text of an invitation: one word, which survives shells, mail and a double click.
//!
//! ```text
//! "rutterinvite1_", and then in base 32 (RFC 4648, lower case, no padding):
//! length 2, role 1, flags 1, [length 1, group], ID 8, secret 16, hash of the root's key 32, addresses with commas, CRC-32 4
//! ```
//!
//! The length tells a truncated invitation from a mistyped one. The role and the flags only let `join` check the
//! machine before it takes a use: a server grants what it has stored. The group and the local proxy tell `join` which
//! settings to write.

use bytes::{Buf, BufMut};
use data_encoding::BASE32_NOPAD_NOCASE;
use model::acl::{InvitationId, InvitedRole};
use model::route::Group;
use std::fmt;
use std::io::Read;
use std::net::{IpAddr, SocketAddr};

const MARK: &str = "rutterinvite";
const VERSION: &str = "1_";

/// The flag of an invitation for load balancers.
const LOAD_BALANCER: u8 = 1;

/// The bit in the role's byte without which version 0.3 sets up a load balancer that trusts every client and label.
///
/// Every invitation for a load balancer has it, and this version ignores it.
const SAFE_SETTINGS: u8 = 0x80;

/// The bit in the role's byte that asks for a local proxy.
///
/// It is no flag, because a program ignores unknown flags, whereas it refuses an unknown role and asks for an upgrade.
const PROXY: u8 = 0x40;

/// The bit in the role's byte that says that a group follows the flags.
///
/// Version 0.3 must refuse such an invitation, because it would serve the default group instead.
const NAMES_GROUP: u8 = 0x20;

/// The bytes of the length and the checksum.
const ENVELOPE_BYTES: usize = 2 + 4;

/// The most addresses in an invitation.
pub(super) const MAX_SERVERS: usize = 16;

/// The most bytes of a host name, and of one of its labels (RFC 1035).
const MAX_HOST_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// The most bytes that are read from a file.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// An invitation as a new machine has it.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    /// Its public ID.
    pub id: InvitationId,
    /// What the machine becomes.
    pub role: InvitedRole,
    /// Whether the machine gets a token for a load balancer.
    pub is_load_balancer: bool,
    /// The group that this load balancer serves; `None` for the default group.
    pub group: Option<Group>,
    /// Whether the machine opens the service ports on loopback, and serves the named virtual IPs.
    pub is_proxy: bool,
    /// The servers' port of each server, as `host:port`.
    pub servers: Vec<String>,
    pub(super) root_hash: [u8; 32],
    pub(super) secret: u128,
}

/// Why a text is no usable invitation. No message quotes the text, which may contain the secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// There is no text at all.
    #[error("the invitation is empty; create one with `rutter invite` on a server")]
    Empty,
    /// The text lacks the mark of invitations.
    #[error(
        "this is not an invitation, or its beginning is truncated: an invitation begins with `{MARK}`"
    )]
    NoMark,
    /// Characters are missing.
    #[error("the invitation is truncated; copy all of it again")]
    Truncated,
    /// Characters were changed or added.
    #[error("the invitation is damaged: characters were changed or added; copy it again")]
    Damaged,
    /// It has a version or a role that this program does not know.
    #[error("the invitation is from a newer version of rutter; upgrade this machine")]
    Newer,
    /// Its file cannot be read.
    #[error("cannot read the invitation: {0}")]
    Unreadable(String),
}

impl Invitation {
    /// Whether the arguments of `rutter join` are an invitation, even a damaged one, and not addresses. A part of an
    /// invitation must not be sent to a resolver as a host name.
    pub fn is_meant(arguments: &[String]) -> bool {
        let text = without_noise(&arguments.concat());
        let is_part_of_mark = text.len() >= "rutterinv".len() && MARK.starts_with(&text);

        // Without its beginning, an invitation is still longer than a label of a host name can be.
        let has_long_word = arguments.iter().map(|it| without_noise(it)).any(|word| {
            word.len() > MAX_LABEL_BYTES
                && word.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
        });

        text.contains(MARK) || is_part_of_mark || has_long_word
    }

    /// Reads an invitation from a file or from standard input.
    pub fn read(input: impl Read) -> Result<Invitation, InvitationError> {
        let mut bytes = Vec::new();
        let read = input.take(MAX_FILE_BYTES).read_to_end(&mut bytes);
        read.map_err(|error| InvitationError::Unreadable(error.to_string()))?;

        Invitation::parse(&algorithms::text::decode_lossy(&bytes))
    }

    /// Parses an invitation. Case, white space, quotes and anything before the mark are ignored.
    pub fn parse(text: &str) -> Result<Invitation, InvitationError> {
        let text = without_noise(text);
        if text.is_empty() {
            return Err(InvitationError::Empty);
        }
        if [MARK, VERSION].concat().starts_with(&text) {
            return Err(InvitationError::Truncated);
        }

        let (_, versioned) = text.split_once(MARK).ok_or(InvitationError::NoMark)?;
        let Some(digits) = versioned.strip_prefix(VERSION) else {
            let has_version =
                versioned.split_once('_').is_some_and(|(it, _)| it.parse::<u8>().is_ok());
            return Err(if has_version {
                InvitationError::Newer
            } else {
                InvitationError::Damaged
            });
        };

        let bytes = from_base32(digits).ok_or(InvitationError::Damaged)?;
        let (length, rest) = bytes.split_first_chunk().ok_or(InvitationError::Truncated)?;
        let length = usize::from(u16::from_be_bytes(*length));
        if bytes.len() < length + ENVELOPE_BYTES {
            return Err(InvitationError::Truncated);
        }

        // Encoding the fields again checks the checksum, and that nothing follows it.
        let fields = &rest[..length];
        if wrap(fields).strip_prefix(MARK) != Some(versioned) {
            return Err(InvitationError::Damaged);
        }
        Invitation::from_fields(fields).ok_or(InvitationError::Newer)
    }

    fn from_fields(mut fields: &[u8]) -> Option<Invitation> {
        let role_byte = fields.try_get_u8().ok()?;
        let role_number = role_byte & !(SAFE_SETTINGS | PROXY | NAMES_GROUP);
        let role = InvitedRole::from_number(role_number.into())?;
        let is_proxy = role_byte & PROXY != 0;

        let is_load_balancer = fields.try_get_u8().ok()? & LOAD_BALANCER != 0;
        let group =
            if role_byte & NAMES_GROUP == 0 { None } else { Some(take_group(&mut fields)?) };

        let id = InvitationId(fields.try_get_u64().ok()?);
        let secret = fields.try_get_u128().ok()?;
        let (root_hash, addresses) = fields.split_first_chunk()?;

        let addresses = str::from_utf8(addresses).ok()?.split(',').take(MAX_SERVERS);
        let servers: Vec<String> = addresses.map(str::to_owned).collect();
        if !servers.iter().all(|address| is_host_and_port(address)) {
            return None;
        }

        Some(Invitation {
            id,
            role,
            is_load_balancer,
            group,
            is_proxy,
            servers,
            root_hash: *root_hash,
            secret,
        })
    }

    /// The text, which contains the secret.
    pub(super) fn encode(&self) -> String {
        let flags = if self.is_load_balancer { LOAD_BALANCER } else { 0 };
        let safe_settings = if self.is_load_balancer { SAFE_SETTINGS } else { 0 };
        let proxy = if self.is_proxy { PROXY } else { 0 };
        let names_group = if self.group.is_some() { NAMES_GROUP } else { 0 };

        let mut fields = vec![self.role.number() | safe_settings | proxy | names_group, flags];
        if let Some(group) = &self.group {
            fields
                .put_u8(u8::try_from(group.as_str().len()).expect("the name of a group is short"));
            fields.put_slice(group.as_str().as_bytes());
        }

        fields.put_u64(self.id.0);
        fields.put_u128(self.secret);
        fields.put_slice(&self.root_hash);
        fields.put_slice(self.servers.join(",").as_bytes());
        wrap(&fields)
    }

    /// Whether it pins one of these roots, given as PEM. Long after a rotation, even a valid invitation pins none.
    pub fn is_for(&self, roots: &str) -> bool {
        super::trust::certificates(roots).iter().any(|root| root.key_hash() == self.root_hash)
    }

    /// The secret as it is sent and hashed.
    pub(super) fn secret_text(&self) -> String {
        format!("{:032x}", self.secret)
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Invitation({})", self.id)
    }
}

/// Reads a group with its length, and advances past it.
fn take_group(fields: &mut &[u8]) -> Option<Group> {
    let length = fields.try_get_u8().ok()?;
    let name = fields.split_off(..usize::from(length))?;

    str::from_utf8(name).ok()?.parse().ok()
}

/// Checks the addresses that an operator has given, and adds this port where they have none.
pub(super) fn with_ports(addresses: &[String], port: u16) -> Result<Vec<String>, String> {
    if addresses.len() > MAX_SERVERS {
        return Err(format!("an invitation holds at most {MAX_SERVERS} addresses"));
    }

    let mut complete = Vec::new();
    for given in addresses {
        let address = match given.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, port).to_string(),
            Err(_) if given.contains(':') => given.clone(),
            Err(_) => format!("{given}:{port}"),
        };
        if !is_host_and_port(&address) {
            return Err(format!("the address {given:?} is neither HOST nor HOST:PORT"));
        }
        complete.push(address);
    }
    Ok(complete)
}

fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let is_name = (1..=MAX_HOST_BYTES).contains(&host.len())
        && host.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));

    (is_name || address.parse::<SocketAddr>().is_ok()) && port.parse::<u16>().is_ok_and(|it| it > 0)
}

/// Removes what terminals, editors and mail programs add to a pasted text.
fn without_noise(text: &str) -> String {
    const QUOTING: &str = "\"'`\\<>‘’“”";
    const INVISIBLE: &str = "\u{ad}\u{200b}\u{2060}\u{feff}";

    text.chars()
        .filter(|it| !it.is_whitespace() && !it.is_control())
        .filter(|it| !QUOTING.contains(*it) && !INVISIBLE.contains(*it))
        .map(|it| it.to_ascii_lowercase())
        .collect()
}

/// The text with these fields.
pub(super) fn wrap(fields: &[u8]) -> String {
    let mut bytes = Vec::new();
    bytes.put_u16(fields.len() as u16);
    bytes.put_slice(fields);
    bytes.put_u32(crc32fast::hash(fields));

    [MARK, VERSION, &BASE32_NOPAD_NOCASE.encode(&bytes).to_ascii_lowercase()].concat()
}

/// Decodes the whole bytes in a text that may be cut anywhere, so that a truncated invitation is not called damaged.
fn from_base32(text: &str) -> Option<Vec<u8>> {
    let zeros = "a".repeat(text.len().next_multiple_of(8) - text.len());
    let mut bytes = BASE32_NOPAD_NOCASE.decode([text, &zeros].concat().as_bytes()).ok()?;

    bytes.truncate(text.len() * 5 / 8);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encoded by Python's `base64` and `zlib`. Invitations may last for years, so it must stay readable.
    const EARLIER_TEXT: &str = "rutterinvite1_abhqeaiaaaaaaaaaaadqaaaaaaaaaaaaaaaaaaaaaaaaqcijbeeqscijbeeqscijbe\
                        eqscijbeeqscijbeeqscijbeeqscijgeyc4mbogaxdcorygmydalc3hi5dcxj2ggkmvyoq";

    /// The same with the bit for safe settings, which is what version 0.3 wrote for `-hardened`.
    const TEXT: &str = "rutterinvite1_abhyeaiaaaaaaaaaaadqaaaaaaaaaaaaaaaaaaaaaaaaqcijbeeqscijbeeqscijbe\
                        eqscijbeeqscijbeeqscijbeeqscijgeyc4mbogaxdcorygmydalc3hi5dcxj2ged2h2pc";

    fn sample() -> Invitation {
        Invitation {
            id: InvitationId(7),
            role: InvitedRole::Server,
            is_load_balancer: true,
            group: None,
            is_proxy: false,
            servers: vec!["10.0.0.1:8300".into(), "[::1]:1".into()],
            root_hash: [9; 32],
            secret: 8,
        }
    }

    #[test]
    fn the_settings_of_the_machine_are_independent() {
        let longest = "g".repeat(model::route::MAX_WORD);

        for (group, is_proxy) in [(None, true), (Some("inner"), false), (Some(&*longest), true)] {
            let group = group.map(|name| name.parse().unwrap());
            let invitation = Invitation { group, is_proxy, ..sample() };

            assert_eq!(Invitation::parse(&invitation.encode()), Ok(invitation));
        }
    }

    #[test]
    fn an_earlier_invitation_for_a_load_balancer_stays_readable() {
        assert_eq!(Invitation::parse(EARLIER_TEXT), Ok(sample()));
    }

    #[test]
    fn an_invitation_with_a_group_has_a_role_that_version_0_3_refuses() {
        let text = Invitation { group: "inner".parse().ok(), ..sample() }.encode();

        let digits = &text[MARK.len() + VERSION.len()..];
        let role_byte = from_base32(digits).unwrap()[2];
        let as_version_0_3_reads_it = role_byte & !(SAFE_SETTINGS | PROXY);
        assert_eq!(InvitedRole::from_number(as_version_0_3_reads_it.into()), None);
    }

    #[test]
    fn pasting_does_no_harm() {
        assert_eq!(sample().encode(), TEXT);

        for at in 0..TEXT.len() {
            let (start, end) = TEXT.split_at(at);
            assert!(Invitation::is_meant(&[start.into(), end.into()]));

            for gap in [" ", "\r\n", " \\\n\t", "\n> ", "\u{a0}", "\u{200b}"] {
                let pasted = format!("\u{feff}“{start}{gap}{}”\r\n", end.to_uppercase());
                assert_eq!(Invitation::parse(&pasted), Ok(sample()), "{pasted}");
            }
        }

        let utf16 =
            Vec::from_iter(format!("\u{feff}{TEXT}\r\n").encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(Invitation::read(&utf16[..]), Ok(sample()));
    }

    #[test]
    fn each_truncation_and_each_typo_is_noticed() {
        for at in 1..TEXT.len() {
            assert_eq!(Invitation::parse(&TEXT[..at]), Err(InvitationError::Truncated), "{at}");
            assert_eq!(Invitation::parse(&TEXT[at..]), Err(InvitationError::NoMark), "{at}");

            for typo in ["a", "b", "0", "é"] {
                let changed = [&TEXT[..at], typo, &TEXT[at + 1..]].concat();
                assert_eq!(Invitation::parse(&changed).is_ok(), changed == TEXT, "{changed}");
            }
        }

        assert_eq!(Invitation::parse(&format!("{TEXT}a")), Err(InvitationError::Damaged));
        assert_eq!(Invitation::parse(&TEXT.replace("1_", "2_")), Err(InvitationError::Newer));
        assert_eq!(Invitation::read(std::io::repeat(0)), Err(InvitationError::Empty));
    }

    #[test]
    fn addresses_are_not_taken_for_invitations() {
        for address in
            ["10.0.0.1", "[::1]:8301", "rutter", "rutter1_server", "provider=k8s", "server"]
        {
            assert!(!Invitation::is_meant(&vec![address.to_owned(); 20]), "{address}");
        }
        for part in [&TEXT[..10], &TEXT[..30], &TEXT[3..], &TEXT[30..]] {
            assert!(Invitation::is_meant(&[part.into()]), "{part}");
        }
    }

    #[test]
    fn given_addresses_get_the_port_of_the_servers() {
        for (given, expected) in [
            ("a.example", Some("a.example:8300")),
            ("a.example:1", Some("a.example:1")),
            ("::1", Some("[::1]:8300")),
            ("[::1]:1", Some("[::1]:1")),
            ("", None),
            ("a,b", None),
            ("a:0", None),
            ("https://a:1", None),
        ] {
            let complete = with_ports(&[given.into()], 8300).ok().map(|all| all.concat());
            assert_eq!(complete.as_deref(), expected, "{given}");
        }
    }
}
