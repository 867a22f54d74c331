//! The operations on the tags of namespaces and services.

use super::error::{Code, Error};
use super::scope::{NamespaceRow, Response, Scope, ServiceRow, Step};
use catalog::cloud_map::{Change, Tagged};
use model::Text;
use model::cloud_map::Tags;
use serde_json::{Value, json};

pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = resource(scope)?;
    let tags = service.as_ref().map_or(&namespace.tags, |service| &service.tags);
    let tags: Value =
        tags.iter().map(|(key, value)| json!({ "Key": key, "Value": value })).collect();
    Ok(Step::Respond(json!({ "Tags": tags })))
}

pub fn tag(scope: &Scope<'_>) -> Result<Step, Error> {
    change(scope, scope.input.tags(), Vec::new())
}

pub fn untag(scope: &Scope<'_>) -> Result<Step, Error> {
    change(scope, Tags::new(), scope.input.texts("TagKeys").map(Text::new).collect())
}

fn change(scope: &Scope<'_>, set: Tags, remove: Vec<Text>) -> Result<Step, Error> {
    let (namespace, service) = resource(scope)?;
    let (of, id) = match service {
        Some(service) => (Tagged::Service, service.id.clone()),
        None => (Tagged::Namespace, namespace.id.clone()),
    };
    let change = Change::ChangeTags { of, id, set, remove };
    scope.write(&namespace, scope.input.text("ResourceARN"), change, Response::Empty)
}

/// The namespace that the request's ARN names, or the service with its namespace.
fn resource(scope: &Scope<'_>) -> Result<(NamespaceRow, Option<ServiceRow>), Error> {
    let arn = scope.input.text("ResourceARN");
    let found = match arn.contains(":service/") {
        true => scope.service(arn).ok().map(|(namespace, service)| (namespace, Some(service))),
        false => scope.namespace(arn).ok().map(|namespace| (namespace, None)),
    };
    match found {
        Some(resource) if arn.starts_with("arn:") => Ok(resource),
        _ => Err(Error::new(
            Code::ResourceNotFoundException,
            format!("No namespace or service has the ARN {arn}"),
        )),
    }
}
