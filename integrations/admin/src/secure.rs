//! `/v1/rutter/secure`: the steps of `rutter operator secure`.

use api::{NodeFiles, SecuringMember, SecuringProgress};
use catalog::Command;
use catalog::acl::voucher;
use rutter_core::Securing;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use std::time::Duration;

/// How long the files of a new node wait for its voucher.
const VOUCHER_LIMIT: Duration = Duration::from_secs(5);

fn problem(error: rutter_core::SecuringError) -> Problem {
    Problem::Invalid(error.to_string())
}

pub fn securing(call: &Call) -> Result<Arc<dyn Securing>, Problem> {
    let securing = call.context.lifecycle.securing();
    securing.ok_or_else(|| {
        Problem::invalid("this server runs without gossip, because its port is in use")
    })
}

/// A step can lock everyone else out, and the files let a node join.
pub fn must_manage(call: &Call) -> Result<(), Problem> {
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
    let mut files = securing(&call)?.files_for_new_node(is_server).await.map_err(problem)?;
    if !is_server && let Some(secret) = store_voucher(&call).await {
        files.insert(0, (voucher::FILE.to_owned(), secret));
    }

    let files = files.into_iter().map(|(path, text)| (path, text.into()));
    Ok(Answer::json(&NodeFiles(files.collect())))
}

/// Records that an operator has authorised a new agent, and returns the secret with which the agent proves that.
///
/// A failure is no error: only a reinstalled host needs the voucher, and a repair must work without a leader.
async fn store_voucher(call: &Call) -> Option<String> {
    let access = call.here();
    rutter_core::await_election(&*access.reader).await;
    if !access.reader.contact().has_leader {
        return None;
    }

    let secret = uuid::Uuid::new_v4().to_string();
    let commands = vec![Command::Acl(voucher::create(&secret, access.reader.now()).into())];
    let permissions = call.authorizer();
    let written =
        tokio::time::timeout(VOUCHER_LIMIT, call.write(access, &permissions, commands, "")).await;

    matches!(written, Ok(Ok(true))).then_some(secret)
}
