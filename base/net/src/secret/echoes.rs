//! Hides the credentials of a request where a response repeats them, as in `Cannot POST /hooks/T0/x`.
//!
//! No type can protect text that another program wrote. So this looks for the exact values that were sent, and misses
//! a value that the server has encoded in another way.

use super::{HIDDEN, SecretUrl};
use http::HeaderMap;
use std::cmp::Reverse;

/// A shorter credential stays, because it would also match unrelated text.
const MIN_CREDENTIAL_BYTES: usize = 6;

/// A shorter parameter value, path segment or header value stays: it is more likely a word such as `readiness`.
const MIN_PART_BYTES: usize = 12;

/// The most values that are searched for. The longest are kept.
const MAX_VALUES: usize = 64;

/// The secrets that a request carries.
pub struct Echoes(Vec<String>);

impl Echoes {
    /// Collects the hidden parts of the URL, and the headers that were made by [`super::header_value`].
    pub fn of(secret_url: &SecretUrl, headers: &HeaderMap) -> Echoes {
        let url = secret_url.expose();
        let path = secret_url.secret_path().unwrap_or_default();
        let mut echoes = Echoes(Vec::new());

        echoes.add(url.username(), MIN_PART_BYTES);
        echoes.add(url.password().unwrap_or_default(), MIN_CREDENTIAL_BYTES);

        echoes.add(path, MIN_CREDENTIAL_BYTES);
        for segment in path.split('/') {
            echoes.add(segment, MIN_PART_BYTES);
        }

        for parameter in url.query().unwrap_or_default().split('&') {
            let is_pair = parameter.contains('=');
            echoes.add(parameter, if is_pair { MIN_CREDENTIAL_BYTES } else { MIN_PART_BYTES });
        }
        for (_, value) in url.query_pairs() {
            echoes.add(&value, MIN_PART_BYTES);
        }

        let sensitive = headers.values().filter(|value| value.is_sensitive());
        for value in sensitive.filter_map(|value| value.to_str().ok()) {
            echoes.add(value, MIN_PART_BYTES);
            if let Some((_scheme, token)) = value.split_once([' ', '=']) {
                echoes.add(token, MIN_CREDENTIAL_BYTES);
            }
        }

        // A value must be replaced before any of its parts.
        echoes.0.sort_by_key(|value| Reverse(value.len()));
        echoes.0.truncate(MAX_VALUES);
        echoes
    }

    /// For a request whose only secret is this token, which may be empty.
    pub fn of_token(token: &str) -> Echoes {
        let mut echoes = Echoes(Vec::new());
        echoes.add(token, MIN_CREDENTIAL_BYTES);
        echoes
    }

    /// Returns the text of a response without the request's secrets. It never grows.
    pub fn hide_in(&self, mut text: String) -> String {
        for value in &self.0 {
            text = text.replace(value, HIDDEN);
        }
        text
    }

    fn add(&mut self, value: &str, min_bytes: usize) {
        if value.len() >= min_bytes {
            self.0.push(value.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::header_value;

    #[test]
    fn what_was_sent_is_hidden_and_ordinary_words_stay() {
        let url = "http://u:hunter2@h/hooks/x?probe=readiness&key=0123456789%2Bab";
        let mut headers = HeaderMap::new();
        headers.insert("authorization", header_value("Bearer abcdef").unwrap());
        headers.insert("accept", "application/json".parse().unwrap());
        let echoes = Echoes::of(&SecretUrl::with_secret_path(url.parse().unwrap()), &headers);

        for (response, shown) in [
            ("Cannot POST /hooks/x?key=0123456789%2Bab", "Cannot POST ***?***"),
            ("0123456789+ab, hunter2 and abcdef are wrong", "***, *** and *** are wrong"),
            ("readiness of hooks as application/json", "readiness of hooks as application/json"),
        ] {
            assert_eq!(echoes.hide_in(response.to_owned()), shown);
        }
    }
}
