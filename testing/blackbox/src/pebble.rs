//! Pebble, the test CA of Let's Encrypt, with its random rejections and a DNS server for the names that it validates.
//!
//! It runs on a host of its own in a private network. Its directory is behind `relay.py`, through which a test sees and
//! disturbs the requests.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::eventually;
use crate::netns::Host;
use crate::server::Process;
use crate::tools::{clients, installed, require};

/// The ID of the external account that [`Settings::requires_binding`] accepts.
pub const EAB_KEY_ID: &str = "team";

/// Its HMAC key.
pub const EAB_HMAC_KEY: &str = "PLANTED_hmac_key_of_the_external_account_012";

/// The only profile. With several, Pebble would pick one at random for an order that names none.
pub const PROFILE: &str = "classic";

/// The set of clients that has Pebble's programs.
const PROGRAMS: &str = "pebble";

/// Pebble advises to renew a certificate that lasts less than this at any time, even at once.
const SHORTEST_WITH_ADVICE_SECONDS: u64 = 3 * 24 * 3600;

/// How the CA behaves.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// The address to which each name resolves at first.
    pub sites: Ipv4Addr,
    /// The lifetime of its certificates.
    pub lifetime_seconds: u64,
    /// Whether a new account needs an external account binding.
    pub requires_binding: bool,
}

/// A running CA.
pub struct Pebble {
    /// These come first, so that they end before their host.
    ca: Option<Process>,
    _helpers: [Process; 2],
    host: Host,
    address: Ipv4Addr,
    files: TempDir,
}

/// A line of the relay's log.
#[derive(Debug, Clone)]
pub struct Request {
    /// The address of the server that has sent it.
    pub client: String,
    /// When it has arrived, in seconds.
    pub time: f64,
    /// The body of Pebble's response.
    pub response: String,
}

impl Settings {
    /// A CA with certificates for 90 days, whose names all resolve to this address.
    pub fn for_sites_at(sites: Ipv4Addr) -> Settings {
        Settings { sites, lifetime_seconds: 90 * 24 * 3600, requires_binding: false }
    }
}

impl Pebble {
    /// Starts it on a host that has this address.
    pub fn start(host: Host, address: Ipv4Addr, settings: Settings) -> Result<Pebble> {
        installed(PROGRAMS);
        require(&["openssl", "curl", "/usr/bin/python3"]);

        let files = TempDir::with_prefix("rutter-pebble-")?;
        fs::set_permissions(files.path(), fs::Permissions::from_mode(0o755))?;
        fs::write(files.path().join("relay.py"), include_str!("pebble/relay.py"))?;
        fs::write(files.path().join("rules.json"), "{}")?;
        fs::write(files.path().join("pebble.json"), configuration(settings).to_string())?;

        let spawn = |line: &str| spawn(&host, &files, line);
        let own_certificate = format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -keyout key.pem \
             -out cert.pem -addext subjectAltName=IP:{address},IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        );
        spawn(&own_certificate)?.wait_end(6 * crate::wait::SOON)?;

        let dns = format!(
            "pebble-challtestsrv -defaultIPv4={} -defaultIPv6= -dnsserver=127.0.0.1:8053 -management=127.0.0.1:8055 \
             -doh= -http01= -https01= -tlsalpn01=",
            settings.sites
        );
        let mut relay = format!("/usr/bin/python3 relay.py {address}");
        if settings.lifetime_seconds < SHORTEST_WITH_ADVICE_SECONDS {
            relay += " --no-advice";
        }
        let helpers = [spawn(&dns)?, spawn(&relay)?];

        let mut pebble = Pebble { ca: None, _helpers: helpers, host, address, files };
        pebble.restart()?;
        Ok(pebble)
    }

    /// Starts the CA anew. It has forgotten all accounts, and has another root.
    pub fn restart(&mut self) -> Result<()> {
        self.stop();

        let line = "env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=25 PEBBLE_AUTHZREUSE=50 \
                    pebble -config=pebble.json -dnsserver=127.0.0.1:8053";
        self.ca = Some(spawn(&self.host, &self.files, line)?);

        let root = eventually("Pebble", || {
            self.point("ready.invalid", Ipv4Addr::LOCALHOST)?;
            self.curl(&[&self.directory()])?;
            self.curl(&["https://127.0.0.1:15000/roots/0"])
        })?;
        Ok(fs::write(self.root(), root)?)
    }

    /// Ends the CA. The relay then closes each connection without a response.
    pub fn stop(&mut self) {
        self.ca = None;
    }

    /// The flags of `rutter route acme` that name this CA.
    pub fn flags(&self) -> String {
        let own = self.files.path().join("cert.pem");

        format!("-directory={} -directory-ca={}", self.directory(), own.display())
    }

    /// The file with the root of the certificates that it issues.
    pub fn root(&self) -> PathBuf {
        self.files.path().join("root.pem")
    }

    /// Lets a name resolve to this address alone.
    pub fn point(&self, name: &str, address: Ipv4Addr) -> Result<()> {
        let record = json!({ "host": name, "addresses": [address.to_string()] }).to_string();

        for action in ["clear-a", "add-a"] {
            self.curl(&["--data", &record, &format!("http://127.0.0.1:8055/{action}")])?;
        }
        Ok(())
    }

    /// Replaces the rules of the relay, which `relay.py` describes.
    pub fn set_rules(&self, rules: Value) -> Result<()> {
        let new = self.files.path().join("rules.new");

        fs::write(&new, rules.to_string())?;
        Ok(fs::rename(new, self.files.path().join("rules.json"))?)
    }

    /// The requests with this part in their path that were `accepted`, `held` or `refused`.
    pub fn requests(&self, event: &str, part: &str) -> Vec<Request> {
        let log = fs::read_to_string(self.files.path().join("requests.jsonl")).unwrap_or_default();
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

        let selected =
            lines.filter(|line| line["event"] == event && text(&line["path"]).contains(part));
        Vec::from_iter(selected.map(|line| Request {
            client: text(&line["client"]),
            time: line["time"].as_f64().unwrap_or_default(),
            response: text(&line["text"]),
        }))
    }

    /// The orders that it has created for a name.
    pub fn orders_for(&self, name: &str) -> Vec<Request> {
        let mut orders = self.requests("accepted", "/order-plz");

        orders.retain(|order| order.response.contains(&format!("\"{name}\"")));
        orders
    }

    /// The token of the HTTP challenge in the last authorization that it has sent.
    pub fn last_token(&self) -> Result<String> {
        let last = self.requests("accepted", "/authZ/").pop().context("no authorization")?;
        let authorization: Value = serde_json::from_str(&last.response)?;

        let mut challenges = authorization["challenges"].as_array().into_iter().flatten();
        let http = challenges.find(|it| it["type"] == "http-01").context("no HTTP challenge")?;
        Ok(http["token"].as_str().context("no token")?.to_owned())
    }

    fn directory(&self) -> String {
        format!("https://{}/dir", self.address)
    }

    fn curl(&self, arguments: &[&str]) -> Result<String> {
        self.host.run(&[&["curl", "-fsS", "--noproxy", "*", "--insecure"], arguments].concat())
    }
}

fn spawn(host: &Host, files: &TempDir, line: &str) -> Result<Process> {
    let mut command = host.command(&["env", "--chdir"]);
    let path = format!("PATH={}:/usr/bin:/bin", clients(PROGRAMS).display());
    command.arg(files.path()).arg(path).args(line.split_whitespace());

    Process::capture(&mut command)
}

fn configuration(settings: Settings) -> Value {
    json!({ "pebble": {
        "listenAddress": "127.0.0.1:14000",
        "managementListenAddress": "127.0.0.1:15000",
        "certificate": "cert.pem",
        "privateKey": "key.pem",
        "httpPort": 80,
        "tlsPort": 443,
        "keyAlgorithm": "ecdsa",
        "profiles": { PROFILE: { "description": "The usual one", "validityPeriod": settings.lifetime_seconds } },
        "externalAccountBindingRequired": settings.requires_binding,
        "externalAccountMACKeys": { EAB_KEY_ID: EAB_HMAC_KEY },
    }})
}
