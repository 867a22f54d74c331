//! A use of an invitation is written completely or not at all, and survives a restore.

use crate::acl::entry_of;
use crate::golden::{check_entry, check_snapshot};
use crate::restores::restore;
use catalog::acl::{Change, InvitationChange, NewObject, Redemption, digest};
use catalog::{Entry, View, apply};
use model::acl::{
    Admission, Exclusion, Grant, Invitation, InvitationId, InvitedRole, IssuedToken, Kind, Object,
    Secret, Token, TokenPurpose,
};
use model::{Index, Tenant, Timestamp};
use uuid::Uuid;

const ID: InvitationId = InvitationId(7);
const REVOKE: Change = Change::Invitation(InvitationChange::Revoke(ID));

fn after(view: &View, changes: impl IntoIterator<Item = Change>) -> View {
    let entry = Entry { tenant: Tenant::DEFAULT, ..entry_of(changes) };
    apply(view, [(Index(view.index().0 + 1), entry)]).view
}

fn invited(adjust: impl FnOnce(&mut Invitation)) -> View {
    let mut invitation = Invitation { id: ID, digest: digest("secret"), ..Invitation::default() };
    adjust(&mut invitation);

    after(&View::default(), [Change::Create(Object::Invitation(invitation.into()), None)])
}

/// A redemption that a server has decided on this view. The machine's token has its number as the accessor.
fn redeem(view: &View, name: &str, machine: u128) -> Change {
    let accessor = Uuid::from_u128(machine);
    let admission = Admission {
        name: name.into(),
        digest: digest(&machine.to_string()),
        invitation: ID,
        tokens: vec![IssuedToken { purpose: TokenPurpose::Agent, accessor }],
        ..Admission::default()
    };
    let token = NewObject {
        object: Object::Token(Token { accessor, ..Token::default() }),
        secret: Some(Secret(format!("token {machine}").into())),
    };

    let redemption = Redemption { admission, objects: vec![token], checked_at: view.index() };
    Change::Invitation(InvitationChange::Redeem(redemption.into()))
}

#[track_caller]
fn check(view: &View, uses: u32, machines: &[u128]) {
    let objects = view.acl(Tenant::DEFAULT);
    let tokens = objects.all(Kind::Token).map(|row| row.token().unwrap().accessor.as_u128());
    let secrets = (10..20)
        .filter(|it| view.secret_of(Tenant::DEFAULT, Uuid::from_u128(*it)).unwrap().is_some());

    assert_eq!(objects.invitation(ID).unwrap().uses, uses);
    assert_eq!(Vec::from_iter(tokens), machines);
    assert_eq!(Vec::from_iter(secrets), machines);
    assert_eq!(objects.all(Kind::Admission).count(), machines.len());
}

#[test]
fn of_two_concurrent_redemptions_only_one_gets_the_last_use_or_the_name() {
    let once = invited(|it| it.max_uses = Some(1));
    check(&after(&once, [redeem(&once, "a", 10), redeem(&once, "b", 11)]), 1, &[10]);

    let open = invited(|_| {});
    check(&after(&open, [redeem(&open, "a", 10), redeem(&open, "b", 11)]), 2, &[10, 11]);
    check(&after(&open, [redeem(&open, "a", 10), redeem(&open, "A", 11)]), 1, &[10]);
}

#[test]
fn a_refused_redemption_writes_nothing() {
    let open = invited(|_| {});
    let exclusion = Object::Exclusion(Exclusion { node: "A".into(), ..Exclusion::default() });

    for view in [
        invited(|it| it.expires = Some(Timestamp(0))),
        invited(|it| it.grant.role = InvitedRole::Server),
        after(&open, [REVOKE]),
        after(&open, [Change::Create(exclusion, None)]),
    ] {
        check(&after(&view, [redeem(&open, "a", 10)]), 0, &[]);
    }

    // The second token collides with the first, which is noticed only after the use was counted.
    check(&after(&open, [redeem(&open, "a", 10), redeem(&open, "b", 10)]), 1, &[10]);
}

#[test]
fn the_tokens_of_a_replaced_machine_end_and_no_restore_revives_them() {
    let open = invited(|_| {});
    let backup = after(&open, [redeem(&open, "a", 10)]);
    let later = after(&backup, [redeem(&backup, "a", 11), redeem(&backup, "b", 12), REVOKE]);
    check(&later, 3, &[11, 12]);

    let restored = restore(&later, &backup);
    check(&restored, 3, &[11, 12]);
    assert!(restored.acl(Tenant::DEFAULT).invitation(ID).unwrap().revoked.is_some());

    check(&restore(&View::default(), &backup), 1, &[10]);
}

#[test]
fn a_late_cleanup_spares_the_next_machine_of_the_same_name() {
    let open = invited(|_| {});
    let first = after(&open, [redeem(&open, "a", 10)]);
    let key = Admission::key_of_node("a");
    let forget = Change::Invitation(InvitationChange::Forget { key, unchanged: first.index() });

    check(&after(&first, [forget.clone()]), 1, &[]);
    check(&after(&first, [redeem(&first, "a", 11), forget]), 2, &[11]);
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let view = invited(|it| {
        it.description = "group".into();
        it.grant =
            Grant { services: vec!["web".into()], is_load_balancer: true, ..Grant::default() };
        it.expires = Some(Timestamp(1 << 50));
        it.max_uses = Some(3);
        it.lineage = vec!["root".into()];
    });
    let key = Admission::key_of_node("a");
    let since = Some(Timestamp(5));
    let changes = [
        redeem(&view, "a", 10),
        REVOKE,
        Change::Invitation(InvitationChange::SetAbsent {
            key: key.clone(),
            unchanged: Index(2),
            since,
        }),
        Change::Invitation(InvitationChange::Forget { key, unchanged: Index(1) }),
    ];

    let entry = entry_of(changes.clone());
    check_entry(17, "entry-with-invitations.bin", &entry);

    let view = after(&view, changes);
    check_snapshot(17, "snapshot.bin", &view);
}
