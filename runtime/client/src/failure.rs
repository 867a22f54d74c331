//! Failed commands: their error message and exit code.

/// The result of a command.
pub type Outcome = Result<(), Failure>;

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// The message for stderr; nothing is printed if it is empty.
    pub text: String,
    /// The exit code.
    pub code: u8,
}

impl Failure {
    /// A failure that only sets the exit code.
    pub fn silent(code: u8) -> Failure {
        Failure { text: String::new(), code }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Failure {
        Failure { text, code: 1 }
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Failure {
        text.to_owned().into()
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        format!("==> {error:#}").into()
    }
}
