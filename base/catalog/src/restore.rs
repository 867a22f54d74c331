//! Replaces the catalog by a backup, through the log: so all servers do it at the same position, or none does.
//!
//! The backup is compressed and sent in chunks, which the state collects. The last entry decodes them and replaces all
//! tables. Until then nothing that a client can read has changed.
//!
//! | part of the state | after a restore |
//! |---|---|
//! | rows | those of the backup; their indexes keep their order, and are raised above all earlier ones (`format/backup`) |
//! | the index | above that of the backup too, so it may be ahead of the log by a constant offset |
//! | leases, outcomes of requests, the time | as before: they belong to the running servers |
//! | objects about nodes; from format 15 on, the settings of ACLs | those of the running cluster, where it has them |
//! | tokens, policies, roles and auth methods | as the entry says: see [`RestoredAccess`] |
//! | from format 23 on, the tasks of Marathon and Mesos | those of the running cluster, for each source that has any |
//! | certificates of sites, and the account at their CA | those of the running cluster, where it has them |
//! | the certificate authority | as the entry says: see [`RestoredAuthority`] |
//! | history | empty, so client agents get all their rows again |
//!
//! Decision 0026.

mod access;
pub(crate) mod tasks;

use crate::acl::Stored;
use crate::acl::templates::built_in_policies;
use crate::format::{Contents, SnapshotError, read_renumbered, read_snapshot};
use crate::state::{State, TableIndexes};
use crate::tables::TABLES;
use crate::tables::history::History;
use crate::{Rejection, View};
use bytes::{Buf, Bytes};
use flate2::bufread::DeflateDecoder;
use model::acl::{Kind, Object, Settings};
use model::{Index, Owner, Tenant, Timestamp};
use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;
use uuid::Uuid;

pub(crate) use access::AccessImport;
pub use access::RestoredAccess;

/// The most bytes of all chunks of a backup. Each server holds them in memory until the restore ends.
pub const MAX_RESTORE_BYTES: usize = 1 << 30;

/// After this log time without a further chunk, in milliseconds, the chunks are dropped.
const ABANDONED_AFTER: u64 = 5 * 60_000;

/// A step of a restore. It must be the only command of its entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// Random, and the same in all steps of a restore.
    pub id: Uuid,
    /// At least the format of the backup. So has the entry, and no server that cannot read the backup applies it.
    pub format: u32,
    /// The number of chunks before this step. The first chunk cancels any other restore.
    pub number: u32,
    /// What the step does.
    pub step: RestoreStep,
    /// Which certificate authority the cluster has afterwards.
    pub authority: RestoredAuthority,
    /// Whose tokens, policies and roles the cluster has afterwards.
    pub access: RestoredAccess,
}

/// Which certificate authority a cluster has after a restore.
///
/// The sender decides that and the entry states it, so that the rule can change without changing what a log means.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RestoredAuthority {
    /// That of the backup, for a cluster that has none. Before format 16, every restore did this.
    #[default]
    OfBackup,
    /// The one that the cluster has. Its nodes depend on its roots, and the key of an older root may be gone.
    OfCluster,
    /// That of the backup, for a new cluster. The roots of the new cluster stay listed, as after a rotation.
    OfBoth,
}

impl Restore {
    /// The format from which a restore keeps the settings of ACLs.
    pub const KEEPS_SETTINGS: u32 = 15;

    /// The lowest format of a backup from a cluster that can have laptops. `rutter init` has never written a lower one.
    pub const HAS_LAPTOPS: u32 = 15;

    /// The format from which a restore also keeps the present tokens of laptops, and not only those of nodes.
    pub const KEEPS_LAPTOPS: u32 = 19;

    /// The format from which a restore keeps the present tasks of Marathon and Mesos.
    pub const KEEPS_TASKS: u32 = 23;
}

/// What a step of a restore does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    /// Adds a chunk of the backup, which is compressed as one stream (RFC 1951).
    Chunk(Bytes),
    /// Replaces the catalog by the backup, which the cluster with this ID has written.
    Finish(Uuid),
}

/// How ACLs protect a catalog or a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Protection {
    /// The settings of its leader; `None` if ACLs are disabled.
    pub settings: Option<Settings>,
    /// Whether the first management token was issued. Until then anyone can obtain it.
    pub is_bootstrapped: bool,
}

impl Protection {
    /// That of a backup in the chunks of a restore. If it has ACLs, all its rows are loaded for a moment.
    pub fn of_backup(contents: &Contents, chunks: &[Bytes]) -> Result<Protection, SnapshotError> {
        if !contents.tables.contains_key("Acl") {
            return Ok(Protection::default());
        }
        let state = read_snapshot(&mut BufReader::new(DeflateDecoder::new(Chunks::of(chunks))))?;
        Ok(View::default().replaced_by(state).protection())
    }
}

/// What the state has of past restores and of a running one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Restores {
    /// How far the index of the catalog is ahead of that of the log.
    pub offset: u64,
    /// The cluster whose backup was restored last.
    pub origin: Option<Uuid>,
    pub access: Option<AccessImport>,
    pub upload: Option<Arc<Upload>>,
}

/// The chunks of a running restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    pub id: Uuid,
    /// The time of the last chunk.
    pub time: Timestamp,
    pub chunks: Vec<Bytes>,
}

impl Restores {
    /// Drops the chunks of a restore whose sender is gone.
    #[inline]
    pub fn forget(&mut self, now: Timestamp) {
        self.upload.take_if(|upload| upload.time.0.saturating_add(ABANDONED_AFTER) <= now.0);
    }
}

impl View {
    /// The protection of the whole datacenter, whatever this node's own configuration adds.
    pub fn protection(&self) -> Protection {
        let acl = self.acl(Tenant::DEFAULT);
        Protection {
            settings: acl.enabled().map(|it| it.settings),
            is_bootstrapped: acl.bootstrapped().0 > 0,
        }
    }

    /// The rows alone, without history, outcomes of requests, leases and the traces of restores.
    pub fn for_backup(&self) -> View {
        let state = self.state();
        self.replaced_by(State {
            tables: TableIndexes { restored: Index(0), ..state.tables },
            history: History { dropped: state.index, ..History::new(state.history.limits) },
            requests: Default::default(),
            leases: Default::default(),
            restores: Restores::default(),
            ..state.clone()
        })
    }

    /// The index in the catalog of the entry at this position of the log.
    pub fn index_at(&self, position: u64) -> Index {
        Index(position.saturating_add(self.state().restores.offset))
    }

    /// The position in the log of the entry with this index.
    pub fn position_of(&self, index: Index) -> u64 {
        index.0.saturating_sub(self.state().restores.offset)
    }

    /// The ID of the cluster whose backup was restored last.
    pub fn restored_from(&self) -> Option<Uuid> {
        self.state().restores.origin
    }

    /// A kind of data that clients have written and that no server, agent or source would write again; `None` in a new cluster.
    pub fn data_of_clients(&self) -> Option<&'static str> {
        let state = self.state();
        let api = Owner::http();
        let is_registered = || state.instances.iter().any(|(_, row)| row.owner == api);
        let has_namespace = || state.cloud_map.namespaces.values().any(|it| !it.owner.is_source());

        // A restore keeps the tokens and policies of the machines that have joined.
        let of_machines = BTreeSet::from_iter(self.acl(Tenant::DEFAULT).of_machines());
        let is_of_client = |row: &&Stored| !of_machines.contains(&row.key());
        let policies = state.acl.of_kind(Tenant::DEFAULT, Kind::Policy).filter(is_of_client);
        let policies = Vec::from_iter(policies.filter(|row| !is_of_initial_token(row)));

        // A rebuilt secondary datacenter copies the primary's policies before its snapshot can be restored.
        let is_copy = policies.iter().all(|row| row.owner.is_replication());
        let mut tokens = state.acl.of_kind(Tenant::DEFAULT, Kind::Token).filter(is_of_client);
        let has_local_tokens =
            !policies.is_empty() && is_copy && tokens.any(|row| row.owner == api);

        [
            (!is_copy && policies.len() > built_in_policies().len(), "policies"),
            (has_local_tokens, "local tokens"),
            (!state.kv.is_empty(), "keys"),
            (!state.queries.is_empty(), "prepared queries"),
            (
                state.config_entries.values().any(|row| row.owner != Owner::leader()),
                "config entries",
            ),
            (
                state.minimums.values().any(|row| row.owner != Owner::leader()),
                "minimums of services",
            ),
            (!state.silences.is_empty(), "silences"),
            (!state.routes.by_name.is_empty(), "routes"),
            (!state.routes.rules.is_empty(), "reserved domains"),
            (has_namespace(), "namespaces of Cloud Map"),
            (is_registered(), "services that were registered in the catalog"),
        ]
        .into_iter()
        .find_map(|(exists, kind)| exists.then_some(kind))
    }
}

/// Whether the servers have written a policy for `acl.initial_token`. They write it again after a restore.
fn is_of_initial_token(row: &Stored) -> bool {
    let Object::Policy(policy) = &row.claim else { return false };

    row.owner == Owner::leader() && policy.name.as_str().starts_with("initial-")
}

impl State {
    /// Applies a step. Returns whether the catalog was replaced.
    pub(crate) fn apply_restore(&mut self, restore: &Restore) -> Result<bool, Rejection> {
        let Restore { id, format, number, step, authority, access } = restore;
        let time = self.time;
        if *number == 0 {
            self.restores.upload = Some(Arc::new(Upload { id: *id, time, chunks: Vec::new() }));
        }
        let is_next = |it: &mut Arc<Upload>| it.id == *id && it.chunks.len() == *number as usize;
        let Some(mut upload) = self.restores.upload.take_if(is_next) else {
            return Err(refusal("another restore has begun, or this one paused for too long"));
        };
        match step {
            RestoreStep::Chunk(bytes) => {
                let size: usize = upload.chunks.iter().map(Bytes::len).sum();
                if size + bytes.len() > MAX_RESTORE_BYTES {
                    return Err(refusal("it is too large"));
                }
                let growing = Arc::make_mut(&mut upload);
                growing.time = time;
                growing.chunks.push(bytes.clone());
                self.restores.upload = Some(upload);
                Ok(false)
            }
            RestoreStep::Finish(origin) => {
                let open = || BufReader::new(DeflateDecoder::new(Chunks::of(&upload.chunks)));
                // The text is part of the state, so it must not depend on the version of a library.
                let damaged = |_: SnapshotError| refusal("its content is damaged");
                let mut backup = read_renumbered(open, self.index, *format).map_err(damaged)?;
                if !backup.has_all_nodes() {
                    return Err(refusal("it has rows on nodes that it does not have"));
                }

                access::restore(self, &mut backup, *access, *id, *origin);
                TABLES.iter().for_each(|table| (table.keep)(self, &mut backup, *format));
                crate::tables::authority::restore(self, &mut backup, *authority);
                if *format >= Restore::KEEPS_TASKS {
                    tasks::keep(self, &mut backup)?;
                }
                self.replace_by(backup, *origin);
                Ok(true)
            }
        }
    }

    /// Whether the node of each instance and check exists, as readers expect.
    fn has_all_nodes(&self) -> bool {
        let instances = self.instances.iter().map(|(tenant, row)| (tenant, &row.node));
        let checks = self.checks.iter().map(|(tenant, row)| (tenant, &row.node));
        let mut rows = instances.chain(checks);
        rows.all(|(tenant, node)| self.nodes.contains_key(&crate::NodeKey::new(tenant, node)))
    }

    fn replace_by(&mut self, backup: State, origin: Uuid) {
        let index = backup.index;
        let offset = self.restores.offset + (index.0 - self.index.0);
        *self = State {
            time: self.time,
            tables: backup.tables.restored_at(index),
            history: History { dropped: index, ..History::new(self.history.limits) },
            requests: std::mem::take(&mut self.requests),
            restores: Restores {
                offset,
                origin: Some(origin),
                access: backup.restores.access,
                upload: None,
            },
            ..backup
        };
    }
}

impl TableIndexes {
    /// After a restore, any row may have changed or may be gone.
    fn restored_at(self, index: Index) -> TableIndexes {
        TableIndexes {
            // Readers take an index of 0 to mean that the cluster has never had such a row.
            routes: if self.routes > Index(0) { index } else { Index(0) },
            sites: if self.sites > Index(0) { index } else { Index(0) },
            names: if self.names > Index(0) { index } else { Index(0) },
            service_ports: if self.service_ports > Index(0) { index } else { Index(0) },
            nodes: index,
            node_removed: index,
            services: index,
            service_extinct: index,
            checks: index,
            kv: index,
            kv_reaped: index,
            sessions: index,
            queries: index,
            config_entries: index,
            coordinates: index,
            acl: index,
            restored: index,
        }
    }
}

/// The refusal of a restore.
pub(crate) fn refusal(why: &str) -> Rejection {
    Rejection::NotRestored(why.into())
}

/// Reads chunks as one stream.
struct Chunks<'p> {
    current: Bytes,
    rest: std::slice::Iter<'p, Bytes>,
}

impl Chunks<'_> {
    fn of(chunks: &[Bytes]) -> Chunks<'_> {
        Chunks { current: Bytes::new(), rest: chunks.iter() }
    }
}

impl Read for Chunks<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(out)?;
        self.consume(read);
        Ok(read)
    }
}

impl BufRead for Chunks<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.is_empty()
            && let Some(next) = self.rest.next()
        {
            self.current = next.clone();
        }
        Ok(&self.current)
    }

    fn consume(&mut self, bytes: usize) {
        self.current.advance(bytes);
    }
}
