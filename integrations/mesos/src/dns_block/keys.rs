//! The keys of the block `mesos_dns`, and where the subjects of Mesos-DNS's other keys are configured.

use gocompat::settings::{Key, Reach};

pub const DOMAIN: Key = Key::text_or("domain", "the domain of all names", "mesos");
pub const HTTP_PORT: Key = Key::whole(
    "http_port",
    "the port of the HTTP API; 0 selects a free one, -1 disables the API",
    8123,
    -1,
    65535,
);
pub const HTTP_LISTENER: Key = Key::text_or(
    "http_listener",
    "the addresses of the HTTP API, separated by spaces; if it is not set, those of the agent's HTTP port",
    "",
).with_reach(Reach::Machine);
pub const TTL: Key = Key::whole(
    "ttl",
    "how long resolvers may cache records, in seconds; a longer time delays changes",
    60,
    0,
    i32::MAX as i64,
);
pub const IP_SOURCES: Key = Key::texts_or(
    "ip_sources",
    "where a task's address is taken from: `host`, `netinfo`, `docker`, `mesos`; the first one that has any address \
     decides",
    &["netinfo", "mesos", "host"],
);
pub const ENFORCE_RFC952: Key = Key::truth(
    "enforce_rfc952",
    "shorten labels to 24 characters and let them begin with a letter",
    false,
);
pub const SRV_WEIGHT: Key =
    Key::whole("srv_record_default_weight", "the weight in SRV records", 1, 0, u16::MAX as i64);
pub const ZONE_RESOLVERS: Key = Key::texts_by_name(
    "zone_resolvers",
    "resolvers for single domains: `zone_resolvers { weave = [\"172.17.0.1\"] }`",
);
pub const SOA_MNAME: Key = Key::text_or(
    "soa_mname",
    "the name server in the SOA record; if it is not set, `ns1` in the domain",
    "",
);
pub const SOA_RNAME: Key = Key::text_or(
    "soa_rname",
    "the mailbox in the SOA record, with `@` or a dot; if it is not set, `root.ns1` in the domain",
    "",
);
pub const SOA_REFRESH: Key = seconds("soa_refresh", "the refresh time in the SOA record", 60);
pub const SOA_RETRY: Key = seconds("soa_retry", "the retry time in the SOA record", 600);
pub const SOA_EXPIRE: Key = seconds("soa_expire", "the expiry time in the SOA record", 86400);
pub const RECURSE_ON: Key =
    Key::truth("recurse_on", "set the flag RA (recursion available) in responses", true);
pub const SET_TRUNCATE_BIT: Key = Key::truth(
    "set_truncate_bit",
    "set the flag TC if records did not fit, so that clients retry the query over TCP",
    true,
);
pub const UDP_SIZE: Key = Key::whole(
    "udp_size",
    "the largest response over UDP to clients that accept more than 512 bytes",
    1232,
    512,
    4096,
);
pub const ENUMERATION_ON: Key =
    Key::truth("enumeration_on", "serve `/v1/enumerate` and `/v1/axfr`", true);
pub const COMPAT: Key = Key::texts_or(
    "compat",
    "behaviour of Mesos-DNS to keep, by its number [below](#differences-from-mesos-dns), or `\"all\"`",
    &[],
);

const fn seconds(name: &'static str, about: &'static str, default: i64) -> Key {
    Key::whole(name, about, default, 0, u32::MAX as i64)
}

/// All keys of the block.
pub const KEYS: &[Key] = &[
    DOMAIN,
    HTTP_PORT,
    HTTP_LISTENER,
    TTL,
    IP_SOURCES,
    ENFORCE_RFC952,
    SRV_WEIGHT,
    ZONE_RESOLVERS,
    SOA_MNAME,
    SOA_RNAME,
    SOA_REFRESH,
    SOA_RETRY,
    SOA_EXPIRE,
    RECURSE_ON,
    SET_TRUNCATE_BIT,
    UDP_SIZE,
    ENUMERATION_ON,
    COMPAT,
];

const MASTER: &str = "the master is configured in a block `source \"mesos\" \"NAME\" { … }`";
const PORT: &str = "DNS is served on `ports { dns = … }`; -1 disables it";
const FOREIGN: &str = "names of other domains are resolved by `recursors`, if these are set";

/// Mesos-DNS's other keys, and where their subject is configured.
const ELSEWHERE: &[(&str, &str)] = &[
    ("refresh_seconds", MASTER),
    ("state_timeout_seconds", MASTER),
    ("zk", MASTER),
    ("zk_detection_timeout", MASTER),
    ("masters", MASTER),
    ("mesos_credentials", MASTER),
    ("mesos_authentication", MASTER),
    ("iam_config_file", MASTER),
    ("mesos_https_on", MASTER),
    ("ca_cert_file", MASTER),
    ("cert_file", MASTER),
    ("key_file", MASTER),
    ("port", PORT),
    ("dns_on", PORT),
    ("listener", "DNS is served on the addresses `addresses { dns = \"…\" }`"),
    ("http_on", "`http_port = -1` disables the HTTP API"),
    ("resolvers", FOREIGN),
    ("external_on", FOREIGN),
    ("timeout", "this is `dns_config { recursor_timeout = \"5s\" }`"),
    ("soa_minttl", "negative responses are cached for `ttl`, as in Mesos-DNS"),
];

/// Where the subject of a key is configured, if not in this block. The key may be in snake case or as in Mesos-DNS's
/// file.
pub fn elsewhere(key: &str) -> Option<&'static str> {
    let plain = |key: &str| key.replace('_', "").to_ascii_lowercase();
    let key = plain(key);
    ELSEWHERE.iter().find(|(name, _)| plain(name) == key).map(|(_, hint)| *hint)
}
