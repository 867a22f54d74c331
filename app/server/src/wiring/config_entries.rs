//! Creates the entries of `config_entries.bootstrap` that do not exist: when this server becomes the leader, as in Consul,
//! and after a restore.

use catalog::{Command, Outcome};
use config::Config;
use model::{Author, ConfigEntry, Index, Origin, Owner};
use rutter_core::{CatalogAccess, FindingKind, Proposal, Reporter};
use std::time::Duration;
use supervisor::Task;
use tracing::{debug, warn};

/// How often the server checks whether it has become the leader.
const PERIOD: Duration = Duration::from_millis(100);

const REMEDY: &str = "correct that part of the configuration, and restart that node";

/// Reports the settings of the mesh that could not be read, and in whose place this node denies everything.
fn report_unreadable(config: &Config) {
    static UNREADABLE: Reporter = Reporter::immediate();

    let mut details = Vec::new();
    if config.connect.guards.lacks_intentions {
        details.push(
            "intentions in config_entries.bootstrap cannot be read, so all connections are denied",
        );
    }
    if config.connect.guards.lacks_authority {
        details.push("the CA in the block connect cannot be used, so services get no certificates");
    }

    UNREADABLE.set(
        details.into_iter().map(|it| FindingKind::ConfigNotApplied.finding(it).with_remedy(REMEDY)),
    );
}

/// Follows the leadership from now on. A server that already leads has written the entries when this returns.
pub(super) async fn start(config: &Config, access: &CatalogAccess) {
    report_unreadable(config);
    if !config.server || config.connect.entries.is_empty() {
        return;
    }
    let mut bootstrap = Bootstrap {
        entries: config.connect.entries.clone(),
        access: access.clone(),
        done: None,
        rejections: Reporter::immediate(),
    };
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
    rejections: Reporter,
}

impl Bootstrap {
    async fn create_if_due(&mut self) {
        let reader = &self.access.reader;
        let now = Some((reader.log_position().term, reader.view().tables().restored));
        if !reader.leadership().is_leader {
            // The next leader tries its own entries.
            return self.rejections.clear();
        }
        if self.done == now {
            return;
        }

        let mut findings = Vec::new();
        for entry in &self.entries {
            let author =
                Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
            let create = Command::PutConfigEntry(Box::new(entry.clone()), Some(Index(0)));
            let proposal = Proposal::reconcile(author, Owner::leader(), vec![create]);
            match self.access.writer.propose(proposal).await.map(|it| it.outcome) {
                Ok(Outcome::Done(_)) => {}
                Ok(Outcome::Refused(refusal)) => {
                    warn!(%refusal, "entry of config_entries.bootstrap rejected");

                    let detail =
                        format!("an entry of config_entries.bootstrap was rejected: {refusal}");
                    findings
                        .push(FindingKind::ConfigNotApplied.finding(detail).with_remedy(REMEDY));
                }
                Err(error) => return debug!(%error, "config_entries.bootstrap is tried again"),
            }
        }

        self.rejections.set(findings);
        self.done = now;
    }
}
