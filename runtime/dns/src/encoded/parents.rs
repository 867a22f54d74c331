//! Empty non-terminals above nodes' names: the node `a.b.c` makes `b.c.node` an existing name (RFC 8020).

use foldhash::quality::RandomState;
use imbl::shared_ptr::DefaultSharedPtr;
use model::Folded;

/// The parents of all names, each with the number of names below it. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Parents(imbl::GenericHashMap<Box<[u8]>, u32, RandomState, DefaultSharedPtr>);

/// The part of the name after each dot.
fn parents(node: &Folded) -> impl Iterator<Item = &[u8]> {
    let name = node.as_str();
    name.match_indices('.').map(|(at, _)| &name.as_bytes()[at + 1..])
}

impl Parents {
    pub fn new(hasher: &RandomState) -> Parents {
        Parents(imbl::GenericHashMap::with_hasher(hasher.clone()))
    }

    /// Whether there is a name that ends in a dot and `name`.
    pub fn has(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// Adds the parents of a name.
    pub fn add(&mut self, node: &Folded) {
        for parent in parents(node) {
            match self.0.get_mut(parent) {
                Some(nodes) => *nodes += 1,
                None => _ = self.0.insert(parent.into(), 1),
            }
        }
    }

    /// Removes the parents of a name that was added.
    pub fn remove(&mut self, node: &Folded) {
        for parent in parents(node) {
            match self.0.get_mut(parent) {
                Some(nodes) if *nodes > 1 => *nodes -= 1,
                _ => _ = self.0.remove(parent),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_above_nodes_as_long_as_there_is_one() {
        let mut parents = Parents::new(&RandomState::default());
        let [first, second] = ["a.b.c", "x.b.c"].map(Folded::new);
        for (node, is_there, above) in [
            (&first, true, &["b.c", "c"][..]),
            (&second, true, &["b.c", "c"]),
            (&Folded::new("c"), true, &["b.c", "c"]),
            (&first, false, &["b.c", "c"]),
            (&second, false, &[]),
        ] {
            match is_there {
                true => parents.add(node),
                false => parents.remove(node),
            }
            let found = ["a.b.c", "x.b.c", "b.c", "c", "", "b"];
            let found: Vec<_> =
                found.into_iter().filter(|name| parents.has(name.as_bytes())).collect();
            assert_eq!(found, above, "{node:?} {is_there}");
        }
    }
}
