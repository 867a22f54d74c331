//! Reports an agent that is open to its network although nobody has chosen that, which only an upgraded agent can be.

use algorithms::sync::lock;
use config::exposure::Exposure;
use config::steps::Steps;
use config::upgrade::Record;
use config::{Config, Loaded};
use rutter_core::{FindingKind, Reporter};
use std::path::PathBuf;
use std::sync::Mutex;
use tracing::{debug, warn};

/// The exposure of the running agent.
pub struct ExposureWatch {
    exposure: Mutex<Exposure>,
    data: Option<PathBuf>,
    /// Whether the agent was open at its start. Otherwise it stays closed, or becomes open by choice.
    was_open: bool,
    reporter: Reporter,
}

impl ExposureWatch {
    /// For the agent that starts with this configuration.
    pub fn new(loaded: &Loaded) -> ExposureWatch {
        ExposureWatch {
            exposure: Mutex::new(loaded.exposure.clone()),
            data: loaded.config.data.clone(),
            was_open: !loaded.exposure.openings(&loaded.config.secured).is_empty(),
            reporter: Reporter::immediate(),
        }
    }

    /// Logs what is open, and notes the start in the data directory.
    ///
    /// This must come before the agent locks that directory, or the next start would take it for one of 0.3.
    pub fn note_start(&self, config: &Config) {
        let exposure = lock(&self.exposure);
        let openings = exposure.openings(&config.secured);
        if !openings.is_empty() {
            let detail = exposure.describe(&openings);
            warn!(
                detail,
                hint = "run `rutter operator secure`",
                "the agent is open to its network"
            );
        }

        // A client agent also starts on a full or read-only disk. It then tries again at its next start.
        if let Some(data) = &self.data
            && let Err(error) = Record::note_start(data, &openings)
        {
            debug!(%error, "the start is not noted in the data directory");
        }
    }

    /// Applies a reload that has succeeded.
    pub fn reload(&self, loaded: &Loaded) {
        lock(&self.exposure).reload(&loaded.exposure);
    }

    /// Sets or ends the finding. It may read a file, because `operator secure` closes an agent while it runs.
    pub fn report(&self) {
        let exposure = lock(&self.exposure).clone();
        if !self.was_open || exposure.is_chosen {
            return self.reporter.clear();
        }

        let steps = self.data.as_deref().and_then(|data| Steps::load(data).ok());
        let openings = exposure.openings(&steps.unwrap_or_default());
        if openings.is_empty() {
            return self.reporter.clear();
        }

        let detail = format!("this agent is open to its network: {}", exposure.describe(&openings));
        self.reporter.set([FindingKind::Insecure.finding(detail)]);
    }
}
