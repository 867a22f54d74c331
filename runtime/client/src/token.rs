//! Where the token of a request comes from. It is decided for each request, so long-running commands follow a rotation.

use crate::SetupError;
use crate::credentials::Credentials;
use crate::flags::read_token;
use algorithms::sync::lock;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The source of a token.
pub enum Token {
    /// Requests carry no token.
    Anonymous,
    /// A flag or a variable has the secret.
    Fixed(String),
    /// A file has the secret.
    File(TokenFile),
    /// The user has named no token, so requests to a known cluster carry the saved token.
    Saved,
}

impl Token {
    /// The secret for a request. `saved` belongs to the cluster at the other end of its connection.
    pub fn secret(&self, saved: Option<&Credentials>) -> Option<String> {
        match self {
            Token::Anonymous => None,
            Token::Fixed(secret) => Some(secret.clone()),
            Token::File(file) => Some(file.current()),
            Token::Saved => {
                saved.map(|saved| saved.token.clone()).filter(|secret| !secret.is_empty())
            }
        }
    }
}

/// A file with a token, which another program may replace at any time.
pub struct TokenFile {
    path: PathBuf,
    last_good: Mutex<String>,
}

impl TokenFile {
    /// Reads the file for the first time, when a missing or empty file is still an error.
    pub fn open(path: &Path) -> Result<TokenFile, SetupError> {
        let secret = read_token(path)?;

        Ok(TokenFile { path: path.to_owned(), last_good: Mutex::new(secret) })
    }

    /// The file's content. While it is rewritten it may be missing or empty, and the previous token stays in use.
    fn current(&self) -> String {
        let mut last_good = lock(&self.last_good);

        // A second read of a pipe, as in `-token-file=/dev/stdin`, would block or take another reader's input.
        if self.path.is_file()
            && let Ok(secret) = read_token(&self.path)
        {
            *last_good = secret;
        }

        last_good.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_token_file_is_followed_and_its_last_token_outlives_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        fs::write(&path, "first").unwrap();
        let file = TokenFile::open(&path).unwrap();

        for (content, expected) in
            [("", "first"), ("second\n", "second"), ("\u{feff}third\r\n", "third")]
        {
            fs::write(&path, content).unwrap();
            assert_eq!(file.current(), expected);
        }

        fs::remove_file(&path).unwrap();
        assert_eq!(file.current(), "third");
    }
}
