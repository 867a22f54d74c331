//! EDNS0: parses the client's OPT record and keeps the fields that a response needs.
//!
//! Only the client subnet option is echoed; cookies and other options are ignored, as in Consul.

/// An extended error (RFC 8914): why a response is empty, incomplete or an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExtendedError<'t> {
    /// The INFO-CODE.
    pub code: u16,
    /// The EXTRA-TEXT, in UTF-8, for people.
    pub text: &'t [u8],
}

impl ExtendedError<'_> {
    /// Other Error: only the text explains it.
    pub const OTHER: u16 = 0;
    /// The answer is from data that could not be refreshed.
    pub const STALE_ANSWER: u16 = 3;
    /// The same for NXDOMAIN.
    pub const STALE_NXDOMAIN: u16 = 19;
    /// Not Ready: the server cannot answer yet.
    pub const NOT_READY: u16 = 14;
    /// Not Authoritative: the server does not serve the zone.
    pub const NOT_AUTHORITATIVE: u16 = 20;
    /// Not Supported: the server does not support the operation.
    pub const NOT_SUPPORTED: u16 = 21;

    /// No Reachable Authority: no other server answered.
    pub const NO_REACHABLE_AUTHORITY: u16 = 22;

    /// Length of the option without its text, in bytes.
    pub const FIXED: usize = 6;

    /// The longest prefix of the text that has at most `max_length` bytes and ends between characters.
    pub(crate) fn truncated_text(&self, max_length: usize) -> &[u8] {
        let mut length = self.text.len().min(max_length);
        while length > 0 && self.text.get(length).is_some_and(|byte| byte & 0xC0 == 0x80) {
            length -= 1;
        }
        &self.text[..length]
    }
}

/// The fields of a query's OPT record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Edns {
    /// The largest UDP response that the client accepts, as sent (it may be below 512).
    pub udp_size: u16,
    /// EDNS version; only 0 is known.
    pub version: u8,
    /// The DO bit (RFC 3225). Caching resolvers set it even if they do not validate, and stub resolvers rarely do.
    pub wants_dnssec: bool,
    /// The client subnet option, if there is one.
    pub subnet: Option<Subnet>,
}

/// A client subnet option (RFC 7871), ready to be echoed with scope 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    bytes: [u8; 20],
    length: u8,
}

/// The number of the client subnet option (RFC 7871 §6).
const SUBNET: u16 = 8;

impl Edns {
    /// Parses the OPT record at the start of `record`, and returns it with its length. `None` if it is
    /// malformed.
    pub(crate) fn parse(record: &[u8]) -> Option<(Edns, usize)> {
        let (fixed, rest) = record.split_at_checked(11)?;
        if fixed[0] != 0 || u16::from_be_bytes([fixed[1], fixed[2]]) != crate::rtype::OPT {
            return None;
        }
        let length = usize::from(u16::from_be_bytes([fixed[9], fixed[10]]));
        let mut options = rest.get(..length)?;
        let udp_size = u16::from_be_bytes([fixed[3], fixed[4]]);
        let wants_dnssec = fixed[7] & 0x80 != 0;
        let mut edns = Edns { udp_size, version: fixed[6], wants_dnssec, subnet: None };
        while !options.is_empty() {
            let (head, rest) = options.split_at_checked(4)?;
            let code = u16::from_be_bytes([head[0], head[1]]);
            let size = usize::from(u16::from_be_bytes([head[2], head[3]]));
            let (option, rest) = rest.split_at_checked(size)?;
            if code == SUBNET {
                edns.subnet = Some(Subnet::parse(option)?);
            }
            options = rest;
        }
        Some((edns, 11 + length))
    }

    /// The same for a response that is valid only for the client's subnet: its scope is the whole prefix.
    pub fn scoped(mut self) -> Edns {
        if let Some(subnet) = &mut self.subnet {
            subnet.bytes[3] = subnet.bytes[2];
        }
        self
    }

    /// Length of the response's OPT record, without an extended error.
    pub fn answer_length(&self) -> usize {
        11 + self.subnet.map_or(0, |subnet| 4 + usize::from(subnet.length))
    }
}

impl Subnet {
    fn parse(option: &[u8]) -> Option<Subnet> {
        let [family_high, family_low, source, _, address @ ..] = option else { return None };
        let longest = match u16::from_be_bytes([*family_high, *family_low]) {
            1 => 32,
            2 => 128,
            _ => return None,
        };
        if *source > longest || address.len() != usize::from(source.div_ceil(8)) {
            return None;
        }
        let mut subnet = Subnet { bytes: [0; 20], length: option.len() as u8 };
        subnet.bytes[..option.len()].copy_from_slice(option);
        // Scope 0: the response is the same for all subnets.
        subnet.bytes[3] = 0;
        Some(subnet)
    }

    /// The first address of the subnet.
    pub fn address(&self) -> std::net::IpAddr {
        let [_, family, _, _, address @ ..] = self.bytes;
        match (family, address) {
            (1, [a, b, c, d, ..]) => [a, b, c, d].into(),
            _ => address.into(),
        }
    }

    /// The option's data, as echoed.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

impl std::fmt::Debug for Subnet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Subnet({:02x?})", self.bytes())
    }
}
