//! Whether a response that prefers an availability zone keeps to it, or spills over.

use model::Text;
use std::fmt;

/// The SRV priority of far instances while the near ones are enough. All other records have 1.
pub const FAR_PRIORITY: u16 = 2;

/// The healthy instances that have the queried records, by whether they are in the preferred zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nearness {
    /// How many are in the zone.
    pub near: u32,
    /// How many are in another zone, or in none.
    pub far: u32,
    /// How many near ones are enough.
    pub enough: u32,
}

impl Nearness {
    /// Whether the near instances are too few, so that far ones are used too.
    pub fn spills_over(self) -> bool {
        self.near < self.enough
    }
}

/// How a DNS response prefers an availability zone; its `Display` is the explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preference {
    /// The zone of the agent.
    pub availability_zone: Text,
    /// The instances that the response is made from.
    pub nearness: Nearness,
    /// How many instances in the zone would have the queried records, but are withheld.
    pub near_withheld: u32,
    /// Whether the response has SRV records, which include far instances in any case.
    pub is_srv: bool,
}

impl Preference {
    /// Whether the response omits far instances.
    pub fn omits_far(&self) -> bool {
        !self.is_srv && !self.nearness.spills_over()
    }
}

impl fmt::Display for Preference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Nearness { near, far, enough } = self.nearness;
        let plural = if near == 1 { "" } else { "s" };
        write!(f, "zone {} has {near} usable instance{plural}", self.availability_zone)?;
        if self.near_withheld > 0 {
            write!(f, " ({} withheld)", self.near_withheld)?;
        }
        write!(f, " and needs {enough}: ")?;
        match (far, self.nearness.spills_over(), self.is_srv) {
            (0, ..) => f.write_str("there are no far ones"),
            (_, true, true) => write!(f, "spills over to {far} far, with the same priority"),
            (_, true, false) => write!(f, "spills over to {far} far, after the near ones"),
            (_, false, true) => {
                write!(
                    f,
                    "{far} far with priority {FAR_PRIORITY}; A and AAAA omit far ones by the same rule"
                )
            }
            (_, false, false) => write!(f, "{far} far omitted"),
        }
    }
}
