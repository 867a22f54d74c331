//! Removes a cluster from the saved credentials. They may be the only copy of an operator's token, so a copy is kept.

use super::leftovers;
use super::node::Node;
use crate::output;
use anyhow::{Context, bail};
use client::credentials::{self, Credentials, Store};
use serde_json::json;
use server::data_directory;
use std::path::Path;

/// Recognises the credentials that a node's reset removes.
struct Selection<'n> {
    data: &'n Path,
    /// `None` if the data no longer tells.
    cluster: Option<String>,
}

impl<'n> Selection<'n> {
    fn of(node: &'n Node) -> Selection<'n> {
        let roots = data_directory::roots(&node.data).ok();
        let cluster = roots.map(|roots| Credentials { roots, ..Credentials::default() }.cluster());

        Selection { data: &node.data, cluster }
    }

    fn includes(&self, saved: &Credentials) -> bool {
        match saved.data_dir.as_deref() {
            Some(data) if is_same(data, self.data) => true,
            // The user still needs them for another node on this machine.
            Some(data) if data_directory::has_data(data) => false,
            _ => self.cluster == Some(saved.cluster()),
        }
    }
}

fn is_same(one: &Path, other: &Path) -> bool {
    one == other
        || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// The credentials for a node's cluster in all stores that can be read.
pub fn of_node(node: &Node) -> Vec<Credentials> {
    let selection = Selection::of(node);
    let all = credentials::stores().into_iter().flat_map(|store| store.load().unwrap_or_default());

    all.filter(|saved| selection.includes(saved)).collect()
}

/// Moves the credentials for a node's cluster into a directory.
pub fn forget_node(node: &Node, directory: &Path) -> anyhow::Result<()> {
    let selection = Selection::of(node);

    forget(|saved| selection.includes(saved), Some(directory))
}

fn forget(
    is_selected: impl Fn(&Credentials) -> bool,
    copy_in: Option<&Path>,
) -> anyhow::Result<()> {
    let mut selected = Vec::new();
    for store in credentials::stores() {
        match store.load() {
            Ok(all) => selected
                .extend(all.into_iter().filter(&is_selected).map(|saved| (store.clone(), saved))),
            // A damaged file may also be for other clusters, and must not keep the machine from being reset.
            Err(error) => output::eprint(&format!("Warning: {error}.")),
        }
    }

    if let Some(directory) = copy_in
        && !selected.is_empty()
    {
        let clusters = Vec::from_iter(selected.iter().map(|(_, saved)| saved));
        let text = format!("{:#}\n", json!({ "clusters": clusters }));

        os::files::create_directory(directory)
            .and_then(|()| os::files::replace(&directory.join("credentials.json"), text))
            .with_context(|| format!("cannot write to {}", directory.display()))?;
    }

    for (store, saved) in selected {
        store.forget(&saved.cluster())?;
        output::print(&format!(
            "Removed the cluster {} from {}.",
            saved.cluster(),
            store.file().display()
        ));
    }
    Ok(())
}

/// The cluster that the commands of a machine without a node reach.
pub struct CurrentCluster {
    store: Store,
    saved: Credentials,
}

impl CurrentCluster {
    /// Fails if the credentials are those of a node, whose directory the user has not named.
    pub fn find() -> anyhow::Result<Option<CurrentCluster>> {
        for store in credentials::stores() {
            let Some(saved) = store.load()?.into_iter().next() else { continue };

            if let Some(data) =
                saved.data_dir.as_deref().filter(|data| data_directory::has_data(data))
            {
                let command = super::command_for(data)
                    .unwrap_or_else(|| "rutter reset -dir=DIRECTORY".to_owned());
                bail!(
                    "this machine has a node with its data in {}; nothing changed. Run `{command}`",
                    data.display()
                );
            }
            return Ok(Some(CurrentCluster { store, saved }));
        }
        Ok(None)
    }

    pub fn name(&self) -> String {
        self.saved.cluster()
    }

    pub fn forget(self, deletes: bool) -> anyhow::Result<()> {
        let parent = self.store.file().with_file_name("");
        let copy_in = parent.join(leftovers::free_name(std::slice::from_ref(&parent)));

        let cluster = self.name();
        forget(|saved| saved.cluster() == cluster, (!deletes).then_some(&*copy_in))?;

        if !deletes {
            output::print(&format!("A copy is kept in {}.", copy_in.display()));
        }
        output::print(
            "The token stays valid until an operator runs `rutter nodes remove` for this machine.",
        );
        Ok(())
    }
}
