//! The address of an agent, as given by `-http-addr`.

use super::SetupError;
use super::redirect::Target;

/// The address of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transport {
    /// A TCP address.
    Tcp {
        /// Whether TLS is used.
        encrypted: bool,
        /// `host` or `host:port`, as given.
        address: String,
        /// A path prefix, for a proxy; empty or begins with `/`.
        prefix: String,
    },
    /// The path of a Unix socket.
    Unix(String),
}

impl Transport {
    /// Parses an address; `encrypted` enables TLS even if the scheme does not.
    pub fn parse(text: &str, encrypted: bool) -> Result<Transport, SetupError> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let encrypted = match scheme {
            "unix" => return Ok(Transport::Unix(rest.to_owned())),
            "" | "http" => encrypted,
            "https" => true,
            other => return Err(SetupError::UnknownScheme(other.to_owned())),
        };
        let (address, prefix) = match rest.find('/') {
            Some(slash) => (&rest[..slash], rest[slash..].trim_end_matches('/')),
            None => (rest, ""),
        };
        let address = address.to_owned();
        let prefix = prefix.to_owned();
        Ok(Transport::Tcp { encrypted, address, prefix })
    }

    /// Whether TLS is used.
    pub fn is_encrypted(&self) -> bool {
        matches!(self, Transport::Tcp { encrypted: true, .. })
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.is_encrypted() { "https" } else { "http" }
    }

    /// The full URL of a path and query, for error messages.
    pub fn url(&self, target: &str) -> String {
        match self {
            Transport::Tcp { address, prefix, .. } => {
                format!("{}://{address}{prefix}{target}", self.scheme())
            }
            Transport::Unix(path) => {
                format!("http://{}{target}", gocompat::url::path_escape(path).replace('/', "%2F"))
            }
        }
    }

    /// The target of a request; the path prefix moves to the target's path.
    pub fn target(&self, path: &str) -> Target {
        let (transport, path) = match self {
            Transport::Tcp { encrypted, address, prefix } => {
                let encrypted = *encrypted;
                let address = address.clone();
                let transport = Transport::Tcp { encrypted, address, prefix: String::new() };
                (transport, format!("{prefix}{path}"))
            }
            Transport::Unix(_) => (self.clone(), path.to_owned()),
        };
        Target { transport, path, is_trusted: true }
    }

    /// The value of the `Host` header.
    pub fn host_header(&self) -> &str {
        match self {
            Transport::Tcp { address, .. } => address,
            Transport::Unix(_) => "localhost",
        }
    }

    /// The host and port to connect to; the default port depends on the scheme.
    pub fn host_and_port(&self) -> (&str, u16) {
        let Transport::Tcp { address, .. } = self else { return ("", 0) };
        let default = if self.is_encrypted() { 443 } else { 80 };
        let parts = address.rsplit_once(':');
        let parts = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = match parts {
            Some((host, port)) if !host.contains(':') || host.starts_with('[') => (host, port),
            _ => (address.as_str(), default),
        };
        (host.trim_start_matches('[').trim_end_matches(']'), port)
    }

    /// The address as in the errors of Go's dialer.
    pub fn dial_text(&self) -> String {
        match self {
            Transport::Tcp { .. } => {
                let (host, port) = self.host_and_port();
                match host.contains(':') {
                    true => format!("dial tcp [{host}]:{port}"),
                    false => format!("dial tcp {host}:{port}"),
                }
            }
            Transport::Unix(path) => format!("dial unix {path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(given: &str, url: &str, host: &str, port: u16) {
        let transport = Transport::parse(given, false).expect(given);
        assert_eq!(transport.url("/v1/x"), url, "{given}");
        assert_eq!(transport.host_and_port(), (host, port), "{given}");
    }

    #[test]
    fn an_address_may_have_a_scheme_a_port_and_a_path() {
        check("127.0.0.1:8500", "http://127.0.0.1:8500/v1/x", "127.0.0.1", 8500);
        check("http://consul", "http://consul/v1/x", "consul", 80);
        check("https://consul", "https://consul/v1/x", "consul", 443);
        check("https://consul:8501/", "https://consul:8501/v1/x", "consul", 8501);
        check("http://proxy/consul/", "http://proxy/consul/v1/x", "proxy", 80);
        check("[::1]:8500", "http://[::1]:8500/v1/x", "::1", 8500);
        check("http://[::1]", "http://[::1]/v1/x", "::1", 80);
        check("unix:///run/c.sock", "http://%2Frun%2Fc.sock/v1/x", "", 0);
    }

    #[test]
    fn an_unknown_scheme_is_refused() {
        let refused = Transport::parse("ftp://x", false).map_err(|error| error.to_string());
        assert_eq!(refused, Err("Unknown protocol scheme: ftp".to_owned()));
    }
}
