//! URLs that print without their credentials.
//!
//! The user is hidden with the password, because many APIs take a token as the user. The query is hidden as a whole,
//! because no list of parameter names is complete.

use super::HIDDEN;
use std::fmt;
use std::sync::Arc;
use url::{Position, Url};

/// The characters that begin a query, a fragment, or parameters of the path such as `;jsessionid=`.
const PARAMETER_MARKS: [char; 3] = ['?', '#', ';'];

/// A URL whose `Display` and `Debug` hide the user, the password and the query, and on request the path.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretUrl {
    /// Shared, so that the errors that carry it stay small.
    url: Arc<Url>,
    is_path_secret: bool,
}

impl SecretUrl {
    /// Wraps the URL of a webhook, whose path is its password.
    pub fn with_secret_path(url: Url) -> SecretUrl {
        SecretUrl { url: Arc::new(url), is_path_secret: true }
    }

    /// The whole URL, for sending a request. It must not become part of a message.
    pub fn expose(&self) -> &Url {
        &self.url
    }

    /// The host, with the port unless that is the scheme's default. Unlike `Url::authority`, it has no credentials.
    pub fn host_and_port(&self) -> &str {
        &self.url[Position::BeforeHost..Position::AfterPort]
    }

    /// Wraps the target of a redirect. It is as secret as this URL, because servers tend to keep the path.
    pub fn redirected_to(&self, url: Url) -> SecretUrl {
        SecretUrl { url: Arc::new(url), is_path_secret: self.is_path_secret }
    }

    /// The path, if it is a secret.
    pub(super) fn secret_path(&self) -> Option<&str> {
        self.is_path_secret.then(|| self.url.path())
    }
}

impl From<Url> for SecretUrl {
    fn from(url: Url) -> SecretUrl {
        SecretUrl { url: Arc::new(url), is_path_secret: false }
    }
}

impl fmt::Display for SecretUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.secret_path() {
            None | Some("/") => write!(out, "{}", UrlText(self.url.as_str())),
            Some(_) => write!(out, "{}/{HIDDEN}", UrlText(&self.url[..Position::BeforePath])),
        }
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}", self.to_string())
    }
}

/// A URL or an address as a user wrote it, which may be malformed. It prints like a [`SecretUrl`], but keeps its
/// spelling.
#[derive(Clone, Copy)]
pub struct UrlText<'t>(pub &'t str);

impl UrlText<'_> {
    /// The length of `SCHEME://`, or 0 if the text does not begin with that.
    fn scheme_length(self) -> usize {
        let is_of_scheme = |sign: char| sign.is_ascii_alphanumeric() || "+-.".contains(sign);

        match self.0.split_once("://") {
            Some((scheme, _)) if scheme.chars().all(is_of_scheme) => scheme.len() + "://".len(),
            _ => 0,
        }
    }

    /// The position of the `@` that ends the credentials.
    fn end_of_credentials(self) -> Option<usize> {
        let last = self.0.rfind('@')?;

        match Url::parse(self.0).ok().filter(Url::has_host) {
            Some(url) if url.username().is_empty() && url.password().is_none() => None,
            Some(_) => self.0.split(['?', '#']).next()?.rfind('@'),
            // A URL is often malformed because its password has a `/` or a `#`, so these do not end the credentials.
            None => Some(last),
        }
    }
}

impl fmt::Display for UrlText<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, mut rest) = self.0.split_at(self.scheme_length());
        out.write_str(scheme)?;

        if let Some(end) = self.end_of_credentials() {
            out.write_str(HIDDEN)?;
            if self.0[..end].contains(PARAMETER_MARKS) {
                // The `@` may be part of a query, and then what follows it is no host.
                return Ok(());
            }
            rest = &self.0[end..];
        }

        match rest.find(PARAMETER_MARKS) {
            Some(mark) => write!(out, "{}{HIDDEN}", &rest[..=mark]),
            None => out.write_str(rest),
        }
    }
}

impl fmt::Debug for UrlText<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_and_the_rest_keeps_its_spelling() {
        for (text, shown) in [
            ("HTTP://Host:80", "HTTP://Host:80"),
            ("http://h/users/@me", "http://h/users/@me"),
            ("http://u:p@[::1]:8/a?k=v#f", "http://***@[::1]:8/a?***"),
            ("http://token@h/#f", "http://***@h/#***"),
            ("http://:p@h/a;session=1", "http://***@h/a;***"),
            ("http://u:p@h/?mail=a@b", "http://***@h/?***"),
            ("http://u:p@q/r@h", "http://***@h"),
            ("http://u:p/q@h", "http://***@h"),
            ("http://u:p#q@h", "http://***"),
            ("http:/u:p@h", "***@h"),
            ("u:p@h:80/a", "***@h:80/a"),
            ("/a?k=v&next=http://h", "/a?***"),
            ("/a?mail=a@b&k=v", "***"),
            ("zk://u:p@a:1,b:2/mesos", "zk://***@a:1,b:2/mesos"),
        ] {
            assert_eq!(UrlText(text).to_string(), shown);
            assert_eq!(format!("{:?}", UrlText(text)), format!("{shown:?}"));
        }
    }

    #[test]
    fn a_secret_path_stays_hidden_after_a_redirect() {
        let hook = SecretUrl::with_secret_path("http://u:p@h:8/T0/x?k=v".parse().unwrap());
        let moved = hook.redirected_to("https://other/T0/x".parse().unwrap());

        assert_eq!(format!("{hook} {moved:?}"), r#"http://***@h:8/*** "https://other/***""#);
    }
}
