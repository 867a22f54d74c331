//! `DELETE /v1/rutter/flapping/SERVICE@NODE`: releases instances that are withheld because they flap.
//!
//! It only removes their checks (`catalog/damping`). The leader finds that in the history, and counts from zero.

use super::drain::write_for_subject;
use api::{FlappingRelease, ReleasedInstance};
use catalog::Command;
use model::Tenant;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Releases the instances, and returns for each whether it was withheld.
pub async fn release(call: Call) -> Result<Answer, Problem> {
    let mut instances = Vec::new();
    write_for_subject(&call, |view, row| {
        let check = view.damping(Tenant::DEFAULT, row);
        instances.push(ReleasedInstance {
            node: row.node.to_string(),
            id: row.id.to_string(),
            service: row.service.to_string(),
            was_withheld: check.is_some(),
        });
        Vec::from_iter(check.map(|it| Command::RemoveCheck(it.node.clone(), it.id.clone())))
    })
    .await?;
    Ok(Answer::json(&FlappingRelease { instances }))
}
