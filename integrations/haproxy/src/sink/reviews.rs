//! Tries refused apps again in the background, so that no verdict outlives its cause.

use super::build::Built;
use crate::process::Process;
use crate::process::culprits::Apps;
use crate::refusals::review;
use std::time::Instant;
use tokio::task::JoinHandle;

/// The reviews since the last deploy. The first is due at once.
#[derive(Default)]
pub struct Reviews {
    due: Option<Instant>,
    running: Option<JoinHandle<(Apps, Instant)>>,
}

impl Reviews {
    /// Resolves with the apps whose refusals no longer hold. Can be dropped at any time.
    pub async fn cleared(&mut self, built: Option<&Built>, process: &Process) -> Apps {
        while let Some(built) = built.filter(|it| !it.inputs.memory.refused_apps().is_empty()) {
            tokio::time::sleep_until((*self.due.get_or_insert_with(Instant::now)).into()).await;
            let built = built.clone();
            let process = process.clone();
            let start = || {
                tokio::task::spawn_blocking(move || review(&built, &mut |it| process.accepts(it)))
            };
            let ended = self.running.get_or_insert_with(start).await;
            self.running = None;
            let Ok((apps, due)) = ended else { break };
            self.due = Some(due);
            if !apps.is_empty() {
                return apps;
            }
        }
        std::future::pending().await
    }
}
