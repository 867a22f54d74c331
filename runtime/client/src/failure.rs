//! Failed commands: their error message and exit code.
//!
//! A command returns its error. `cli` prints it after `Error: `, so that all errors begin alike.

/// The result of a command.
pub type Outcome = Result<(), CommandFailure>;

/// Why a command failed.
#[derive(Debug)]
pub struct CommandFailure {
    /// The message for stderr, without a prefix; nothing is printed if it is empty.
    pub text: String,
    /// The exit code.
    pub code: u8,
}

impl CommandFailure {
    /// A failure that only sets the exit code.
    pub fn silent(code: u8) -> CommandFailure {
        CommandFailure { text: String::new(), code }
    }
}

impl From<String> for CommandFailure {
    fn from(text: String) -> CommandFailure {
        CommandFailure { text, code: 1 }
    }
}

impl From<&str> for CommandFailure {
    fn from(text: &str) -> CommandFailure {
        text.to_owned().into()
    }
}

impl From<anyhow::Error> for CommandFailure {
    fn from(error: anyhow::Error) -> CommandFailure {
        format!("{error:#}").into()
    }
}

impl From<clap::Error> for CommandFailure {
    fn from(error: clap::Error) -> CommandFailure {
        // Clap has no setting for its own prefix.
        let text = error.to_string();
        text.strip_prefix("error: ").unwrap_or(&text).trim_end().into()
    }
}
