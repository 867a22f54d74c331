//! The values of flags that several of the commands have.

use super::Retries;
use clap::Args;
use mesos::MarathonClient;
use net::secret::UrlText;
use sources::Account;
use std::path::{Path, PathBuf};
use std::time::Duration;
use url::Url;

/// The flags that the replaced programs do not have.
#[derive(Args)]
#[command(next_help_heading = "Only in rutter")]
pub struct OwnFlags {
    /// How long the command that reloads HAProxy may run
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    timeout: u64,
    /// Directory that stands for / in the paths of the system, for trials
    #[arg(long, value_name = "DIR")]
    pub root: Option<PathBuf>,
}

impl OwnFlags {
    /// An absolute path of the system, below `--root`.
    pub fn path(&self, path: &str) -> PathBuf {
        let root = self.root.as_deref().unwrap_or(Path::new("/"));
        let path = root.join(path.trim_start_matches('/'));
        std::path::absolute(&path).unwrap_or(path)
    }

    /// The limits of a reload command that is run once.
    pub fn once(&self) -> Retries {
        Retries {
            timeout: Duration::from_secs(self.timeout),
            attempts: 0,
            interval: Duration::ZERO,
        }
    }
}

/// Parses the address of a Marathon. As for `curl`, the scheme may be missing.
pub fn server(text: &str) -> Result<Url, String> {
    let whole = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = Url::parse(&whole).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.filter(|url| url.query().is_none() && url.fragment().is_none()).ok_or_else(|| {
        let shown = UrlText(text);
        format!("{shown:?} is no address of Marathon; write it like http://HOST:8080")
    })
}

/// The client for these servers. Without an account, it uses the first user and password in a URL.
pub fn client(
    servers: &[String],
    mut account: Account,
    ca_file: Option<PathBuf>,
) -> Result<MarathonClient, String> {
    let mut urls: Vec<Url> = servers.iter().map(|text| server(text)).collect::<Result<_, _>>()?;
    for url in urls.iter_mut().filter(|url| !url.username().is_empty() || url.password().is_some())
    {
        if matches!(account, Account::None) {
            let both = format!("{}:{}", url.username(), url.password().unwrap_or_default());
            account = Account::Basic(gocompat::url::path_unescape(&both));
        }
        // Only a URL without a host refuses it.
        let _ = url.set_username("").and(url.set_password(None));
    }
    Ok(MarathonClient::new(urls, account, ca_file))
}

/// Splits a command into words as Python's `shlex.split` does: by the quotes of a shell, and nothing else of it.
pub fn words(command: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = command.chars().peekable();
    while let Some(char) = chars.next() {
        let next = match (quote, char) {
            (None, _) if char.is_ascii_whitespace() => {
                words.extend(word.take());
                continue;
            }
            (None, '"' | '\'') => {
                quote = Some(char);
                None
            }
            (Some(open), _) if open == char => {
                quote = None;
                None
            }
            (None, '\\') => Some(chars.next().ok_or("--command ends with a backslash")?),
            (Some('"'), '\\') => chars.next_if(|next| matches!(next, '"' | '\\')).or(Some(char)),
            _ => Some(char),
        };
        word.get_or_insert_default().extend(next);
    }
    words.extend(word);
    match quote {
        Some(_) => Err("--command has a quote that is not closed".to_owned()),
        None => Ok(words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_by_the_quotes_of_a_shell() {
        #[track_caller]
        fn check(command: &str, expected: &[&str]) {
            assert_eq!(words(command).unwrap(), expected);
        }
        check("  sv reload  /a ", &["sv", "reload", "/a"]);
        check("sh -c 'kill $(cat a) \\' \"\"", &["sh", "-c", "kill $(cat a) \\", ""]);
        check(r#"a\ b "c \" \$d"e # f"#, &["a b", "c \" \\$de", "#", "f"]);
        check("", &[]);
        assert!(words("a 'b").is_err() && words("a \\").is_err());
    }

    #[test]
    fn the_address_of_a_marathon_needs_no_scheme() {
        let parsed = |text| server(text).map(String::from);
        assert_eq!(parsed("localhost:8080").unwrap(), "http://localhost:8080/");
        assert_eq!(parsed("https://m/service/marathon").unwrap(), "https://m/service/marathon");
        for wrong in ["", "zk://m:2181", "m:port", "http://m/?a", "http://me:secret@m:port"] {
            assert!(parsed(wrong).is_err_and(|why| !why.contains("secret")), "{wrong}");
        }
    }
}
