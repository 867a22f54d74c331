//! What this node hands to a new machine, whether that is prepared over HTTP or redeems an invitation.

use super::Member;
use crate::keyring;
use crate::snapshots::read_secret;
use crate::tls::issued::{self, Own};
use cluster::invitations::{Host, Provisions};
use config::steps::{self, Step, Steps};
use model::acl::{InvitedRole, Secret};
use rutter_core::{BoxFuture, SecuringError};

fn error(text: impl ToString) -> SecuringError {
    SecuringError(text.to_string())
}

impl Member {
    /// The files for `operator secure -prepare`.
    pub(super) async fn prepared_files(
        &self,
        for_server: bool,
    ) -> Result<Vec<(String, String)>, SecuringError> {
        let steps = self.steps_of_new_node().await.ok_or_else(|| {
            error("this node is not secured yet; run `rutter operator secure` first")
        })?;
        if for_server && !self.config.server {
            return Err(error(
                "only a server has the files for a server; use its address as -http-addr",
            ));
        }

        let mut files = self.shared_files(&steps);
        if steps.has(Step::Certificates) {
            let new = self.renewal.authority.node(Vec::new(), Vec::new()).await.map_err(error)?;
            // An agent requests its certificate itself.
            let first = if for_server {
                Own::from(&new)
            } else {
                Own { roots: new.roots, ..Own::default() }
            };
            // The command writes the files in this order, and the steps must come last.
            files.insert(1, (issued::FILE.to_owned(), first.text()));
        }
        Ok(files)
    }

    /// `None` unless this node is completely secured.
    async fn steps_of_new_node(&self) -> Option<Steps> {
        let mut steps = self.steps.lock().await.clone();
        let effective = self.report(&steps).steps;
        if !Step::all().all(|step| effective.has(step)) {
            return None;
        }

        // This node may have its ACLs from a configuration that the new node lacks. A server without ACLs would turn them
        // off for the cluster as soon as it leads.
        steps.done.extend(Step::ACL);
        Some(steps)
    }

    /// The files that are the same on all nodes.
    fn shared_files(&self, steps: &Steps) -> Vec<(String, String)> {
        vec![
            (config::KEYRING_FILE.to_owned(), keyring::text(&self.keys.keyring())),
            (steps::FILE.to_owned(), steps.text()),
        ]
    }

    /// The port with HTTPS at the advertised address. On a secured node, the HTTP port serves HTTPS too.
    pub(super) fn https_port(&self) -> Option<u16> {
        let config = &self.config;
        let https = config.https.as_deref().unwrap_or_default();

        [(https, config.ports.https), (&config.http, config.ports.http)]
            .into_iter()
            .filter(|(bound, _)| {
                bound.iter().any(|ip| ip.is_unspecified() || *ip == config.advertise)
            })
            .find_map(|(_, port)| port.filter(|port| *port != 0))
    }

    /// The recovery secret for a new server. A cluster without one passes on the secret of its scheduled backups.
    fn backup_secret(&self) -> Result<Option<Secret>, SecuringError> {
        if let Some(data) = &self.config.data {
            let file = data.join(cluster::RECOVERY_SECRET_FILE);
            if let Ok(secret) = tokio::task::block_in_place(|| read_secret(&file)) {
                return Ok(Some(secret));
            }
        }

        let Some(file) = &self.backup_secret_file else { return Ok(None) };

        tokio::task::block_in_place(|| read_secret(file)).map(Some).map_err(|cause| {
            error(format!(
                "a new server needs the backup secret, but {} cannot read {}: {cause}",
                self.config.node.name,
                file.display()
            ))
        })
    }

    async fn provide(&self, role: InvitedRole) -> Result<Provisions, SecuringError> {
        let Some(steps) = self.steps_of_new_node().await else {
            return Err(error(
                "invitations need a secured cluster, and this one is not secured. Run `rutter operator secure` \
                 first, or add nodes with `rutter join ADDRESS`",
            ));
        };
        if !steps.has(Step::Certificates) {
            return Err(error(
                "invitations need certificates from the cluster's own CA, but this cluster has its certificates in \
                 files. Give a new node such files too",
            ));
        }

        let mut provisions = Provisions {
            datacenter: self.config.datacenter.clone(),
            domain: self.config.dns.domain.clone(),
            https_port: self.https_port(),
            files: Vec::new(),
            backup_secret: None,
        };
        match role {
            InvitedRole::Agent => provisions.files = self.shared_files(&steps),
            InvitedRole::Server | InvitedRole::Datacenter => {
                provisions.files = self.shared_files(&steps);
                provisions.backup_secret = self.backup_secret()?;
            }
            InvitedRole::Operator | InvitedRole::User if provisions.https_port.is_none() => {
                return Err(error(format!(
                    "a machine without an agent needs HTTPS, which {} does not serve on a fixed port at {}. Set \
                     ports.https and addresses.https on the servers",
                    self.config.node.name, self.config.advertise
                )));
            }
            InvitedRole::Operator | InvitedRole::User => {}
        }
        Ok(provisions)
    }
}

impl Host for Member {
    fn provisions(&self, role: InvitedRole) -> BoxFuture<'_, Result<Provisions, SecuringError>> {
        Box::pin(self.provide(role))
    }
}
