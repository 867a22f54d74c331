//! The second datacenter. It is joined by invitation if dc1 uses its own CA, and otherwise by its configuration.

use std::time::Duration;

use anyhow::{Context, Result};
use blackbox::wait::until_at_ease;

use super::{RETRY_PAUSE, Site};
use crate::cast::{Node, Protection};

/// How long an operator retries a step that needs both datacenters, and so must outlast the mishaps of both.
pub(super) const LONG_PERSISTENCE: Duration = Duration::from_secs(120);

impl Site {
    pub fn has_secondary(&self) -> bool {
        self.nodes.contains(&Node::T1)
    }

    pub(super) fn invites_secondary(&self) -> bool {
        matches!(self.protection, Protection::Init | Protection::OperatorSecure)
    }

    /// Starts dc2, after dc1 was founded.
    pub fn found_secondary(&self) -> Result<()> {
        if self.invites_secondary() {
            self.redeem(Node::T1, &self.operate(&["invite", "-datacenter=dc2"])?)?;
        }
        self.machine(Node::T1).switch_on();

        if self.invites_secondary() {
            self.redeem(Node::B1, &self.operate_secondary(&["invite"])?)?;
        }
        self.machine(Node::B1).switch_on();
        Ok(())
    }

    fn redeem(&self, node: Node, printed: &str) -> Result<()> {
        let invitation = printed.lines().next().context("no invitation was printed")?;
        self.machine(node).set_up(&["join", invitation])
    }

    /// Retries a command at the server of dc2 until it succeeds, and adds it to the timeline.
    pub fn operate_secondary(&self, words: &[&str]) -> Result<String> {
        let command = format!("rutter {}", words.join(" "));
        let output = until_at_ease(&command, LONG_PERSISTENCE, RETRY_PAUSE, || {
            self.rutter(Node::T1, words)
        })?;

        self.diary.note(format!("the operator ran `{command}` in dc2"));
        Ok(output)
    }

    /// The snapshot of dc2 that the operator saved before the first mishap.
    pub fn secondary_backup(&self) -> String {
        self.file("dc2.snap").display().to_string()
    }
}
