//! Clients that hold locks. Each records only the time for which the cluster's responses prove that it was the holder.

use anyhow::{Context, Result};
use blackbox::wait::let_pass;
use serde_json::json;

use super::PAUSE;
use super::keys::{ROUND, put, request};
use crate::background::repeat;
use crate::cast::Node;
use crate::chronicle::{Lock, SESSION_TTL, Tenure};
use crate::stage::Stage;

/// How often a holder of the contended lock renews its session before it lets the others have a turn.
const RENEWALS: usize = 4;

/// Competes for the contended lock for the rest of the day.
pub(super) fn take_turns(stage: Stage, node: Node) -> Result<()> {
    repeat(ROUND, || {
        let mut tenure = wait_for(stage, node, Lock::Contended);

        for _ in 0..RENEWALS {
            let_pass(PAUSE);

            let sent = stage.diary.now();
            if renew(stage, &tenure.session).is_ok() {
                tenure.renewed = Some(sent);
            }
        }

        // If this fails, the TTL frees the lock.
        let _ = request(stage, "PUT", &format!("/v1/session/destroy/{}", tenure.session), "");

        stage.diary.chronicle().store.tenures.push(tenure);
        Ok(())
    })
}

/// Takes a lock whenever it is free, and neither renews its session nor releases it.
pub(super) fn take_and_keep(stage: Stage, node: Node, lock: Lock) -> Result<()> {
    repeat(SESSION_TTL, || {
        let tenure = wait_for(stage, node, lock);

        stage.diary.chronicle().store.tenures.push(tenure);
        Ok(())
    })
}

fn wait_for(stage: Stage, node: Node, lock: Lock) -> Tenure {
    loop {
        match wait_with_one_session(stage, node, lock) {
            Ok(tenure) => return tenure,
            Err(_) => let_pass(PAUSE),
        }
    }
}

/// Requests a lock until it is granted, or until the session cannot be renewed.
fn wait_with_one_session(stage: Stage, node: Node, lock: Lock) -> Result<Tenure> {
    let session = create_session(stage, lock)?;

    // The other locks are rarely free, and each request is a write.
    let pause = if lock == Lock::Contended { ROUND } else { SESSION_TTL };

    loop {
        let requested = stage.diary.now();
        if put(stage, &format!("{}?acquire={session}", lock.key())).is_ok() {
            let acquired = stage.diary.now();
            return Ok(Tenure { lock, node, session, requested, acquired, renewed: None });
        }

        let_pass(pause);
        renew(stage, &session)?;
    }
}

fn create_session(stage: Stage, lock: Lock) -> Result<String> {
    let mut session = json!({ "LockDelay": "1ms" });
    if !matches!(lock, Lock::OfMachine(_)) {
        session["TTL"] = format!("{}s", SESSION_TTL.as_secs()).into();
    }

    let response = request(stage, "PUT", "/v1/session/create", &session.to_string())?;
    let created = response.expect_status(200)?.json()?;

    Ok(created["ID"].as_str().context("the session has no ID")?.to_owned())
}

fn renew(stage: Stage, session: &str) -> Result<()> {
    request(stage, "PUT", &format!("/v1/session/renew/{session}"), "")?.expect_status(200).map(drop)
}
