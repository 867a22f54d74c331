//! Every reader, on each kind of machine.

use super::ContainerRequest::{Other, Registration};
use super::*;
use doubles::FakeCatalog;

const READS_ALL: &str =
    r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" } "#;

/// An agent whose tokens have the names of their uses as secrets.
fn agent(is_joined: bool, uses: &[TokenUse]) -> AgentTokens {
    let tokens = AgentTokens::default();
    for of in uses {
        tokens.set(*of, Token::new(name(*of)));
    }
    if is_joined {
        tokens.mark_as_joined();
    }

    tokens
}

fn name(of: TokenUse) -> &'static str {
    if of == TokenUse::Registration { "grants" } else { of.names()[0] }
}

fn secrets(chosen: &ReaderTokens) -> String {
    Vec::from_iter(chosen.all().map(|token| token.secret().0.as_str())).join("+")
}

#[test]
fn every_reader_has_its_token() {
    use Reader::*;

    let machines = [
        agent(true, &[TokenUse::Agent, TokenUse::Dns]),
        agent(true, &TokenUse::ALL),
        agent(false, &TokenUse::ALL),
        // `operator secure` gives a node a certificate, but no tokens.
        agent(true, &[TokenUse::Default]),
    ];

    for reader in [ApiClient, Dns, Sink, Template, Watch, Containers] {
        // The `match` has no default, so a new reader does not compile without its row.
        let expected = match reader {
            ApiClient => ["", "default", "default", "default"],
            Dns => ["dns", "dns", "dns", "default"],
            Sink => ["dns", "dns", "default", "default"],
            Template | Watch => ["dns", "dns+grants", "default", "default"],
            Containers => ["dns", "dns", "grants", ""],
        };

        for (machine, expected) in machines.iter().zip(expected) {
            assert_eq!(secrets(&machine.choose(reader, &Token::default())), expected, "{reader:?}");
            assert_eq!(secrets(&machine.choose(reader, &Token::new("own"))), "own", "{reader:?}");
        }
    }
}

#[test]
fn grants_add_to_what_a_template_reads_and_take_nothing_away() {
    let catalog = FakeCatalog::new(catalog::Acl::DENY);
    catalog.add_token("dns", READS_ALL);
    let template = agent(true, &TokenUse::ALL).choose(Reader::Template, &Token::default());

    let without_grants = template.permissions(&catalog.access().reader.view());
    assert!(without_grants.reads_registry() && !without_grants.key_read("app"));

    catalog
        .add_token("grants", r#"key "app" { policy = "read" } service "db" { policy = "deny" }"#);
    let view = catalog.access().reader.view();
    let permissions = template.permissions(&view);

    assert!(permissions.reads_registry() && permissions.service_read("db"));
    assert!(permissions.key_read("app"));
    assert!(!permissions.key_read("other") && !permissions.service_write("db"));
    assert_ne!(permissions, view.authorizer(&Token::new("grants")), "they must share no cache");
}

#[test]
fn containers_use_the_grants_only_to_register() {
    let view = FakeCatalog::new(catalog::Acl::DENY).access().reader.view();
    let machine = agent(true, &[TokenUse::Dns]);
    let early = machine.for_containers();
    machine.set(TokenUse::Registration, Token::new("grants"));
    let late = machine.for_containers();

    for (token, request, expected) in [
        (&early, Other, "dns"),
        (&early, Registration, "dns"),
        (&late, Other, "dns"),
        (&late, Registration, "grants"),
    ] {
        assert!(machine.is_of_containers(token));
        assert_eq!(machine.behind_containers(token, request, &view), Token::new(expected));
    }

    for other in ["", "dns", "grants"] {
        assert!(!machine.is_of_containers(&Token::new(other)), "{other}");
    }
    assert_eq!(agent(true, &TokenUse::ALL).for_containers(), late, "a restart keeps it");
    assert_eq!(agent(false, &TokenUse::ALL).for_containers(), Token::new("grants"));
}

#[test]
fn containers_never_get_a_management_token_of_dns() {
    let catalog = FakeCatalog::new(catalog::Acl::DENY);
    catalog.add_token("dns", r#"acl = "write""#);
    let view = catalog.access().reader.view();

    for machine in [agent(true, &[TokenUse::Dns]), agent(true, &TokenUse::ALL)] {
        let token = machine.behind_containers(&machine.for_containers(), Other, &view);

        assert!(!view.authorizer(&token).acl_read());
    }
}
