//! `rutter init`: makes this machine the first server of a secured cluster, which is new or restored from a backup.

use super::flags::SetupFlags;
use super::installation::Installation;
use super::state::{Origin, State};
use crate::flags::variable;
use crate::output;
use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use clap::Args;
use cluster::{Archive, RECOVERY_SECRET_FILE, Recovery};
use config::Loaded;
use model::acl::Secret;
use server::snapshots::{inspect, read_secret};
use server::wiring::founding::{self, Backup, Founding};
use std::io::{self, BufRead, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use uuid::Uuid;

/// The variable with the recovery secret for `-restore`.
pub(super) const SECRET_VARIABLE: &str = "RUTTER_RECOVERY_SECRET";

/// The most bytes of standard input that are read as the secret.
const MAX_TYPED_BYTES: u64 = 4096;

/// Creates a secured cluster, with this machine as its first server.
#[derive(Args)]
#[command(
    long_about = "Creates a secured cluster, with this machine as its first server: TLS, a gossip key, ACLs that deny by \
                  default, scheduled backups and the web UI. As root, it sets up and starts the systemd service. Run it \
                  again to continue after an interruption, or to start the node.",
    after_help = "Examples:\n  $ rutter init\n  $ rutter init -dir=./node -datacenter=paris\n  \
                  $ rutter init -restore=backup.snap -secret-file=recovery.secret",
    mut_args = SetupFlags::shorten_help
)]
pub struct Init {
    /// Rebuild a lost cluster from this backup
    #[arg(long, value_name = "FILE")]
    restore: Option<PathBuf>,
    /// With -restore: the file with the recovery secret; default: RUTTER_RECOVERY_SECRET, or else standard input
    #[arg(long, value_name = "FILE", requires = "restore")]
    secret_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) setup: SetupFlags,
}

impl Init {
    /// Sets up the node unless that is done, and starts it.
    pub fn run(self) -> anyhow::Result<()> {
        let restore = self.restore.as_deref();
        let command = restore.map_or("init".into(), |it| format!("init -restore={}", it.display()));
        let place = self.setup.place(&command)?;
        let installation = Installation::open(place, self.setup)?;

        if let Some(state) = installation.member() {
            check_repetition(&installation, &state, restore)?;
            output::print("This node is already set up, and keeps its data.");
            return installation.start(state);
        }

        let Some(file) = restore else {
            ensure!(
                !installation.earlier.as_ref().is_some_and(|state| state.is_complete),
                "this node was a member of a cluster, but {} has lost its data. No second cluster was created.\n\
                 If other servers still run, create an invitation there, and run `rutter join{flag} INVITATION` here.\n\
                 If all servers are lost, run `rutter init{flag} -restore=FILE`.\n\
                 To start a new, empty cluster, run `rutter reset{flag}`, and rerun the command.",
                installation.data.display(),
                flag = installation.place.flag(),
            );
            return found(installation, Origin::Init, None);
        };

        let BackupFile { bytes, archive } = BackupFile::read(file)?;
        let secret = recovery_secret(self.secret_file.as_deref())?;
        let recovery = Recovery::of(&archive, &secret)
            .with_context(|| format!("{} was not restored, and nothing changed", file.display()))?;

        let backup = Backup { archive: bytes, secret, recovery };
        found(installation, Origin::Restore(archive.id), Some(backup))
    }
}

/// Fails unless this command is the one that has set up the node.
fn check_repetition(
    installation: &Installation,
    state: &State,
    restore: Option<&Path>,
) -> anyhow::Result<()> {
    let data = installation.data.display();

    match (&state.origin, restore) {
        (Origin::Init | Origin::Restore(_), None) => Ok(()),
        // The same command must start the node again after its backup was deleted.
        (Origin::Restore(id), Some(file))
            if !file.exists() || BackupFile::read(file)?.archive.id == *id =>
        {
            Ok(())
        }
        (Origin::Join(_), None) => bail!(
            "this machine has already joined a cluster as {}; nothing changed. To start it, repeat \
             `rutter join{flag}`. To create another cluster here, run `rutter reset{flag}` first",
            state.node,
            flag = installation.place.flag(),
        ),
        (_, Some(_)) => bail!(
            "{data} already has the data of a cluster; nothing changed. To take a running cluster back to a backup, \
             use `rutter snapshot restore`. To rebuild the cluster, run `rutter reset` on all servers, and \
             rerun the command"
        ),
    }
}

fn found(
    mut installation: Installation,
    origin: Origin,
    backup: Option<Backup>,
) -> anyhow::Result<()> {
    let mut state = installation.interrupted(&origin).cloned().unwrap_or_else(|| State {
        origin,
        is_server: true,
        user_token: Uuid::new_v4().to_string(),
        dns_token: Uuid::new_v4().to_string(),
        owes_secret: backup.is_none(),
        ..State::default()
    });

    let mut cluster = installation.configured_cluster();
    cluster.tokens.insert("dns", state.dns_token.clone());
    if let Some(Backup { recovery, .. }) = &backup {
        cluster.datacenter.clone_from(&recovery.datacenter);
        cluster.domain.clone_from(&recovery.domain);
        cluster.primary.clone_from(&recovery.primary);
        cluster.wan_servers.clone_from(&recovery.wan_servers);
    }

    let machine = installation.describe(true, &[])?;
    let mut loaded = installation.configure(&machine, &cluster)?;
    installation.claim_data()?;
    founding::check_ports(&loaded).context("no cluster was created")?;

    if let Some(Backup { recovery, .. }) = &backup {
        loaded = super::cluster_settings::draft(&mut installation, loaded, &recovery.settings)?;
    }

    state.node = loaded.config.node.name.to_string();
    state.datacenter.clone_from(&loaded.config.datacenter);
    installation.begin(&mut state)?;

    if installation.earlier.is_none() && !cluster::lacks_catalog(&installation.data) {
        output::print("The existing server keeps its data. From now on, its clients need tokens.");
    }

    let secret = match &backup {
        Some(backup) => backup.secret.clone(),
        None => new_recovery_secret(&loaded)?,
    };
    let founding = Founding { backup, ..founding_with_tokens(&state)? };
    create_cluster(&installation, &loaded, &founding, &secret)
        .context("the cluster is not complete yet; rerun the command to continue")?;

    output::print(match founding.backup {
        Some(_) => {
            "Restored the cluster, with its certificate authority, gossip keys and tokens.\n\
             Routes and access are now as they were at the time of the backup. Check `rutter route list` for old tags,\n\
             and `rutter nodes list` and `rutter acl token list` for access that you have revoked since."
        }
        None => "Created a cluster with TLS, a gossip key, and ACLs that deny by default.",
    });
    installation.start(state)
}

/// A random secret, unless the user has already configured backups with a secret.
pub(super) fn new_recovery_secret(loaded: &Loaded) -> anyhow::Result<Secret> {
    let file = loaded.own.snapshot.as_ref().and_then(|it| it.secret_file.as_ref());

    match file.and_then(|file| read_secret(file).ok()) {
        Some(secret) => Ok(secret),
        None => Ok(Secret(pki::random_secret()?.into())),
    }
}

/// An empty cluster with the tokens of this record.
pub(super) fn founding_with_tokens(state: &State) -> anyhow::Result<Founding> {
    let gossip_key = crate::keygen::random_key()
        .map_err(|error| anyhow!("the system has no random numbers: {error}"))?;

    Ok(Founding {
        management_token: Secret(state.user_token.as_str().into()),
        dns_token: Secret(state.dns_token.as_str().into()),
        gossip_key: config::decode_key(&gossip_key)?,
        backup: None,
        peers: Vec::new(),
    })
}

/// Writes the data directory of a cluster's first server.
pub(super) fn create_cluster(
    installation: &Installation,
    loaded: &Loaded,
    founding: &Founding,
    recovery_secret: &Secret,
) -> anyhow::Result<()> {
    installation.place.as_agent(|| {
        os::files::replace(
            &installation.data.join(RECOVERY_SECRET_FILE),
            format!("{}\n", recovery_secret.0),
        )?;
        founding::found(loaded, founding)
    })
}

/// A backup that was read and verified.
struct BackupFile {
    bytes: Bytes,
    archive: Archive,
}

impl BackupFile {
    fn read(file: &Path) -> anyhow::Result<BackupFile> {
        let failure = format!("cannot read the backup {}; nothing changed", file.display());

        let bytes = Bytes::from(os::files::read_archive(file).context(failure.clone())?);
        let archive = inspect(&bytes[..]).context(failure)?;
        Ok(BackupFile { bytes, archive })
    }
}

fn recovery_secret(file: Option<&Path>) -> anyhow::Result<Secret> {
    let text = match (file, variable(SECRET_VARIABLE)) {
        (Some(file), _) if file != Path::new("-") => {
            return read_secret(file)
                .with_context(|| format!("cannot read the secret in {}", file.display()));
        }
        (None, Some(text)) => text,
        _ => ask_for_secret().context("cannot read the recovery secret from standard input")?,
    };

    ensure!(
        !text.trim().is_empty(),
        "-restore needs the recovery secret that `rutter init` printed; nothing changed. Give it in -secret-file, \
         in {SECRET_VARIABLE} or on standard input"
    );
    Ok(Secret(text.trim().into()))
}

/// Reads a line of standard input. A terminal gets a prompt, and hides the input if `stty` is installed.
fn ask_for_secret() -> io::Result<String> {
    let is_terminal = io::stdin().is_terminal();
    if is_terminal {
        let _ = Command::new("stty").arg("-echo").status();
        eprint!("Recovery secret: ");
    }

    let mut line = String::new();
    let read = io::stdin().lock().take(MAX_TYPED_BYTES).read_line(&mut line);

    if is_terminal {
        let _ = Command::new("stty").arg("echo").status();
        eprintln!();
    }
    read.map(|_| line)
}
