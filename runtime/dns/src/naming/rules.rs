//! What responses depend on besides the rows: the rules of a zone where they differ from Consul's.

/// How the responses in a scheme's zones differ from those in Consul's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResponseRules {
    /// Whether RA is set; `None` if there are recursors.
    pub recursion_available: Option<bool>,
    /// Whether TC is set if records did not fit; `None` as `enable_truncate` says.
    pub sets_tc: Option<bool>,
    /// Whether clients that accept at most 512 bytes get fewer records (`udp_answer_limit`), which fit without
    /// compression, too.
    pub limits_small: bool,
    /// The largest response over UDP.
    pub udp_size: u16,
    /// Whether EDNS is supported. If not, an OPT record has no effect, and responses have none.
    pub answers_edns: bool,
    /// Whether labels that are an asterisk are ignored, except for the first one.
    pub skips_asterisks: bool,
    /// Whether names are unknown for certain only once the zone has rows. Until then the response is SERVFAIL,
    /// which resolvers do not keep.
    pub needs_rows: bool,
    /// Whether a name exists if there are only names below it (RFC 8020).
    pub has_parents: bool,
    /// Whether a query for SRV records that do not exist gets an empty response without SOA.
    pub srv_misses_are_empty: bool,
    /// Whether every name has the SOA and NS records of the apex, in the authority section.
    pub apex_in_authority: bool,
}

impl ResponseRules {
    /// The rules of Consul's zone.
    pub const CONSUL: ResponseRules = ResponseRules {
        recursion_available: None,
        sets_tc: None,
        limits_small: true,
        udp_size: u16::MAX,
        answers_edns: true,
        skips_asterisks: false,
        needs_rows: false,
        has_parents: true,
        srv_misses_are_empty: false,
        apex_in_authority: false,
    };
}
