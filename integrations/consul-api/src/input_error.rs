//! The error of the parsers that other crates use for files, which do not come from a request.

use rutter_http::problem::Problem;
use std::fmt;

/// Why a definition, a config entry or a stored file is rejected. It is shown with the text that a request would get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputError {
    problem: Problem,
    key: Option<&'static str>,
}

impl InputError {
    /// An error about the input as a whole.
    pub(crate) fn new(text: impl Into<String>) -> InputError {
        Problem::Bad(text.into()).into()
    }

    /// An error about one key of a service definition.
    pub(crate) fn about(key: &'static str, problem: Problem) -> InputError {
        InputError { problem, key: Some(key) }
    }

    /// The key of a service definition that is wrong, such as `weights`, if it is known.
    pub fn key(&self) -> Option<&'static str> {
        self.key
    }

    /// Removes the line breaks with which Consul ends a list of errors.
    pub(crate) fn trimmed(mut self) -> InputError {
        if let Problem::Bad(text) | Problem::Decode(text) | Problem::Invalid(text) =
            &mut self.problem
        {
            text.truncate(text.trim_end().len());
        }
        self
    }
}

impl From<Problem> for InputError {
    fn from(problem: Problem) -> InputError {
        InputError { problem, key: None }
    }
}

impl From<InputError> for Problem {
    fn from(error: InputError) -> Problem {
        error.problem
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.problem {
            Problem::Bad(text)
            | Problem::Decode(text)
            | Problem::Invalid(text)
            | Problem::TooLarge(text) => out.write_str(text),
            other => write!(out, "{other:?}"),
        }
    }
}

impl std::error::Error for InputError {}
