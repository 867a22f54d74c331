//! Creates the entries of `config_entries.bootstrap` that do not exist: when this server becomes the leader, as in Consul,
//! and after a restore.

use catalog::{Command, Outcome};
use config::Config;
use model::{Author, ConfigEntry, Index, Origin, Owner};
use rutter_core::{CatalogAccess, Proposal};
use std::time::Duration;
use supervisor::Task;
use tracing::{debug, warn};

/// How often the server checks whether it has become the leader.
const PERIOD: Duration = Duration::from_millis(100);

/// Follows the leadership from now on. A server that already leads has written the entries when this returns.
pub(super) async fn start(config: &Config, access: &CatalogAccess) {
    if !config.server || config.connect.entries.is_empty() {
        return;
    }
    let mut bootstrap =
        Bootstrap { entries: config.connect.entries.clone(), access: access.clone(), done: None };
    bootstrap.create_if_due().await;
    Task::reported("initial-config-entries").spawn(async move {
        loop {
            tokio::time::sleep(PERIOD).await;
            bootstrap.create_if_due().await;
        }
    });
}

struct Bootstrap {
    entries: Vec<ConfigEntry>,
    access: CatalogAccess,
    /// The term in which all were written, and the last restore before that.
    done: Option<(u64, Index)>,
}

impl Bootstrap {
    async fn create_if_due(&mut self) {
        let reader = &self.access.reader;
        let now = Some((reader.log_position().term, reader.view().tables().restored));
        if self.done == now || !reader.leadership().is_leader {
            return;
        }
        for entry in &self.entries {
            let author =
                Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
            let create = Command::PutConfigEntry(Box::new(entry.clone()), Some(Index(0)));
            let proposal = Proposal::reconcile(author, Owner::leader(), vec![create]);
            match self.access.writer.propose(proposal).await.map(|it| it.outcome) {
                Ok(Outcome::Done(_)) => {}
                Ok(Outcome::Refused(refusal)) => {
                    warn!(%refusal, "entry of config_entries.bootstrap rejected")
                }
                Err(error) => return debug!(%error, "config_entries.bootstrap is tried again"),
            }
        }
        self.done = now;
    }
}
