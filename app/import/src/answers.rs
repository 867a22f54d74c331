//! Finds the differences between two responses. Pure.
//!
//! Not compared: indexes, the order of lists, locks, and rows that describe a system itself or that the target maintains.

use super::inventory::{
    Direction, FAILED_IN_RUTTER, Inventory, LIVENESS, NEWER_FIELDS, instance_of_check, is_check,
    items,
};
use super::record::Marks;
use super::report::Difference;
use super::row::{Id, is_empty_field, is_user_map};
use serde_json::Value;
use std::collections::BTreeSet;

/// Fields whose values may be secrets, and are not printed.
const SECRET: [&str; 7] = ["SecretID", "Value", "Token", "PrivateKey", "Header", "Body", "JWKS"];

/// How a missing field is printed.
const EMPTY: &str = "empty";

/// The longest value that is printed.
const MAX_VALUE: usize = 120;

/// Compares the responses of both systems for one part of the data, such as the catalog or the keys.
pub struct Judge {
    /// Which system is the source.
    pub direction: Direction,
    /// Rows that are not compared.
    ignored: BTreeSet<Id>,
}

impl Judge {
    /// A judge that ignores no row.
    pub fn new(direction: Direction) -> Judge {
        Judge { direction, ignored: BTreeSet::new() }
    }

    /// Ignores the rows of these inventories that are not copied, and returns the services that have such instances.
    pub fn ignore_uncopied(&mut self, source: &Inventory, target: &Inventory) -> BTreeSet<String> {
        // Keys that the target manages are merely locked, so their values are still compared.
        let ignored = &mut self.ignored;
        ignored.extend(source.left_out().into_keys());
        ignored.extend(target.left_out().into_keys().filter(|id| !source.rows.contains_key(id)));
        ignored.extend(target.managed.iter().filter(|id| !matches!(id, Id::Key(_))).cloned());

        let instances = source.instances().chain(target.instances());
        instances.filter(|(id, ..)| ignored.contains(id)).map(|(.., service)| service).collect()
    }

    /// Whether a row is left out of the comparison. Liveness checks are not copied back to Consul, and the check that
    /// stands in for them exists only there.
    fn ignores(&self, id: &Id) -> bool {
        self.ignored.contains(id)
            || is_check(id, FAILED_IN_RUTTER)
            || (self.direction == Direction::Back && is_check(id, LIVENESS))
    }

    /// Removes from an inventory what is not compared.
    pub fn select(&self, inventory: &mut Inventory) {
        inventory.drop_limits_of_critical_checks();
        inventory.rows.retain(|id, row| {
            let instance = instance_of_check(id, row);
            !self.ignores(id) && !instance.is_some_and(|id| self.ignores(&id))
        });
    }

    /// Removes and returns the rows that only the target ever had. They are no difference, because no client of the
    /// source depends on them.
    pub fn take_own(&self, source: &Inventory, target: &mut Inventory, marks: &Marks) -> Vec<Id> {
        let is_copy = |id: &Id| {
            marks
                .get(&id.digest())
                .is_some_and(|it| it.is_brought || self.direction == Direction::Back)
        };
        let own = target.rows.extract_if(.., |id, _| !source.rows.contains_key(id) && !is_copy(id));
        own.map(|(id, _)| id).collect()
    }

    /// The rows in a list of instances, as `health/service`, `catalog/service` and queries return it.
    pub fn rows_of(&self, entries: Value) -> Inventory {
        let mut all = Inventory::default();
        for entry in items(entries) {
            let mut one = Inventory::default();
            if one.add_entry(entry).is_some_and(|instance| !self.ignores(&instance)) {
                all.rows.extend(one.rows);
            }
        }
        self.select(&mut all);
        all
    }

    /// The differences between the rows of two responses.
    pub fn rows(&self, request: &str, source: &Inventory, target: &Inventory) -> Vec<Difference> {
        let only_in_target = target.rows.keys().filter(|id| !source.rows.contains_key(id));
        let mut found = Vec::new();
        for id in source.rows.keys().chain(only_in_target) {
            match (source.rows.get(id), target.rows.get(id)) {
                (Some(one), Some(other)) if one.digest == other.digest => {}
                (Some(one), Some(other)) => {
                    let mut fields = self.fields(&one.body, &other.body);
                    // An older Consul loses these fields when a check is copied back, so their absence is expected.
                    fields.retain(|it| {
                        !(NEWER_FIELDS.contains(&it.path.as_str()) && it.consul.is_null())
                    });

                    let row = id.to_string();
                    for mut field in fields {
                        // The settings of an auth method may have credentials.
                        field.is_secret |= matches!(id, Id::Acl(..)) && field.path == "Config";
                        found.push(field.into_difference(request, &row));
                    }
                }
                (one, _) => found.push(self.one_sided(request, id.to_string(), one.is_some())),
            }
        }

        found
    }

    /// The difference that only one system returns a row.
    pub fn one_sided(&self, request: &str, row: String, is_in_source: bool) -> Difference {
        let word = |is_present| if is_present { "present" } else { "missing" }.to_owned();
        let (consul, rutter) = self.direction.order(word(is_in_source), word(!is_in_source));
        Difference { request: request.to_owned(), row, field: String::new(), consul, rutter }
    }

    /// The differences between the fields of two objects.
    pub fn values(
        &self,
        request: &str,
        row: &str,
        source: &Value,
        target: &Value,
    ) -> Vec<Difference> {
        let fields = self.fields(source, target);
        fields.into_iter().map(|field| field.into_difference(request, row)).collect()
    }

    fn fields<'v>(&self, source: &'v Value, target: &'v Value) -> Vec<DifferentField<'v>> {
        let (consul, rutter) = self.direction.order(source, target);

        let mut found = Vec::new();
        add_different_fields("", consul, rutter, &mut found);
        found
    }
}

/// A field for which the two systems return different values.
struct DifferentField<'v> {
    /// For example `DNS.TTL`.
    path: String,
    consul: &'v Value,
    rutter: &'v Value,
    /// Whether the values must not be printed.
    is_secret: bool,
}

impl DifferentField<'_> {
    fn into_difference(self, request: &str, row: &str) -> Difference {
        Difference {
            request: request.to_owned(),
            row: row.to_owned(),
            field: self.path,
            consul: if self.is_secret { "one value".to_owned() } else { shown(self.consul) },
            rutter: if self.is_secret { "another".to_owned() } else { shown(self.rutter) },
        }
    }
}

/// Compares two objects recursively. A secret, or a map whose keys users choose, counts as one field.
fn add_different_fields<'v>(
    prefix: &str,
    consul: &'v Value,
    rutter: &'v Value,
    found: &mut Vec<DifferentField<'v>>,
) {
    let members = [consul, rutter].into_iter().filter_map(Value::as_object).flatten();
    let names: BTreeSet<_> = members.map(|(name, _)| name).collect();

    for name in names {
        let consul = &consul[name];
        let rutter = &rutter[name];
        if consul == rutter || (is_empty_field(name, consul) && is_empty_field(name, rutter)) {
            continue;
        }

        let path = format!("{prefix}{name}");
        let is_secret = SECRET.contains(&name.as_str());
        if (consul.is_object() || rutter.is_object()) && !is_secret && !is_user_map(name) {
            add_different_fields(&format!("{path}."), consul, rutter, found);
        } else {
            found.push(DifferentField { path, consul, rutter, is_secret });
        }
    }
}

/// Formats a value for the report, cut off after `MAX_VALUE` characters.
fn shown(value: &Value) -> String {
    let text = if value.is_null() { EMPTY.to_owned() } else { value.to_string() };
    match text.char_indices().nth(MAX_VALUE) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[track_caller]
    fn check(consul: Value, rutter: Value, expected: &[[&str; 3]]) {
        let judge = Judge::new(Direction::Back);
        let found = judge.values("", "", &rutter, &consul);
        let found = found.iter().map(|it| [&*it.field, &*it.consul, &*it.rutter]);
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn each_different_field_is_named_and_secrets_are_not_shown() {
        check(json!({"Port": 0, "Proxy": {"Mode": ""}}), json!({"Tags": []}), &[]);
        check(json!({"Port": 80}), json!({}), &[["Port", "80", "empty"]]);
        check(json!({"DNS": {"TTL": "1s"}}), json!({}), &[["DNS.TTL", "\"1s\"", "empty"]]);
        check(json!({"Meta": {"a": ""}}), json!({"Meta": {}}), &[["Meta", r#"{"a":""}"#, "{}"]]);
        check(
            json!({"Value": "YQ=="}),
            json!({"Value": "Yg=="}),
            &[["Value", "one value", "another"]],
        );
    }
}
