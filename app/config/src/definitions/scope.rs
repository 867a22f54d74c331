//! The position of a block within definitions, for diagnostics about its keys.

use super::keys::same;
use gocompat::tree::{Tree, Value};

/// The most characters of a definition's name in diagnostics about it.
const MAX_NAME: usize = 100;

/// The position of a block within definitions.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    /// All keys from the top of the file to the block, such as `service.check`.
    pub path: String,
    /// The definitions that contain it, such as `service "web": check "b": `.
    pub owners: String,
    /// The keys from the innermost of these definitions to the block, such as `weights.`.
    pub within: String,
}

impl Scope {
    /// The position of the object under this key.
    pub fn inside(&self, key: &str) -> Scope {
        let Scope { path, owners, within } = self;
        Scope {
            path: format!("{path}.{key}"),
            owners: owners.clone(),
            within: format!("{within}{key}."),
        }
    }

    /// The position of one of the definitions under this key, with its name.
    pub fn of(&self, block: &Tree) -> Scope {
        let Scope { path, owners, .. } = self;
        let kind = path.rsplit('.').next().unwrap_or_default().trim_end_matches('s');
        let owner = match name_of(block) {
            Some(name) => {
                let shown: String = name.chars().take(MAX_NAME).collect();
                format!("{kind} {shown:?}")
            }
            None => kind.to_owned(),
        };
        Scope { path: path.clone(), owners: format!("{owners}{owner}: "), within: String::new() }
    }
}

/// The name of a definition, or its id if it has no name.
fn name_of(block: &Tree) -> Option<&str> {
    let members = match &block.value {
        Value::Object(members) => members,
        Value::List(items) => return items.first().and_then(name_of),
        _ => return None,
    };
    ["name", "id", "check_id", "destination_name"].iter().find_map(|key| {
        members.iter().rev().find_map(|member| match &member.tree.value {
            Value::Text(text) if same(key, &member.key) => Some(text.as_str()),
            _ => None,
        })
    })
}
