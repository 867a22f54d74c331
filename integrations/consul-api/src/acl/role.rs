//! Creates, changes and deletes roles.

use super::super::json::FieldPath;
use super::body::{self, Need, is_name};
use super::links;
use super::scope::{self, Scope};
use catalog::acl::Change;
use gocompat::json::Json;
use model::Text;
use model::acl::{Kind, Object, Role};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use uuid::Uuid;

/// The longest name of a role.
pub const MAX_NAME: usize = 256;

/// A role in a body.
#[derive(Default)]
pub(super) struct Given {
    pub id: Text,
    pub name: Text,
    pub description: Text,
    pub links: links::Given,
}

pub(super) fn decode(json: &Json) -> Result<Given, Problem> {
    let at = FieldPath::root("ACLRole");
    let mut given = Given::default();
    body::members(json, "structs.ACLRole", &mut |key, value| {
        match key {
            "id" => at.text("ID", value, &mut given.id)?,
            "name" => at.text("Name", value, &mut given.name)?,
            "description" => at.text("Description", value, &mut given.description)?,
            "roles" => return Ok(false),
            _ => return given.links.read(&at, key, value),
        }
        Ok(true)
    })?;
    Ok(given)
}

/// `PUT /v1/acl/role` and `PUT /v1/acl/role/:id`.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let given = body::read(&mut call, "Role decoding failed", Need::Required, decode).await?;
    let id = body::id_in_path(&call, &given.id, "Role ID")?;
    super::primary::go(&mut call).await?;
    scope::write(&call, |scope| plan(scope, &given, &id)).await
}

/// `DELETE /v1/acl/role/:id`.
pub async fn delete(mut call: Call) -> Result<Answer, Problem> {
    super::primary::go(&mut call).await?;
    scope::delete(&call, Kind::Role, "role ID", |_, _| Ok(())).await
}

fn plan(scope: &Scope, given: &Given, id: &str) -> Result<Change, Stop> {
    if !is_name(&given.name, MAX_NAME) {
        let why = match given.name.is_empty() {
            true => "no Name is set",
            false => "invalid Name. Only alphanumeric characters, '-' and '_' are allowed",
        };
        return Err(Problem::Invalid(format!("Invalid Role: {why}")).into());
    }
    let old = scope.to_update(Kind::Role, "Role", id)?.and_then(links::id_of);
    let id = old.unwrap_or_else(Uuid::new_v4);
    scope.check_name(&Kind::Role.key(id), Kind::Role, &given.name, old.is_none())?;
    let name = given.name.clone();
    let description = given.description.clone();
    let role = Role { id, name, description, links: given.links.resolve(scope, Kind::Role)? };
    scope.put(Object::Role(role), old.is_none(), None)
}
