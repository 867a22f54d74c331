//! The part of delivered certificates in a deploy. All of it needs the lock of their store.

use super::Inner;
use super::bind_lines::{BindLine, Unusable};
use crate::sites::check::Checker;
use crate::sites::own::Delivered;
use crate::sites::store;
use std::collections::BTreeSet;
use std::io;

impl Inner {
    /// Whether a configuration reads files of the store.
    pub(super) fn uses_sites(&self, text: &str) -> bool {
        text.contains(&*self.sites.directory().to_string_lossy())
    }

    /// What the lines with delivered certificates depend on; `None` if there is no such line.
    pub(super) fn plan_delivered(
        &self,
        binds: &[BindLine],
        unusable: &Unusable,
    ) -> Option<Delivered> {
        let list = self.sites.path(store::LIST).display().to_string();
        let binds = Vec::from_iter(binds.iter().filter(|bind| bind.has_list(&list)));
        if binds.is_empty() {
            return None;
        }

        let own: BTreeSet<String> =
            binds.iter().flat_map(|bind| unusable.certificates_of(bind)).collect();
        Some(Delivered::plan(&self.sites, &self.sites.entries().unwrap_or_default(), own))
    }

    /// Writes the files of the store that a configuration reads, as far as they are missing.
    pub(super) fn prepare_sites(&self, text: &str, unusable: &Unusable) -> io::Result<()> {
        if !self.uses_sites(text) {
            return Ok(());
        }

        self.sites.restore()?;
        unusable.delivered.iter().try_for_each(|delivered| delivered.save(&self.sites))
    }

    /// Starts HAProxy with the present file. One damaged certificate must not keep all sites down after a reboot.
    pub(super) fn start_with_sites(&self, text: &str) -> Result<(), String> {
        if !self.uses_sites(text) {
            return self.launch.load(None, None);
        }

        // If this fails, HAProxy names the file that it lacks.
        let _ = self.sites.restore();

        let started = self.launch.load(None, None);
        if started.is_err() && Checker::new(&self.launch).drop_rejected(&self.sites) {
            return self.launch.load(None, None);
        }
        started
    }
}
