//! Fields of a newer Consul for which rutter has refused a row. The row is then copied without them. Pure.
//!
//! They are learned from rutter's responses, so that the import needs no second copy of every schema.

use super::inventory::Inventory;
use super::row::{Id, is_user_map};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What precedes the name of such a field in an error. Consul's API has no other sign of it.
const INTRODUCTIONS: [&str; 2] = ["unknown field \"", "invalid config key \""];

/// The name of a field that a server does not know, without the path to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownField(String);

impl UnknownField {
    /// Decodes the body of an error response; `None` if it is about something else.
    pub fn from_response(body: &str) -> Option<UnknownField> {
        let (_, rest) = INTRODUCTIONS.iter().find_map(|text| body.split_once(text))?;
        let (path, _) = rest.split_once('"')?;
        let name = path.rsplit('.').next().unwrap_or(path);

        Some(UnknownField(name.to_owned()))
    }
}

/// The names of the refused fields, by row.
#[derive(Default)]
pub struct UnknownFields(BTreeMap<Id, BTreeSet<String>>);

impl UnknownFields {
    /// Notes that a row was refused for a field. Returns whether the field is newly left out, so that a retry may succeed.
    pub fn learn(&mut self, id: &Id, UnknownField(name): &UnknownField) -> bool {
        // Without one of its fields, an intention might allow more.
        if matches!(id, Id::Entry(kind, _) if kind == "service-intentions") {
            return false;
        }

        self.0.entry(id.clone()).or_default().insert(name.to_owned())
    }

    /// Removes the fields from Consul's rows, and notes them in the inventory.
    pub fn remove_from(&self, consul: &mut Inventory) {
        for (id, row) in &mut consul.rows {
            for name in self.0.get(id).into_iter().flatten() {
                let holders = objects_with(name, &row.body, "");

                // If the name occurs at different paths, apart from array indexes, one of them may be a field that
                // rutter knows. Nothing is removed then, and the row stays refused.
                let paths: BTreeSet<_> =
                    holders.iter().map(|it| it.replace(char::is_numeric, "")).collect();
                if paths.len() != 1 {
                    continue;
                }

                for holder in holders {
                    row.remove(&holder, name);
                }
                consul.unknown_fields.entry(name.clone()).or_default().push(id.clone());
            }
        }
    }
}

/// The JSON pointers of the objects that have a field of this name.
fn objects_with(name: &str, value: &Value, pointer: &str) -> Vec<String> {
    let mut found = Vec::new();

    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(objects_with(name, item, &format!("{pointer}/{index}")));
    }
    for (field, inner) in value.as_object().into_iter().flatten() {
        if field == name {
            found.push(pointer.to_owned());
        } else if !is_user_map(field) {
            found.extend(objects_with(name, inner, &format!("{pointer}/{field}")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::Row;
    use serde_json::json;

    fn without_new_field(entry: &Value) -> Value {
        let (id, row) = Row::entry(entry.clone());
        let mut consul = Inventory::default();
        consul.add((id.clone(), row));

        let mut unknown = UnknownFields::default();
        let field = UnknownField::from_response("invalid config key \"List[0].New\"").unwrap();
        unknown.learn(&id, &field);
        unknown.remove_from(&mut consul);

        consul.rows[&id].body.clone()
    }

    #[test]
    fn a_refused_field_is_removed_only_where_that_is_safe() {
        let entry = json!({ "List": [{ "New": 1 }, { "New": 2 }], "Meta": { "New": "a" } });
        assert_eq!(without_new_field(&entry), json!({ "List": [{}, {}], "Meta": { "New": "a" } }));

        let ambiguous = json!({ "List": [{ "New": 1 }], "New": 2 });
        assert_eq!(without_new_field(&ambiguous), ambiguous);

        let intention = json!({ "Kind": "service-intentions", "List": [{ "New": 1 }] });
        assert_eq!(without_new_field(&intention), intention);
    }
}
