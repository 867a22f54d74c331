//! Write requests of clients: they create, change, scale, restart and delete apps, and kill tasks.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::render;
use crate::cluster::Handle;
use crate::http::{Reply, Request};

/// Handles a write request.
pub(super) fn write(cluster: &Handle, request: &Request) -> Reply {
    let body = match serde_json::from_slice::<Value>(&request.body) {
        _ if request.body.is_empty() => Value::Null,
        Ok(body) => body,
        Err(error) => return Reply::message(400, &format!("Invalid JSON: {error}")),
    };
    let method = request.method.as_str();
    let path = request.path.trim_end_matches('/');
    match (method, path, path.strip_prefix("/v2/apps/")) {
        ("POST", "/v2/apps", _) => create(cluster, body),
        ("POST", "/v2/tasks/delete", _) => kill_all(cluster, &body["ids"]),
        ("PUT", _, Some(app)) => change(cluster, &absolute(app), body),
        ("POST", _, Some(path)) => match path.strip_suffix("/restart") {
            Some(app) => restart(cluster, &absolute(app)),
            None => Reply::message(404, "HTTP 404 Not Found"),
        },
        ("DELETE", _, Some(path)) => match path.rsplit_once("/tasks/") {
            Some((_, task)) => kill(cluster, task),
            None => delete(cluster, &absolute(path)),
        },
        _ => Reply::message(405, "HTTP 405 Method Not Allowed"),
    }
}

fn restart(cluster: &Handle, id: &str) -> Reply {
    match cluster.restart(id) {
        Ok(()) => deployment(200),
        Err(error) => Reply::message(404, &error.to_string()),
    }
}

fn absolute(app: &str) -> String {
    format!("/{}", app.trim_matches('/'))
}

fn create(cluster: &Handle, definition: Value) -> Reply {
    let id = super::definition::id(&definition);
    if let Some(id) = id.as_ref().ok().filter(|id| cluster.world().apps.contains_key(*id)) {
        return Reply::message(409, &format!("An app with id [{id}] already exists."));
    }
    match cluster.put(definition) {
        Ok(id) => {
            let world = cluster.world();
            Reply::json(201, &render::app(&world, &world.apps[&id]))
        }
        Err(refused) => invalid(&refused.to_string()),
    }
}

fn change(cluster: &Handle, id: &str, mut definition: Value) -> Reply {
    definition["id"] = json!(id);
    let is_new = !cluster.world().apps.contains_key(id);
    match cluster.put(definition) {
        Ok(_) => deployment(if is_new { 201 } else { 200 }),
        Err(refused) => invalid(&refused.to_string()),
    }
}

fn delete(cluster: &Handle, id: &str) -> Reply {
    match cluster.delete(id) {
        true => deployment(200),
        false => Reply::message(404, &format!("App '{id}' does not exist")),
    }
}

fn kill(cluster: &Handle, task: &str) -> Reply {
    match cluster.kill(task) {
        Ok(()) => deployment(200),
        Err(error) => Reply::message(404, &error.to_string()),
    }
}

fn kill_all(cluster: &Handle, ids: &Value) -> Reply {
    let ids = ids.as_array().into_iter().flatten().filter_map(Value::as_str);
    // As in Marathon, it is no error if a task has already ended.
    ids.for_each(|task| drop(cluster.kill(task)));
    deployment(200)
}

fn deployment(status: u16) -> Reply {
    let version = format!("{:.3}", Timestamp::now());
    let id = uuid::Uuid::new_v4().to_string();
    Reply::json(status, &json!({ "version": version, "deploymentId": id }))
}

fn invalid(refused: &str) -> Reply {
    let details = json!([{ "path": "/", "errors": [refused] }]);
    Reply::json(422, &json!({ "message": "Object is not valid", "details": details }))
}
