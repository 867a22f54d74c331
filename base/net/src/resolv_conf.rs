//! Parses the name servers and search domains of a `resolv.conf`.

use std::net::IpAddr;

/// The settings of a machine's resolver, without the defaults that the C library adds.
#[derive(Debug, Default)]
pub struct ResolvConf {
    /// The name servers, in the order of the file.
    pub servers: Vec<IpAddr>,
    /// The domains of the last `search` or `domain` line.
    pub search: Vec<String>,
}

impl ResolvConf {
    /// Reads the text of the file, and skips the lines that it does not understand.
    pub fn parse(text: &str) -> ResolvConf {
        let mut parsed = ResolvConf::default();

        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    parsed.servers.extend(address);
                }
                Some("search" | "domain") => parsed.search = words.map(str::to_owned).collect(),
                _ => {}
            }
        }
        parsed
    }
}
