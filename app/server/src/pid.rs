//! The file with this process's id, for scripts that send it signals.

use anyhow::Context;
use std::path::{Path, PathBuf};
use tracing::warn;

/// The file, which is removed when this value is dropped.
pub struct File(Option<PathBuf>);

impl File {
    /// Writes the file, if one is configured.
    pub fn write(path: Option<&Path>) -> anyhow::Result<File> {
        let Some(path) = path else { return Ok(File(None)) };

        match std::fs::write(path, std::process::id().to_string()) {
            // The sites of a load balancer matter more than a script that sends a signal.
            Err(error) if os::files::is_unwritable(&error) => {
                warn!(%error, file = %path.display(), "the agent runs without its pid_file");
            }
            result => {
                result.with_context(|| format!("cannot write pid_file {}", path.display()))?
            }
        }
        Ok(File(Some(path.to_owned())))
    }

    /// Leaves the file in place, for a restart that keeps the id.
    pub fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for File {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            // The file may have been removed already; any other error cannot be handled.
            let _ = std::fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_there_as_long_as_the_process() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("pid");
        let file = File::write(Some(&path)).expect("it can be written");
        let number = std::fs::read_to_string(&path).expect("it is there");
        assert_eq!(number, std::process::id().to_string());
        drop(file);
        assert!(!path.exists());
        assert!(File::write(Some(directory.path())).is_err());
    }
}
