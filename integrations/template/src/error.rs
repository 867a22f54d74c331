//! Why a file is not up to date. The cause decides whether the sink retries, and what it counts.

use rutter_core::Finding;

/// A failure to load or render a template, or to install its text. Operators see it as a [`Finding`].
#[derive(Debug, Clone)]
pub struct UpdateError {
    pub cause: Cause,
    pub detail: String,
}

/// Why a template has failed while it ran. It has no `Display`, so that the caller must choose one of the texts.
pub struct RenderError {
    /// The line and the function or kind of error, without any data.
    pub summary: String,
    /// The whole message, which may quote the data that a function has rejected.
    pub with_data: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    NotLoaded,
    NotRendered,
    WaitsForKey,
    NotWritten,
    Rejected,
    NotReloaded,
    /// Any other cause, such as a missing permission. Its text is only shown.
    Other(&'static str),
}

impl From<Finding> for UpdateError {
    fn from(Finding { cause, detail, .. }: Finding) -> UpdateError {
        UpdateError { cause: Cause::Other(cause), detail }
    }
}

impl From<UpdateError> for Finding {
    fn from(UpdateError { cause, detail }: UpdateError) -> Finding {
        let text = match cause {
            Cause::NotLoaded => "template cannot be loaded",
            Cause::NotRendered => "template failed",
            Cause::WaitsForKey => "template waits for a key",
            Cause::NotWritten => "file cannot be written",
            Cause::Rejected => "check rejected the new file",
            Cause::NotReloaded => "reload failed",
            Cause::Other(text) => text,
        };
        let finding = Finding::failure(text, detail);

        match cause {
            Cause::NotRendered | Cause::Rejected | Cause::NotReloaded => finding.quoting_output(),
            Cause::NotLoaded | Cause::WaitsForKey | Cause::NotWritten | Cause::Other(_) => finding,
        }
    }
}
