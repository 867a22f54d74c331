//! The flags of every command that queries an agent, and the environment variables behind them.
//!
//! A flag overrides its variable, and both override the saved credentials.
//! Source: Consul, "Consul Commands (CLI)", environment variables.

use super::SetupError;
use super::failure::CommandFailure;
use super::output;
use gocompat::number::NumberError;

use crate::credentials::{Address, Dialer};
use crate::token::{Token, TokenFile};
use crate::{Client, Query, Settings, Tls, Transport};
use clap::Args;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const HEADING: &str = "Connection";

/// The agent's address and the credentials to use. Nearly all commands have these flags, so only `--help` lists them.
#[derive(Args, Debug, Clone, Default)]
#[command(next_help_heading = HEADING)]
pub struct ClientFlags {
    /// Address of the agent: HOST:PORT, http://…, https://… or unix:///PATH (CONSUL_HTTP_ADDR;
    /// default 127.0.0.1:8500)
    #[arg(long, value_name = "ADDRESS", hide_short_help = true)]
    http_addr: Option<String>,
    /// Token to authenticate with (CONSUL_HTTP_TOKEN)
    #[arg(long, value_name = "SECRET", hide_short_help = true)]
    token: Option<String>,
    /// File that contains the token (CONSUL_HTTP_TOKEN_FILE)
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    token_file: Option<PathBuf>,
    /// File of CA certificates to verify the agent's certificate with (CONSUL_CACERT)
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    ca_file: Option<PathBuf>,
    /// Directory of CA certificate files (CONSUL_CAPATH)
    #[arg(long, value_name = "DIR", hide_short_help = true)]
    ca_path: Option<PathBuf>,
    /// File with the client certificate (CONSUL_CLIENT_CERT)
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    client_cert: Option<PathBuf>,
    /// File with the client certificate's key (CONSUL_CLIENT_KEY)
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    client_key: Option<PathBuf>,
    /// Server name to verify in the agent's certificate (CONSUL_TLS_SERVER_NAME)
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    tls_server_name: Option<String>,
    /// Namespace to send with requests; only the default one exists (CONSUL_NAMESPACE)
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    namespace: Option<String>,
    /// Partition to send with requests; only the default one exists (CONSUL_PARTITION)
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    partition: Option<String>,
}

/// The agent, the datacenter to query, and whether stale reads are allowed.
#[derive(Args, Debug, Clone, Default)]
#[command(next_help_heading = HEADING)]
pub struct ConnectionFlags {
    /// Those of all commands.
    #[command(flatten)]
    pub client: ClientFlags,
    /// Datacenter to query; default: the agent's own
    #[arg(long, value_name = "NAME")]
    pub datacenter: Option<String>,
    /// Allow any server to respond, even with stale data
    #[arg(long)]
    pub stale: bool,
}

impl ConnectionFlags {
    /// A client configured by the flags and the environment.
    pub fn client(&self) -> Result<Client, CommandFailure> {
        self.client.client()
    }

    /// The query parameters of a read.
    pub fn query(&self) -> Query {
        self.write().with_flag("stale", self.stale)
    }

    /// The query parameters of a write, which is never stale.
    pub fn write(&self) -> Query {
        Query::new().with_some("dc", self.datacenter.as_deref())
    }
}

impl ClientFlags {
    /// A client configured by the flags and the environment.
    pub fn client(&self) -> Result<Client, CommandFailure> {
        self.connect(self.token(&connection_variable).map_err(cannot_connect)?)
    }

    /// A client for a command that changes the agent itself. On a laptop it fails, because a server would be changed.
    pub fn client_of_own_agent(&self) -> Result<Client, CommandFailure> {
        let client = self.client()?;
        if client.is_on_laptop() {
            let text = "this command changes the agent of this machine, but your saved credentials lead to the \
                        servers. Nothing was changed. Run it on the machine that you mean, or name an agent with \
                        -http-addr.";
            return Err(text.into());
        }

        Ok(client)
    }

    /// A client without a token, whatever the flags, the environment and the saved credentials say.
    pub fn client_without_token(&self) -> Result<Client, CommandFailure> {
        self.connect(Token::Anonymous)
    }

    /// A client that sends this token in place of any other.
    pub fn client_with_token(&self, secret: &str) -> Result<Client, CommandFailure> {
        ClientFlags { token: Some(secret.to_owned()), token_file: None, ..self.clone() }.client()
    }

    fn connect(&self, token: Token) -> Result<Client, CommandFailure> {
        let settings = self.settings(&connection_variable).map_err(cannot_connect)?;
        let address = match self.address(&connection_variable) {
            Some(_) => Address::Given,
            None => Address::Default,
        };
        let dialer = Dialer::for_user(&settings, address).map(Arc::new);
        let is_for_local_agent = crate::absence::is_local(&settings.transport);
        let client = Client::new(settings).map_err(cannot_connect)?;

        Ok(Client { token, dialer, is_for_local_agent, ..client })
    }

    fn address(&self, env: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        self.http_addr.clone().filter(|value| !value.is_empty()).or_else(|| env("CONSUL_HTTP_ADDR"))
    }

    /// The given flags as words for a shell, each after a space, perhaps with another file for the token. A secret is
    /// replaced by a placeholder.
    pub fn for_shell(&self, token_file: Option<&Path>) -> String {
        let token_file = token_file.or(self.token_file.as_deref());
        let text = |path: Option<&Path>| path.map(|path| path.display().to_string());
        let flags = [
            ("token-file", text(token_file)),
            ("token", (token_file.is_none() && self.token.is_some()).then(|| "SECRET".to_owned())),
            ("http-addr", self.http_addr.clone()),
            ("ca-file", text(self.ca_file.as_deref())),
            ("ca-path", text(self.ca_path.as_deref())),
            ("client-cert", text(self.client_cert.as_deref())),
            ("client-key", text(self.client_key.as_deref())),
            ("tls-server-name", self.tls_server_name.clone()),
        ];
        let word = |name, value: String| match value
            .chars()
            .all(|it| it.is_alphanumeric() || "-_./:".contains(it))
        {
            true => format!(" -{name}={value}"),
            false => format!(" -{name}='{}'", value.replace('\'', r"'\''")),
        };
        flags.into_iter().filter_map(|(name, value)| Some(word(name, value?))).collect()
    }

    /// The client's settings, apart from its tokens; `env` looks up an environment variable.
    fn settings(&self, env: &dyn Fn(&str) -> Option<String>) -> Result<Settings, String> {
        let or = |flag: &Option<String>, name: &str| {
            flag.clone().filter(|value| !value.is_empty()).or_else(|| env(name))
        };
        let file = |flag: &Option<PathBuf>, name: &str| {
            flag.clone().or_else(|| env(name).map(PathBuf::from))
        };
        let boolean = |name: &str| env(name).and_then(|text| parse_env_bool(name, &text));
        let address = self.address(env).unwrap_or_else(|| "127.0.0.1:8500".to_owned());
        let encrypted = boolean("CONSUL_HTTP_SSL").unwrap_or(false);
        let auth = env("CONSUL_HTTP_AUTH").map(|given| match given.split_once(':') {
            Some((user, password)) => (user.to_owned(), password.to_owned()),
            None => (given, String::new()),
        });
        let server_name = or(&self.tls_server_name, "CONSUL_TLS_SERVER_NAME");
        Ok(Settings {
            transport: Transport::parse(&address, encrypted).map_err(|error| error.to_string())?,
            token: None,
            auth,
            namespace: or(&self.namespace, "CONSUL_NAMESPACE"),
            partition: or(&self.partition, "CONSUL_PARTITION"),
            tls: Tls {
                ca_file: file(&self.ca_file, "CONSUL_CACERT"),
                ca_path: file(&self.ca_path, "CONSUL_CAPATH"),
                client_cert: file(&self.client_cert, "CONSUL_CLIENT_CERT"),
                client_key: file(&self.client_key, "CONSUL_CLIENT_KEY"),
                server_name,
                verify: boolean("CONSUL_HTTP_SSL_VERIFY").unwrap_or(true),
            },
        })
    }

    /// A client that also sends the user's usual token, if a flag has replaced that.
    pub fn explaining_client(&self) -> Result<Client, CommandFailure> {
        let explain_token =
            ClientFlags::default().token(&connection_variable).unwrap_or(Token::Anonymous);

        Ok(Client { explain_token, ..self.client()? })
    }

    /// The first of `-token-file`, `-token`, `CONSUL_HTTP_TOKEN_FILE`, `CONSUL_HTTP_TOKEN` and the saved token.
    fn token(&self, env: &dyn Fn(&str) -> Option<String>) -> Result<Token, SetupError> {
        if let Some(file) = &self.token_file {
            return TokenFile::open(file).map(Token::File);
        }
        if let Some(token) = self.token.clone().filter(|token| !token.is_empty()) {
            return Ok(Token::Fixed(token));
        }
        if let Some(file) = env("CONSUL_HTTP_TOKEN_FILE").filter(|file| !file.is_empty()) {
            return TokenFile::open(Path::new(&file)).map(Token::File);
        }
        if let Some(token) = env("CONSUL_HTTP_TOKEN") {
            return Ok(Token::Fixed(token));
        }

        // A script that passes `-token=$UNSET` must not get an operator's rights by accident.
        Ok(if self.token.is_some() { Token::Anonymous } else { Token::Saved })
    }
}

/// The value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of a variable such as `CONSUL_HTTP_ADDR`, or else of its twin `RUTTER_HTTP_ADDR`.
///
/// Consul's name comes first, so that a script that sets it is not redirected by its user's profile.
fn connection_variable(name: &str) -> Option<String> {
    variable(name).or_else(|| variable(&name.replacen("CONSUL_", "RUTTER_", 1)))
}

fn cannot_connect(error: impl std::fmt::Display) -> CommandFailure {
    CommandFailure::from(format!("cannot connect to the agent: {error}"))
}

/// Reads a token from a file. An empty file is an error: the request would run as anonymous.
pub fn read_token(file: &Path) -> Result<String, SetupError> {
    let failed = |why| SetupError::TokenFile { file: file.display().to_string(), why };
    let read = std::fs::File::open(file).and_then(algorithms::text::read);

    match read.map_err(|error| failed(output::file_error(&error)))?.trim() {
        "" => Err(failed("it is empty".to_owned())),
        token => Ok(token.to_owned()),
    }
}

/// Parses a boolean environment variable; an invalid value is ignored with a warning.
fn parse_env_bool(name: &str, text: &str) -> Option<bool> {
    let read = go_bool(text);
    if read.is_err() {
        output::eprint(&format!(
            "could not parse {name}: {} is not a boolean",
            gocompat::quote(text)
        ));
    }
    read.ok()
}

/// Parses a boolean as Go does (`1`, `t`, `TRUE` …).
pub fn go_bool(text: &str) -> Result<bool, NumberError> {
    gocompat::number::parse_bool(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::credentials::Credentials;

    fn find(env: &[(&str, &str)], name: &str) -> Option<String> {
        env.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    }

    fn settings(flags: &ClientFlags, env: &[(&str, &str)]) -> Settings {
        flags.settings(&|name| find(env, name)).expect("is taken")
    }

    #[track_caller]
    fn check(flag: Option<&str>, env: &[(&str, &str)], expected: &str) {
        let flags = ClientFlags { http_addr: flag.map(str::to_owned), ..ClientFlags::default() };
        assert_eq!(settings(&flags, env).transport.url("/x"), expected);
    }

    #[test]
    fn a_flag_overrides_the_environment_and_that_the_default() {
        check(None, &[], "http://127.0.0.1:8500/x");
        check(None, &[("CONSUL_HTTP_ADDR", "10.0.0.1:1")], "http://10.0.0.1:1/x");
        check(Some("a:2"), &[("CONSUL_HTTP_ADDR", "10.0.0.1:1")], "http://a:2/x");
        check(None, &[("CONSUL_HTTP_SSL", "1")], "https://127.0.0.1:8500/x");
        check(Some("http://a:2"), &[("CONSUL_HTTP_SSL", "true")], "https://a:2/x");
        check(None, &[("CONSUL_HTTP_SSL", "maybe")], "http://127.0.0.1:8500/x");
    }

    #[test]
    fn token_sources_have_an_order_of_precedence() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("token");
        std::fs::write(&file, " from-file\n").expect("written");
        let path = file.display().to_string();
        let flags = |token: Option<&str>, token_file: Option<PathBuf>| ClientFlags {
            token: token.map(str::to_owned),
            token_file,
            ..ClientFlags::default()
        };
        let env = [("CONSUL_HTTP_TOKEN", "env"), ("CONSUL_HTTP_TOKEN_FILE", path.as_str())];
        let saved = Credentials { token: "saved".to_owned(), ..Credentials::default() };
        let token = |flags: ClientFlags, env| {
            flags.token(&|name| find(env, name)).expect("is readable").secret(Some(&saved))
        };

        assert_eq!(token(flags(None, None), &env[..0]).as_deref(), Some("saved"));
        assert_eq!(token(flags(Some(""), None), &env[..0]), None);
        assert_eq!(token(flags(None, None), &env[..1]).as_deref(), Some("env"));
        assert_eq!(token(flags(None, None), &env).as_deref(), Some("from-file"));
        assert_eq!(token(flags(Some("flag"), None), &env).as_deref(), Some("flag"));
        assert_eq!(token(flags(Some("flag"), Some(file)), &[]).as_deref(), Some("from-file"));
        let missing = flags(None, Some("missing".into())).token(&|_| None);
        let error = missing.map(|_| ()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "cannot load token file missing: open: no such file or directory"
        );
        let named = |name: &str| (name == "CONSUL_HTTP_TOKEN_FILE").then(|| "missing".to_owned());
        let missing = flags(None, None).token(&named);
        assert_eq!(missing.map(|_| ()).unwrap_err(), error);
    }
}
