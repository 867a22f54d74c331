//! Lists, reads and renders the templated policies, which are built in.

use super::body::{self, Need};
use super::scope::{self, Scope};
use super::{admit, links, shape};
use catalog::acl::templates::{self, Template};
use gocompat::quote;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Map, Value, json};

/// The JSON schema of the variables of a template that has one.
const SCHEMA: &str = r#"{"type": "object", "required": ["name"], "properties": {"name": {"type": "string", "minLength": 1}}}"#;

fn describe(template: &Template) -> Value {
    json!({
        "TemplateName": template.name,
        "Schema": if template.has_variable() { SCHEMA } else { "" },
        "Template": template.text("{{.Name}}"),
        "Description": template.description,
    })
}

/// Responds to a caller who may read ACLs.
async fn respond(
    call: &Call,
    response: impl Fn(&Scope) -> Result<Value, Problem>,
) -> Result<Answer, Problem> {
    admit(call)?;
    let response =
        scope::evaluate(call, |scope| Ok(scope.must_read().and_then(|()| response(scope))?));
    Ok(Answer::json(&response.await?))
}

/// `GET /v1/acl/templated-policies`.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let all: Map<_, _> =
        templates::ALL.iter().map(|one| (one.name.to_owned(), describe(one))).collect();
    respond(&call, |_| Ok(all.clone().into())).await
}

/// `GET /v1/acl/templated-policy/name/:name`.
pub async fn read(call: Call) -> Result<Answer, Problem> {
    respond(&call, |_| {
        let name = call.required_name("templated policy Name")?;
        let absent = || Problem::Bad(format!("Invalid templated policy Name: {name}"));
        templates::named(&name).map(describe).ok_or_else(absent)
    })
    .await
}

/// `POST /v1/acl/templated-policy/preview/:name`.
pub async fn preview(mut call: Call) -> Result<Answer, Problem> {
    let variable =
        body::read(&mut call, "Failed to decode request body", Need::Optional, links::variable);
    let variable = variable.await?;
    respond(&call, |scope| {
        let name = call.required_name("templated policy Name")?;
        let shown = quote(&name);
        let absent = || Problem::Bad(format!("templated policy {shown} does not exist"));
        let template = templates::named(&name).ok_or_else(absent)?;
        let invalid =
            |why| Problem::Bad(format!("validation error for templated policy: {shown}: {why}"));
        links::check_variable(template, &variable).map_err(invalid)?;
        Ok(shape::synthetic(scope.objects, template, &variable, &[]))
    })
    .await
}
