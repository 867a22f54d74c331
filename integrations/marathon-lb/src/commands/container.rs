//! What the entry point of Marathon-LB's image does with its variables before it starts HAProxy.

use super::marathon_lb::CERTIFICATE;
use super::replace_file;
use super::values::OwnFlags;
use client::flags::variable;
use net::client::{Client, Request};
use net::secret::{SecretUrl, UrlText, header_value};
use net::tls::{self, Trust};
use os::child::find_program;
use serde_json::Value;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tracing::{info, warn};
use url::Url;

/// The configuration file of the image.
pub const CONFIG: &str = "/marathon-lb/haproxy.cfg";

/// The number of the last variable `HAPROXY_SSL_CERTn`.
const LAST_CERTIFICATE: usize = 100;

/// The longest response of Vault, and the longest line of HAProxy's log.
const LONGEST: usize = 64 << 10;

/// The directory of templates in the sandbox of Mesos.
pub fn templates() -> Option<PathBuf> {
    variable("MESOS_SANDBOX").map(|sandbox| Path::new(&sandbox).join("templates"))
}

/// The time between two reads in the mode `poll`.
pub fn poll_interval() -> Result<Duration, String> {
    Ok(duration("POLL_INTERVAL")?.unwrap_or(Duration::from_secs(60)))
}

/// How long old processes of HAProxy may go on, in its format.
pub fn hard_stop_after() -> Result<Option<String>, String> {
    Ok(duration("HAPROXY_RELOAD_SIGTERM_DELAY")?.map(|time| format!("{}ms", time.as_millis())))
}

/// A variable with an argument of `sleep`: seconds, or a number with `s`, `m`, `h` or `d`.
fn duration(name: &str) -> Result<Option<Duration>, String> {
    const SHORTEST: f64 = 0.1;
    const LONGEST: f64 = 24.0 * 86_400.0;
    let Some(text) = variable(name) else { return Ok(None) };
    let units = [('s', 1.0), ('m', 60.0), ('h', 3600.0), ('d', 86_400.0)];
    let with_unit = units.iter().find_map(|(unit, size)| Some((text.strip_suffix(*unit)?, *size)));
    let (number, size) = with_unit.unwrap_or((&text, 1.0));
    let seconds = number.parse::<f64>().ok().filter(|number| *number >= 0.0);
    let seconds = seconds.ok_or_else(|| format!("{name}: {text:?} is no number of seconds"))?;
    Ok(Some(Duration::from_secs_f64((seconds * size).clamp(SHORTEST, LONGEST))))
}

/// The certificates in variables, with their files.
pub fn certificates(own: &OwnFlags) -> Vec<(PathBuf, String)> {
    let numbers = (0..=LAST_CERTIFICATE).map(|number| number.to_string());
    let certificate = |number: String| {
        let text = variable(&format!("HAPROXY_SSL_CERT{number}"))?.replace("\\n", "\n");
        Some((own.path(&format!("/etc/ssl/cert{number}.pem")), text + "\n"))
    };
    [String::new()].into_iter().chain(numbers).filter_map(certificate).collect()
}

/// Writes the certificates, sets the kernel's parameters and opens the log. `needs_certificate` is whether port 443 has
/// none by a flag.
pub fn prepare(
    own: &OwnFlags,
    config: &Path,
    certificates: &[(PathBuf, String)],
    needs_certificate: bool,
) -> Result<(), String> {
    create_directory_of(config)?;
    let default = own.path(CERTIFICATE);
    let lacks_one = needs_certificate && certificates.is_empty() && !default.exists();
    let made = lacks_one.then(self_signed).transpose()?.map(|text| (default, text));
    for (path, text) in certificates.iter().chain(&made) {
        create_directory_of(path)?;
        replace_file(path, text.as_bytes(), Some(0o600))?;
    }
    if let Some(parameters) = variable("HAPROXY_SYSCTL_PARAMS") {
        let words: Vec<&str> = ["-w"].into_iter().chain(parameters.split_whitespace()).collect();
        match output_of("sysctl", &words) {
            Ok(_) => info!(%parameters, "kernel parameters set"),
            Err(error) if variable("HAPROXY_SYSCTL_NONSTRICT").is_some() => {
                warn!(%error, "kernel parameters not set");
            }
            Err(error) => return Err(format!("HAPROXY_SYSCTL_PARAMS: {error}")),
        }
    }
    if variable("HAPROXY_SYSLOGD").is_some() {
        let socket = own.path("/dev/log");
        create_directory_of(&socket)?;
        print_log(&socket).map_err(|error| format!("{}: {error}", socket.display()))?;
    }
    Ok(())
}

/// Creates the directory of a file, unless it exists.
pub fn create_directory_of(file: &Path) -> Result<(), String> {
    let Some(directory) = file.parent() else { return Ok(()) };
    std::fs::create_dir_all(directory).map_err(|error| format!("{}: {error}", directory.display()))
}

/// A key and a certificate for any name, which no client trusts.
fn self_signed() -> Result<String, String> {
    let words = "req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=* -keyout -";
    let words: Vec<&str> = words.split(' ').collect();
    // Small images lack OpenSSL's configuration file, which only old versions need.
    let without_file = |_| output_of("openssl", &[&words[..], &["-config", "/dev/null"]].concat());
    output_of("openssl", &words).or_else(without_file).map_err(|error| {
        format!("no certificate for port 443: {error}; set HAPROXY_SSL_CERT or --ssl-certs")
    })
}

fn output_of(program: &str, arguments: &[&str]) -> Result<String, String> {
    let path = find_program(program).ok_or_else(|| format!("there is no program {program}"))?;
    let output = Command::new(path).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Prints what HAProxy sends to the system's log, unless another process receives it.
fn print_log(path: &Path) -> std::io::Result<()> {
    if std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        match UnixDatagram::unbound()?.connect(path) {
            // The socket is left from an earlier run.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                std::fs::remove_file(path)?;
            }
            _ => return Ok(()),
        }
    } else if path.exists() {
        return Ok(());
    }
    let socket = UnixDatagram::bind(path)?;
    std::thread::spawn(move || {
        let mut line = vec![0; LONGEST];
        while let Ok(length) = socket.recv(&mut line) {
            let line = String::from_utf8_lossy(&line[..length]);
            // Without the priority.
            let line = line.split_once('>').map_or(&*line, |(_, line)| line);
            client::output::print(line.trim_end());
        }
    });
    Ok(())
}

/// `USER:PASSWORD` for Marathon, from variables or from Vault.
pub async fn credentials() -> Result<Option<String>, String> {
    if let (Some(user), Some(password)) = (variable("MARATHON_USER"), variable("MARATHON_PASSWORD"))
    {
        return Ok(Some(format!("{user}:{password}")));
    }
    let names = ["VAULT_TOKEN", "VAULT_HOST", "VAULT_PORT", "VAULT_PATH"];
    let [Some(token), Some(host), Some(port), Some(path)] = names.map(variable) else {
        return Ok(None);
    };
    let scheme = if host.contains("://") { "" } else { "https://" };
    let path = path.trim_start_matches('/').trim_start_matches("v1/");
    let url = variable("VAULT_URL").unwrap_or_else(|| format!("{scheme}{host}:{port}/v1/{path}"));
    from_vault(&url, &token).await.map(Some).map_err(|why| format!("Vault cannot be read: {why}"))
}

/// Which certificates of Vault are accepted, by the variables of Vault's own client.
fn vault_trust() -> Result<Trust, String> {
    let skips = variable("VAULT_SKIP_VERIFY");
    if skips.is_some_and(|value| matches!(&*value.to_ascii_lowercase(), "1" | "t" | "true")) {
        return Ok(Trust::Anybody);
    }

    match variable("VAULT_CACERT") {
        Some(file) => tls::authorities(Path::new(&file))
            .map(Trust::Authorities)
            .map_err(|error| format!("VAULT_CACERT: {error}")),
        None => Ok(Trust::Authorities(tls::system_authorities())),
    }
}

async fn from_vault(url: &str, token: &str) -> Result<String, String> {
    let url = Url::parse(url).map_err(|error| format!("{}: {error}", UrlText(url)))?;
    let url = SecretUrl::from(url);
    let mut request = Request::new(http::Method::GET, url.clone());
    let token = header_value(token).map_err(|_| "VAULT_TOKEN is no token")?;
    request.headers.insert("x-vault-token", token);
    let client = Client::new(std::slice::from_ref(url.expose()), vault_trust()?);
    let mut response = client.send(request).await.map_err(|error| match url.expose().scheme() {
        "https" => format!(
            "{error}; if a private CA has issued Vault's certificate, name its file in VAULT_CACERT"
        ),
        _ => error.to_string(),
    })?;
    if !response.status.is_success() {
        return Err(format!("{url}: {}", response.status));
    }
    let body = response.body.read(LONGEST).await.map_err(|error| error.to_string())?;
    let secret: Value = serde_json::from_slice(&body).unwrap_or_default();
    match (secret["data"]["user"].as_str(), secret["data"]["pass"].as_str()) {
        (Some(user), Some(password)) => Ok(format!("{user}:{password}")),
        _ => Err(format!("{url}: the secret needs the keys user and pass")),
    }
}
