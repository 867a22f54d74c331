//! The hook for a source whose services must exist in the catalog before they can have instances (decision 0041).

use super::{Finding, Item, JoinedService};
use catalog::{Command, IfCached, View};
use model::Owner;
use reconcile::DesiredNode;
use std::any::Any;
use std::fmt::Debug;

/// Turns the [`Item::services`] of a set into commands and rows. All methods are pure.
///
/// In each pass, the loop of all sources joins the items that it compares, writes the commands from
/// [`prepare`](Provisioner::prepare), and then asks for the rows.
pub trait Provisioner: Any + Debug + Send + Sync {
    /// The services of these items, each once.
    fn join<'s>(&self, items: &mut dyn Iterator<Item = &'s Item>) -> Vec<JoinedService<'s>>;

    /// The commands that create what these services need, and delete what the source no longer uses.
    /// New ids are made from `random`.
    fn prepare(
        &self,
        view: &View,
        owner: &Owner,
        services: &[JoinedService<'_>],
        coverage: Coverage,
        random: [u8; 32],
    ) -> IfCached<Vec<Command>>;

    /// What a command from [`prepare`](Provisioner::prepare) is about, for the diagnostic if it cannot be written.
    fn subject(&self, command: &Command) -> String;

    /// Adds the nodes with the rows of the instances whose services exist in the view.
    fn add_nodes(
        &self,
        view: &View,
        services: &[JoinedService<'_>],
        nodes: &mut Vec<DesiredNode>,
        diagnostics: &mut Vec<Finding>,
    ) -> IfCached<()>;

    /// Whether `other` has the same type and settings. A set whose provisioner has changed needs a full pass.
    fn equals(&self, other: &dyn Any) -> bool;
}

/// How much of a set a pass compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// All items, so a service that none of them names is unused.
    AllItems,
    /// Only some items. No service may be deleted, because the other items may use it.
    SomeItems,
}

impl PartialEq for dyn Provisioner {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}
