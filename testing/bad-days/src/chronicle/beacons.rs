//! What clients saw across two datacenters.
//!
//! A *beacon* is a value that always exists in one datacenter, and gets a higher edition every few seconds. So any answer
//! about it shows how old the answering node's knowledge is.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{HealthReport, Span};
use crate::cast::{Datacenter, Node};

/// The record of the second datacenter and its link.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Beacons {
    pub editions: Vec<Edition>,
    pub sightings: Vec<Sighting>,
    /// What `operator health` said in dc2.
    pub reports: Vec<HealthReport>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Beacon {
    /// A service that only this datacenter has. The port of its instance is the edition.
    Service(Datacenter),
    /// A global token, which is replaced for each edition.
    Token,
}

/// A change of a beacon that its datacenter has acknowledged.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Edition {
    pub beacon: Beacon,
    pub number: u16,
    pub span: Span,
}

/// What a client asks its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Question {
    /// The DNS name of the service in the node's own datacenter.
    LocalName,
    /// The DNS name of the service in the other datacenter.
    RemoteName,
    /// The DNS name of a prepared query, which must fail over to the other datacenter.
    Failover,
    /// The oldest edition of the global token that the node still has.
    GlobalToken,
}

/// One client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Probe {
    pub node: Node,
    pub question: Question,
}

impl Probe {
    pub fn beacon(self) -> Beacon {
        match self.question {
            Question::LocalName => Beacon::Service(self.node.datacenter()),
            Question::RemoteName | Question::Failover => {
                Beacon::Service(self.node.datacenter().other())
            }
            Question::GlobalToken => Beacon::Token,
        }
    }

    /// Whether the answer comes from the other datacenter's catalog.
    pub fn is_remote(self) -> bool {
        matches!(self.question, Question::RemoteName | Question::Failover)
    }
}

/// What a client was told about a beacon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    Edition(u16),
    /// The service or the token is said not to exist.
    Denied,
    Failed(String),
}

/// One answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Sighting {
    pub probe: Probe,
    pub span: Span,
    pub signal: Signal,
}

impl Beacons {
    /// The last edition that was written wholly between these times.
    pub fn last_edition(&self, beacon: Beacon, from: Duration, to: Duration) -> Option<&Edition> {
        self.editions
            .iter()
            .rfind(|it| it.beacon == beacon && from <= it.span.from && it.span.to <= to)
    }
}
