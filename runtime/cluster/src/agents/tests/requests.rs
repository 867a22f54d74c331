//! Random requests of an agent.

use super::server::{OWN_NODE, TEAMS, id, rows};
use crate::protocol::agents::{Follow, Operation, Tokens, Write, encode_interests};
use catalog::acl::Change;
use catalog::{
    Claim, Command, Entry, HistoryLimits, Interest, KvRowKey, NodeKey, RowName, Selection,
    ServiceKey, TakeLease,
};
use fastrand::Rng;
use model::acl::Kind;
use model::{Author, KvKey, Owner, Tenant, Timestamp};

fn name(dice: &mut Rng) -> &'static str {
    dice.choice([TEAMS[0], TEAMS[1], TEAMS[2], OWN_NODE]).unwrap()
}

/// A request, and whether no team may send it.
pub fn random(dice: &mut Rng, step: u64, tokens: Tokens) -> (Operation, bool) {
    match dice.u8(..12) {
        0 => (of_operator(dice), true),
        1 => (Operation::Renew(id(name(dice)).as_bytes().to_vec().into()), false),
        2..5 => (follow(step, &[interest(dice), interest(dice)], tokens), false),
        _ => (write(dice), false),
    }
}

/// The first request of an agent.
pub fn follow(agent: u64, requested: &[Interest], tokens: Tokens) -> Operation {
    let requested = encode_interests(requested);
    let tokens = Some(tokens);
    Operation::Follow(Follow {
        agent,
        sequence: 1,
        is_first: true,
        requested,
        tokens,
        ..Follow::default()
    })
}

fn interest(dice: &mut Rng) -> Interest {
    use Interest::*;
    let tenant = Tenant::DEFAULT;
    let name = name(dice);
    let tables = [Registry, Checks, Sessions, Queries, ConfigEntries, Secrets].map(|of| of(tenant));
    let others = [
        Everything,
        History,
        Node(NodeKey::new(tenant, &name.into())),
        Service(ServiceKey::new(tenant, &name.into())),
        Key(KvRowKey::new(tenant, name.as_bytes())),
        Kv(KvRowKey::new(tenant, b"")),
        Session(tenant, id(name)),
        Owner(tenant, model::Owner::http()),
    ];
    dice.choice([&tables[..], &others].concat()).unwrap()
}

fn write(dice: &mut Rng) -> Operation {
    let commands = (0..dice.u8(1..3))
        .map(|_| if dice.u8(..4) == 0 { transaction(dice) } else { command(dice) })
        .collect();
    let soon = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + 50_000;
    let entry = Entry {
        author: Author { actor: "forged".into(), ..Author::default() },
        owner: Owner::new(
            dice.choice([
                "http",
                "http",
                "agent/own",
                "agent/own",
                "agent/red",
                "leader",
                "source/k/n",
            ])
            .unwrap(),
        ),
        claim: if dice.bool() { Claim::Explicit } else { Claim::Reconcile },
        first_tried: dice.bool().then_some(Timestamp(soon)),
        ..Entry::new(Timestamp(soon), commands)
    };
    Operation::Write(Write {
        entry: catalog::format::encode_entry(&entry),
        is_repeated: dice.bool(),
    })
}

fn command(dice: &mut Rng) -> Command {
    let first = name(dice);
    let names @ [name, node, key] = [(); 3].map(|()| if dice.bool() { first } else { name(dice) });
    let others = [
        Command::RemoveNode(node.into()),
        Command::RemoveInstance(node.into(), key.into()),
        Command::RemoveCheck(node.into(), key.into()),
        Command::KvDelete(KvKey::new(name.as_bytes()), None),
        Command::KvDeleteTree(KvKey::new(b"")),
        Command::DestroySession(id(key)),
        Command::ExpireSession(id(key)),
        Command::RemoveQuery(id(key)),
        Command::RemoveConfigEntry {
            kind: "service-defaults".into(),
            name: name.into(),
            unchanged: None,
        },
        Command::Acl(Change::Remove(Kind::Policy.key(id(key))).into()),
        Command::Acl(Change::Remove(Kind::AgentRules.key("")).into()),
        Command::SetHistoryLimits(HistoryLimits { entries: 1, ..HistoryLimits::default() }),
        Command::TakeLease(TakeLease { holder: None, expected: None, tenure: None }),
    ];
    if dice.u8(..3) > 0 { dice.choice(rows(names, "changed")) } else { dice.choice(others) }
        .unwrap()
}

fn transaction(dice: &mut Rng) -> Command {
    let name = name(dice);
    let rows = [
        RowName::Kv(KvKey::new(name.as_bytes())),
        RowName::NodeId(id(name)),
        RowName::Instance(name.into(), name.into()),
        RowName::Check(name.into(), name.into()),
    ];
    let shows = if dice.bool() {
        dice.choice(rows).map(Selection::Row)
    } else {
        Some(Selection::KvTree(KvKey::new(b"")))
    };
    Command::Transact(vec![catalog::Operation {
        expects: None,
        does: dice.bool().then(|| command(dice).into()),
        shows,
    }])
}

fn of_operator(dice: &mut Rng) -> Operation {
    use crate::protocol::authority::{Operation as OfAuthority, Signing};
    let of_authority =
        |it| Operation::Authority(crate::protocol::authority::Request { operation: Some(it) });
    let of_datacenters =
        |it| Operation::Datacenters(crate::protocol::federation::Request { operation: Some(it) });
    let all = [
        Operation::Save(Default::default()),
        Operation::AdmitBackup(Default::default()),
        Operation::SecretReplacedAt(()),
        Operation::OpenBackup(Default::default()),
        Operation::KeepBackupKeys(Default::default()),
        Operation::KeepsAccess(Default::default()),
        Operation::ListServers(()),
        Operation::ListFindings(()),
        Operation::ReadAutopilot(true),
        Operation::RemoveServer(Default::default()),
        Operation::TransferLeadership(Default::default()),
        of_authority(OfAuthority::Configure(Default::default())),
        of_authority(OfAuthority::Sign(Signing { service: "vault".into(), ..Signing::default() })),
        of_authority(OfAuthority::Sign(Signing {
            node: "server".into(),
            digest: vec![0; 32],
            ..Signing::default()
        })),
        of_datacenters(crate::protocol::federation::Operation::Keys(Default::default())),
        of_datacenters(crate::protocol::federation::Operation::Fire(Vec::new())),
    ];
    dice.choice(all).unwrap()
}
