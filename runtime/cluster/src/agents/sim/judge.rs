//! Compares agents with the log.
//!
//! - An agent's index never falls.
//! - For each token that an agent knows, it has the permissions and the readable rows of the log at that index.
//! - When all is well again, an agent has the newest rows without being asked, and none that its tokens may not read.

use super::world::{Agent, ROWS, TEAMS, World, key_of, pinned, service_of, token_of};
use catalog::{Authorizer, View};
use model::Index;
use std::collections::BTreeMap;

/// What the judge remembers.
#[derive(Default)]
pub struct Judge {
    /// The last index of each agent.
    indexes: BTreeMap<usize, Index>,
    /// How many rows were found equal, which shows that a run has judged something.
    pub compared: usize,
}

/// The held rows of a view that a reader may see, as texts by their names.
type Rows = BTreeMap<String, Vec<String>>;

impl Judge {
    /// Checks what must hold at any moment.
    pub fn observe(&mut self, world: &World) -> Result<(), String> {
        for (number, agent) in world.agents.iter().enumerate() {
            let view = agent.reader().view();
            let index = view.index();
            if self.indexes.insert(number, index) > Some(index) {
                return Err(format!("agent {number} has gone back to index {}", index.0));
            }

            let truth = world.log.view_at(index).ok_or("an agent has an unknown index")?;
            for team in TEAMS.into_iter().filter(|team| knows(&view, team)) {
                self.compare(&view, truth, team).map_err(|why| format!("agent {number}: {why}"))?;
            }
        }
        Ok(())
    }

    /// Checks what must hold when the last mishap is long over.
    pub fn conclude(&mut self, world: &World) -> Result<(), String> {
        for (number, agent) in world.agents.iter().enumerate() {
            self.is_current(agent, &world.log.view())
                .map_err(|why| format!("agent {number}: {why}"))?;
        }
        Ok(())
    }

    fn is_current(&mut self, agent: &Agent, truth: &View) -> Result<(), String> {
        let view = agent.reader().view();
        if view.index() != truth.index() || view.require(pinned()).is_err() {
            return Err(format!("it has stopped at index {}", view.index().0));
        }

        let teams = agent.presented.iter().copied().chain([agent.configured]);
        let mut permissions = Vec::new();
        for team in teams.filter(|team| knows(truth, team)) {
            self.compare(&view, truth, team)?;
            permissions.push(truth.authorizer(&token_of(team)));
        }

        let is_allowed = |team: &str| permissions.iter().any(|it| may_read(it, team));
        let forbidden = rows(&view, |team| !is_allowed(team));
        match forbidden.iter().find(|(_, rows)| !rows.is_empty()) {
            Some((name, _)) => Err(format!("it holds {name}, which none of its tokens may read")),
            None => Ok(()),
        }
    }

    fn compare(&mut self, view: &View, truth: &View, team: &str) -> Result<(), String> {
        let at = view.index().0;
        let permissions = truth.authorizer(&token_of(team));
        if view.authorizer(&token_of(team)).fingerprint() != permissions.fingerprint() {
            return Err(format!("{team} has other permissions than in the log at index {at}"));
        }

        let expected = rows(truth, |other| may_read(&permissions, other));
        for (name, held) in rows(view, |other| may_read(&permissions, other)) {
            if held != expected[&name] {
                let expected = &expected[&name];
                return Err(format!("at index {at}, {name} is {held:?} instead of {expected:?}"));
            }
            self.compared += held.len();
        }
        Ok(())
    }
}

fn knows(view: &View, team: &str) -> bool {
    view.authorizer(&token_of(team)).accessor().is_some()
}

/// A policy allows either all rows of a team or none.
fn may_read(permissions: &Authorizer, team: &str) -> bool {
    permissions.service_read(team)
}

fn rows(view: &View, is_selected: impl Fn(&str) -> bool) -> Rows {
    let mut rows = Rows::new();
    for team in TEAMS.into_iter().filter(|team| is_selected(team)) {
        for number in 0..ROWS {
            if let Ok(found) = view.kv(&key_of(team, number)) {
                let texts = found.value.iter().map(|row| format!("{row:?}"));
                rows.insert(format!("the key {team}/{number}"), texts.collect());
            }
        }

        if let Ok(found) = view.service(&service_of(team)) {
            let texts = found.iter().map(|offer| format!("{:?}", offer.instance));
            rows.insert(format!("the service {team}"), texts.collect());
        }
    }
    rows
}
