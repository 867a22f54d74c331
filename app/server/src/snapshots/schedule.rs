//! Scheduled backups, as files named `NODE-TIME-CLUSTER.snap`.
//!
//! The directory is the only memory: the next one is due an interval after the newest file of this node, so restarts
//! neither skip nor repeat one. Only files of this node and this cluster are removed. So a new, empty cluster on the same
//! machines never removes the backups that it is to be restored from.
//!
//! A backup is due at once when the recovery secret changes, so that the new secret has something to rebuild from.

use super::{BackupDirectory, LastBackup, Unverified};
use algorithms::Backoff;
use anyhow::Context;
use cluster::Archive;
use config::Schedule;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rutter_core::{
    Backup, Backups, CompletedBackup, Credential, Finding, FindingKind, Reporter, SaveRequest,
};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};

/// The longest time until a failed backup is repeated.
const RETRY: Duration = Duration::from_secs(60);

/// The first retries come soon, so that a backup which meets an election never becomes a finding.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), RETRY);

/// A backup that runs for this long is reported, as on a network file system that hangs.
const STUCK_AFTER: Duration = Duration::from_secs(600);

/// How often the node checks whether the recovery secret has changed.
const SECRET_POLL: Duration = Duration::from_secs(5);

/// The time in the name of a file, in UTC.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// The number of digits of the cluster's ID in the name of a file.
const CLUSTER_DIGITS: usize = 8;

const NO_ROOT_KEY: &str = "lacks the key of the CA: no server has it";

const NO_ROOM: &str = "the disk is nearly full, and the log needs the rest of it";

const CHECK_SECRET_FILE: &str = "check snapshot.secret_file, and save a complete backup with `rutter snapshot save -secret-file`";

const RESTORE_ROOT_KEY: &str = "start the server that has the key or make a new root, and save a backup with `rutter snapshot save`";

const REPLACE_SECRET: &str = "run `rutter operator recovery-secret -replace` on a server, and keep the secret that it \
                              prints; or start a server that has the secret";

/// The backups of this node. Cloning shares the metrics.
#[derive(Clone)]
pub struct Scheduled {
    schedule: Schedule,
    directory: BackupDirectory,
    node: String,
    last: LastBackup,
    last_success: Gauge,
    failures: Counter,
}

/// A file of this node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Saved {
    time: Timestamp,
    cluster: String,
    path: PathBuf,
}

/// What a node knows about the recovery secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecoverySecret {
    /// The schedule has its own secret, or no server has responded.
    Unknown,
    Missing,
    ReplacedAt(model::Timestamp),
}

impl Scheduled {
    /// The backups of a node, with their metrics in a registry.
    pub fn new(
        schedule: Schedule,
        directory: BackupDirectory,
        node: &str,
        last: LastBackup,
        registry: &mut Registry,
    ) -> Scheduled {
        let last_success = Gauge::default();
        let failures = Counter::default();
        registry.register(
            "snapshot_scheduled_last_success_timestamp_seconds",
            "When the last scheduled snapshot was saved and verified; 0 before the first",
            last_success.clone(),
        );
        registry.register(
            "snapshot_scheduled_failures",
            "Scheduled snapshots that were not saved or not verified",
            failures.clone(),
        );
        Scheduled {
            schedule,
            directory,
            node: node.replace('/', "_"),
            last,
            last_success,
            failures,
        }
    }

    /// Saves backups for ever. The first waits for `ready`, but not longer than a retry would.
    pub async fn run(self, backups: Arc<dyn Backups>, ready: impl Future<Output = ()>) {
        let interval = self.schedule.interval;
        let this = self.clone();
        let newest = spawn_blocking(move || this.saved().ok()?.pop()).await.ok().flatten();
        if let Some(newest) = &newest {
            self.record_success(newest.time);
        }

        // Without a cluster, the attempt fails and is counted.
        let _ = tokio::time::timeout(RETRY, ready).await;
        if let Some(newest) = newest {
            self.wait_after_start(&*backups, newest).await;
        }

        let failure = Reporter::new();
        let stuck = Reporter::after(STUCK_AFTER);
        let mut backoff = BACKOFF;

        loop {
            let began = Instant::now();
            stuck.set([failing("it does not finish")]);
            let secret = self.recovery_secret(&*backups).await;
            let saved = self.save(&*backups).await;
            stuck.clear();

            match saved {
                Ok(flaw) => {
                    failure.set(flaw);
                    backoff.reset();
                    self.wait(&*backups, began + interval, secret).await;
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    self.failures.inc();
                    warn!(error, "scheduled snapshot failed");
                    failure.set([failing(&error)]);
                    sleep(interval.min(backoff.next_wait())).await;
                }
            }
        }
    }

    /// Waits until the backup after the newest file is due. Returns at once if that file could not rebuild the cluster
    /// with the present secret.
    async fn wait_after_start(&self, backups: &dyn Backups, Saved { time, path, .. }: Saved) {
        let secret = self.recovery_secret(backups).await;
        if let RecoverySecret::ReplacedAt(replaced) = secret
            && (replaced.0 / 1000).cast_signed() >= time.as_second()
        {
            debug!(file = %path.display(), "the newest snapshot is older than the recovery secret");
            return;
        }

        let file = path.clone();
        let archive = spawn_blocking(move || super::inspect(fs::File::open(file).ok()?).ok()).await;
        let has_secret =
            self.schedule.secret_file.is_some() || matches!(secret, RecoverySecret::ReplacedAt(_));
        let is_outdated = |archive: Archive| {
            if has_secret {
                archive.lacks_root_key() || !archive.is_encrypted()
            } else {
                // The next backup lacks the key too, but it raises the finding again.
                archive.lacks_root_key() && self.directory.is_configured
            }
        };
        if archive.ok().flatten().is_none_or(is_outdated) {
            debug!(file = %path.display(), "the newest snapshot is damaged, incomplete or not encrypted");
            return;
        }

        let age = Duration::try_from(Timestamp::now().duration_since(time)).unwrap_or_default();
        let due = Instant::now() + self.schedule.interval.saturating_sub(age);
        self.wait(backups, due, secret).await;
    }

    /// Waits until the next backup is due, or the recovery secret is no longer the one that the last backup has used.
    async fn wait(&self, backups: &dyn Backups, due: Instant, used: RecoverySecret) {
        let change = async {
            loop {
                sleep(SECRET_POLL).await;
                let secret = self.recovery_secret(backups).await;
                if secret != used && matches!(secret, RecoverySecret::ReplacedAt(_)) {
                    debug!("the recovery secret has changed, so a snapshot is due");
                    return;
                }
            }
        };

        let _is_due = timeout_at(due, change).await;
    }

    async fn recovery_secret(&self, backups: &dyn Backups) -> RecoverySecret {
        if self.schedule.secret_file.is_some() {
            return RecoverySecret::Unknown;
        }

        match backups.secret_replaced_at(Credential::configured(&self.schedule.token)).await {
            Ok(Some(time)) => RecoverySecret::ReplacedAt(time),
            Ok(None) => RecoverySecret::Missing,
            Err(_) => RecoverySecret::Unknown,
        }
    }

    /// Saves one backup. Returns a finding if it was saved but is incomplete.
    async fn save(&self, backups: &dyn Backups) -> anyhow::Result<Option<Finding>> {
        // The file is read each time, so that an operator can replace the secret without a restart.
        let secret = self.schedule.secret_file.as_deref().map(|path| {
            super::read_secret(path).with_context(|| format!("the secret in {}", path.display()))
        });

        // A snapshot without the key is far better than none, so that failure is reported after it is saved.
        let request = SaveRequest {
            credential: Credential::configured(&self.schedule.token),
            is_stale: false,
            secret: secret.as_ref().and_then(|read| read.as_ref().ok()).cloned(),
        };
        let backup = backups.save(request).await?;

        let this = self.clone();
        let written = spawn_blocking(move || this.write(backup)).await?;
        let archive = written.with_context(|| self.directory.path.display().to_string())?;

        let (flaw, remedy) = match secret {
            Some(Err(error)) if archive.sealed_key.is_some() => (
                format!("needs the recovery secret, because its own is unreadable: {error:#}"),
                CHECK_SECRET_FILE,
            ),
            Some(Err(error)) => (format!("lacks the key of the CA: {error:#}"), CHECK_SECRET_FILE),
            Some(Ok(_)) if archive.sealed_key.is_none() => {
                (NO_ROOT_KEY.to_owned(), CHECK_SECRET_FILE)
            }
            None if archive.lacks_root_key() => match self.recovery_secret(backups).await {
                RecoverySecret::ReplacedAt(_) => (NO_ROOT_KEY.to_owned(), RESTORE_ROOT_KEY),
                // Nobody has asked for these backups, and the data directory has the key beside them.
                _ if !self.directory.is_configured => return Ok(None),
                RecoverySecret::Missing | RecoverySecret::Unknown => (
                    "cannot rebuild the cluster, because no recovery secret was found".to_owned(),
                    REPLACE_SECRET,
                ),
            },
            Some(Ok(_)) | None => return Ok(None),
        };

        self.failures.inc();
        warn!(flaw, "the scheduled snapshot is incomplete");

        let detail = format!("the last scheduled backup {flaw}");
        Ok(Some(FindingKind::BackupFailing.finding(detail).with_remedy(remedy)))
    }

    /// Writes and verifies a file, and then removes the oldest ones. Blocks.
    fn write(&self, mut backup: Backup) -> anyhow::Result<Archive> {
        let directory = &self.directory.path;
        let now = Timestamp::now();
        os::files::create_directory(directory)?;

        let mut room = self.directory.room()?;
        let mut file = Unverified::beside(&directory.join(format!(".{}", self.node)))?;
        while let Some(chunk) = backup.chunks.blocking_recv() {
            let chunk = chunk?;
            room = room.checked_sub(chunk.len() as u64).context(NO_ROOM)?;
            file.write_all(&chunk)?;
        }

        let archive = file.verify()?;
        let mut cluster = archive.provenance.cluster.simple().to_string();
        cluster.truncate(CLUSTER_DIGITS);
        let path = directory.join(format!("{}-{}-{cluster}.snap", self.node, now.strftime(TIME)));
        file.keep_as(&path)?;

        self.record_success(now);
        info!(file = %path.display(), index = backup.index.0, "scheduled snapshot saved");

        // The new file stays also if the clock was set back.
        let others =
            self.saved()?.into_iter().filter(|it| it.cluster == cluster && it.path != path);
        for old in others.rev().skip(self.schedule.keep - 1) {
            fs::remove_file(&old.path).context("an old snapshot cannot be removed")?;
        }
        Ok(archive)
    }

    fn record_success(&self, time: Timestamp) {
        self.last_success.set(time.as_second());
        self.last.record(CompletedBackup { time_s: time.as_second(), is_scheduled: true });
    }

    /// The files of this node, oldest first.
    fn saved(&self) -> std::io::Result<Vec<Saved>> {
        let mut saved = Vec::new();
        for entry in fs::read_dir(&self.directory.path)? {
            saved.extend(self.parse(entry?.path()));
        }
        saved.sort();
        Ok(saved)
    }

    fn parse(&self, path: PathBuf) -> Option<Saved> {
        let name = path.file_name()?.to_str()?.strip_suffix(".snap")?;
        let (time, cluster) = name.strip_prefix(&self.node)?.strip_prefix('-')?.split_once('-')?;
        let time = jiff::civil::DateTime::strptime(TIME, time).ok()?;
        let time = TimeZone::UTC.to_timestamp(time).ok()?;
        Some(Saved { time, cluster: cluster.to_owned(), path })
    }
}

fn failing(cause: &str) -> Finding {
    FindingKind::BackupFailing.finding(format!("the scheduled backup fails: {cause}")).with_remedy(
        "check that snapshot.path is a writable directory with free space, and on a client agent check snapshot.token",
    )
}
