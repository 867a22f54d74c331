//! A command line that prints without its arguments, which often include a password.
//!
//! Decision 0062.

use std::fmt;

/// A command line from a user. `Display` and `Debug` show only its program, as in `curl ***`.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretCommand(String);

impl SecretCommand {
    /// Wraps a line for a shell. The name of a program needs it too, because users mistake that for a whole line.
    pub fn new(line: impl Into<String>) -> SecretCommand {
        SecretCommand(line.into())
    }

    /// The whole line, for running it. It must not become part of a message.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether no command was given.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for SecretCommand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = self.0.split_whitespace();
        let program = words.next().unwrap_or_default();

        // A line may also begin with `PASSWORD=…` or other syntax of the shell.
        if !program.chars().all(|sign| sign.is_alphanumeric() || "/._-+~".contains(sign)) {
            return out.write_str("***");
        }

        match words.next() {
            Some(_) => write!(out, "{program} ***"),
            None => out.write_str(program),
        }
    }
}

impl fmt::Debug for SecretCommand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_program_is_shown() {
        for (line, shown) in [
            ("/usr/bin/reload.sh", "/usr/bin/reload.sh"),
            (" curl\t-u admin:word host", "curl ***"),
            ("PGPASSWORD=word psql", "***"),
            ("login<<<word", "***"),
        ] {
            let command = SecretCommand::new(line);
            assert_eq!(format!("{command} {command:?}"), format!("{shown} {shown:?}"));
        }
    }
}
