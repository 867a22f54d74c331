//! Random lives of machines. After each event, what a machine can really do is compared with a simple model.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::setup::{Machine, Site};
use testkit::rng::Rng;
use testkit::scheduled;

use super::{SETTINGS, is_valid, join_again, refused, saved_token};

/// The flags that name the rights.
const RIGHTS: [&str; 3] = ["-service=web", "-service=db", "-policy=settings"];

/// What happens to a machine, or to the cluster.
#[derive(Debug, Clone, Copy)]
enum Event {
    JoinWithOldInvitation,
    JoinWithNewInvitation,
    Grant,
    Revoke,
    Replace,
    Remove,
    Rotate,
    Save,
    Restore,
}

const EVENTS: [Event; 12] = [
    Event::JoinWithOldInvitation,
    Event::JoinWithOldInvitation,
    Event::JoinWithOldInvitation,
    Event::JoinWithNewInvitation,
    Event::Grant,
    Event::Revoke,
    Event::Revoke,
    Event::Replace,
    Event::Remove,
    Event::Rotate,
    Event::Save,
    Event::Restore,
];

#[derive(Debug, Clone)]
struct Invitation {
    text: String,
    rights: BTreeSet<&'static str>,
    step: u32,
}

/// What a machine's name should be entitled to. Times are the numbers of steps.
#[derive(Debug, Default)]
struct Model {
    /// `None` while no machine with this name is admitted.
    rights: Option<BTreeSet<&'static str>>,
    revoked: BTreeMap<&'static str, u32>,
    removed: Option<u32>,
}

impl Model {
    /// Returns whether the invitation admits the machine.
    fn join(&mut self, invitation: &Invitation) -> bool {
        if self.removed.is_some_and(|step| step > invitation.step) {
            return false;
        }

        self.removed = None;
        self.rights.get_or_insert_default();
        for right in &invitation.rights {
            if self.revoked.get(right).is_none_or(|step| *step < invitation.step) {
                self.grant(right);
            }
        }
        true
    }

    fn grant(&mut self, right: &'static str) {
        self.rights.get_or_insert_default().insert(right);
        self.revoked.remove(right);
    }

    fn revoke(&mut self, right: &'static str, step: u32) {
        self.rights.get_or_insert_default().remove(right);
        self.revoked.insert(right, step);
    }
}

/// A client agent or a laptop.
struct Subject {
    name: &'static str,
    is_laptop: bool,
    machine: Machine,
    model: Model,
    invitations: Vec<Invitation>,
    /// The tokens that must never work again.
    ended_tokens: Vec<String>,
}

impl Subject {
    fn invite(&mut self, server: &Machine, rng: &mut Rng, step: u32) -> Result<Invitation> {
        let rights = BTreeSet::from_iter(RIGHTS.into_iter().filter(|_| !rng.one_in(3)));
        let mut arguments = vec!["invite", "-uses=unlimited"];
        arguments.extend(&rights);
        if self.is_laptop {
            arguments.push("-user");
        }

        let invitation = Invitation { text: server.rutter(&arguments)?, rights, step };
        self.invitations.push(invitation.clone());
        Ok(invitation)
    }

    fn join(&mut self, invitation: &Invitation) -> Result<()> {
        let joined = if self.is_laptop {
            self.machine.rutter(&["join", &invitation.text]).map(drop)
        } else if self.model.rights.is_some() {
            join_again(&self.machine, &invitation.text).map(drop)
        } else {
            self.machine.join(&invitation.text, &[])
        };

        if self.model.join(invitation) { joined } else { refused(joined, "an operator removed") }
    }

    /// Another machine takes the name.
    fn replace(&mut self, invitation: &Invitation) -> Result<()> {
        self.ended_tokens.push(saved_token(&self.machine)?);
        self.model.rights = None;

        self.machine.rutter(&["leave"])?;
        self.machine.kill();
        fs::remove_dir_all(self.machine.dir())?;
        fs::remove_dir_all(self.machine.home().join(".config"))?;
        self.join(invitation)
    }

    fn remove(&mut self, server: &Machine, step: u32) -> Result<()> {
        self.ended_tokens.push(saved_token(&self.machine)?);
        self.model.rights = None;
        self.model.removed = Some(step);

        server.rutter(&["nodes", "remove", "-force", self.name]).map(drop)
    }

    /// Whether a write that needs this right succeeds on the machine.
    fn can(&self, right: &str) -> Result<bool> {
        let written = match right.strip_prefix("-service=") {
            Some(service) => {
                // A laptop has no agent whose address the instance could get.
                let name = format!("-name={service}");
                self.machine.rutter(&["services", "register", &name, "-address=10.0.0.9"])
            }
            None => self.machine.rutter(&["kv", "put", "settings/probe", "1"]),
        };

        if written.is_ok() {
            return Ok(true);
        }
        refused(written, "lacks permission").map(|()| false)
    }

    fn compare(&self, server: &Machine) -> Result<()> {
        for token in &self.ended_tokens {
            ensure!(!is_valid(server, token)?, "a former token of {} works", self.name);
        }

        let Some(rights) = &self.model.rights else { return Ok(()) };
        eventually(&format!("the rights {rights:?} on {}", self.name), || {
            for right in RIGHTS {
                ensure!(self.can(right)? == rights.contains(right), "{right} differs");
            }
            Ok(())
        })
    }
}

fn happen(
    event: Event,
    subject: &mut Subject,
    server: &Machine,
    rng: &mut Rng,
    step: u32,
) -> Result<()> {
    let old = subject.invitations[rng.below(subject.invitations.len() as u64) as usize].clone();
    let right = rng.pick(&RIGHTS);
    let is_admitted = subject.model.rights.is_some();

    match event {
        Event::JoinWithOldInvitation => subject.join(&old),
        Event::Grant if is_admitted => {
            subject.model.grant(right);
            server.rutter(&["nodes", "grant", subject.name, right]).map(drop)
        }
        Event::Revoke if is_admitted => {
            subject.model.revoke(right, step);
            server.rutter(&["nodes", "revoke", subject.name, right]).map(drop)
        }
        Event::Replace if is_admitted && !subject.is_laptop => subject.replace(&old),
        Event::Remove if is_admitted => subject.remove(server, step),
        Event::Rotate => server.rutter(&["connect", "ca", "rotate"]).map(drop),
        Event::Save => server.rutter(&["snapshot", "save", "backup.snap"]).map(drop),
        Event::Restore => server.rutter(&["snapshot", "restore", "backup.snap"]).map(drop),
        // A machine that is not admitted can do nothing else.
        Event::JoinWithNewInvitation
        | Event::Grant
        | Event::Revoke
        | Event::Replace
        | Event::Remove => {
            let new = subject.invite(server, rng, step)?;
            subject.join(&new)
        }
    }
}

fn live(seed: u64) -> Result<()> {
    let mut rng = Rng::new(seed);
    let site = Site::new()?;
    let server = site.first_server()?;
    server.rutter(&["acl", "policy", "create", "-name=settings", SETTINGS])?;

    let mut subjects = Vec::new();
    for (name, number) in ["a1", "a2", "laptop"].into_iter().zip(2..) {
        let mut subject = Subject {
            name,
            is_laptop: name == "laptop",
            machine: site.machine(name, number)?,
            model: Model::default(),
            invitations: Vec::new(),
            ended_tokens: Vec::new(),
        };
        let first = subject.invite(&server, &mut rng, 0)?;
        subject.join(&first)?;
        subjects.push(subject);
    }
    server.rutter(&["snapshot", "save", "backup.snap"])?;

    let mut story = Vec::new();
    for step in 1..=scheduled::size(12, 80) {
        let event = rng.pick(&EVENTS);
        let nth = rng.below(subjects.len() as u64) as usize;
        story.push(format!("{step}: {event:?} {}", subjects[nth].name));

        let happened = happen(event, &mut subjects[nth], &server, &mut rng, step);
        let compared =
            happened.and_then(|()| subjects.iter().try_for_each(|it| it.compare(&server)));
        compared.with_context(|| {
            format!(
                "{}\n{:?}\n{}",
                story.join("\n"),
                subjects[nth].model,
                subjects[nth].machine.log()
            )
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_machine_has_exactly_the_rights_of_the_model() -> Result<()> {
    for seed in scheduled::seeds(0..1, 3) {
        live(seed).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}
