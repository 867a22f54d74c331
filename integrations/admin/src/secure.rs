//! `/v1/rutter/secure`: the steps of `rutter operator secure`.

use api::{NodeFiles, SecuringMember, SecuringProgress};
use rutter_core::Securing;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;

fn problem(error: rutter_core::SecuringError) -> Problem {
    Problem::Invalid(error.to_string())
}

fn securing(call: &Call) -> Result<Arc<dyn Securing>, Problem> {
    let securing = call.context.lifecycle.securing();
    securing.ok_or_else(|| {
        Problem::invalid("this server runs without gossip, because its port is in use")
    })
}

/// A step can lock everyone else out, and the files let a node join.
fn must_manage(call: &Call) -> Result<(), Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.acl_write(), "acl:write", "")?;
    Problem::unless(permissions.operator_write(), "operator:write", "")
}

/// `GET`: the steps of each member, and the next one.
pub async fn progress(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let progress = securing(&call)?.progress().await.map_err(problem)?;

    let members = progress.members.into_iter().map(|(name, done)| SecuringMember { name, done });
    Ok(Answer::json(&SecuringProgress { next: progress.next, members: members.collect() }))
}

/// `PUT step/:name`.
pub async fn run_step(call: Call) -> Result<Answer, Problem> {
    must_manage(&call)?;
    if !call.context.datacenters.remotes().is_empty() {
        let why = "other datacenters are joined, and would be cut off; give all of them certificates in files, and the same key";
        return Err(Problem::invalid(why));
    }
    securing(&call)?.advance(call.credential(), &call.name()).await.map_err(problem)?;
    Ok(Answer::empty())
}

/// `POST files/server` and `files/agent`: the texts by their paths.
pub async fn files(call: Call) -> Result<Answer, Problem> {
    must_manage(&call)?;
    let is_server = match call.name().as_str() {
        "server" => true,
        "agent" => false,
        _ => return Err(Problem::bad("a new node is a server or an agent")),
    };
    let files = securing(&call)?.files_for_new_node(is_server).await.map_err(problem)?;

    let files = files.into_iter().map(|(path, text)| (path, text.into()));
    Ok(Answer::json(&NodeFiles(files.collect())))
}
