//! Changes of a directory, and the sets that are published for them.

use super::changes::Due;
use super::*;
use crate::factory::Defined;
use rutter_core::{Published, Set, publishing};
use std::path::Path;
use tokio::sync::watch;

/// Replaces the agent's parser: the text of a file is the name of a service, or an error.
fn definitions(path: &Path) -> Defined {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    match text.strip_prefix("service ") {
        None => {
            Defined { diagnostics: vec![format!("{}:1: no", path.display())], ..Defined::default() }
        }
        Some(name) => {
            let mut service = model::Registration::default();
            service.instance.id = name.into();
            Defined { services: vec![service], ..Defined::default() }
        }
    }
}

fn shown(set: &Set) -> (Vec<String>, Vec<String>, bool) {
    let instance =
        |one: &rutter_core::Listed| format!("{}@{}", one.registration.instance.id, one.host);
    let diagnostic = |one: &Finding| one.cause.to_owned();
    let instances = set.instances().map(instance).collect();
    (instances, set.diagnostics().iter().map(diagnostic).collect(), set.is_partial())
}

fn read(directory: &mut Directory) -> Result<Set, Finding> {
    let complete = directory.scan()?.into_keys().collect();
    directory.read(&Due { complete, ..Due::default() })
}

#[track_caller]
fn check(directory: &mut Directory, instances: &[&str], diagnostics: &[&str], is_partial: bool) {
    let set = read(directory).expect("the directory can be read");
    let expected = |all: &[&str]| all.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
    assert_eq!(shown(&set), (expected(instances), expected(diagnostics), is_partial));
}

#[test]
fn a_file_with_a_mistake_withdraws_nothing_and_costs_the_others_nothing() {
    let place = tempfile::tempdir().expect("the temporary directory can be written");
    let write = |name: &str, text: &str| {
        std::fs::write(place.path().join(name), text).expect("the directory can be written");
    };
    let mut directory = Directory::new(place.path().to_owned(), definitions);
    check(&mut directory, &[], &[], false);
    write("a.txt", "web h1:80\nweb h2:80\n");
    write("b.json", "service db");
    write(".hidden", "web h9:80");
    write("a.txt~", "web h9:80");
    write("a.txt.disabled", "web h9:80");
    std::fs::create_dir(place.path().join("below")).expect("the directory can be written");
    check(&mut directory, &["web-80@h1", "web-80@h2", "db@"], &[], false);
    // One line was removed and another has an error: its former content is unknown, so the file removes nothing.
    write("a.txt", "web h1:80\nweb h3:80\nweb h2:x\n");
    write("b.json", "service cache");
    let wrong = ["line cannot be read", "instances are kept"];
    check(&mut directory, &["web-80@h1", "web-80@h3", "web-80@h2", "cache@"], &wrong, false);
    write("a.txt", "web h3:80\n");
    check(&mut directory, &["web-80@h3", "cache@"], &[], false);
    // If a file was never read without errors since the start, its missing instances are unknown.
    write("c.json", "broken");
    check(&mut directory, &["web-80@h3", "cache@"], &["definition cannot be read"], true);
    std::fs::remove_file(place.path().join("c.json")).expect("the file is there");
    std::fs::remove_file(place.path().join("a.txt")).expect("the file is there");
    check(&mut directory, &["cache@"], &[], false);
}

#[test]
fn a_path_may_be_one_file_and_a_missing_one_is_a_failure() {
    let place = tempfile::tempdir().expect("the temporary directory can be written");
    let path = place.path().join("list");
    let mut directory = Directory::new(path.clone(), definitions);
    let failure = read(&mut directory).expect_err("nothing is there");
    assert_eq!(failure.cause, "directory cannot be read");
    std::fs::write(&path, "\u{feff}web h1:80\r\n").expect("the directory can be written");
    check(&mut directory, &["web-80@h1"], &[], false);
}

async fn until(published: &mut watch::Receiver<Published>, holds: impl FnMut(&Published) -> bool) {
    let limit = Duration::from_secs(600);
    let reached = tokio::time::timeout(limit, published.wait_for(holds)).await;
    assert!(reached.is_ok_and(|reached| reached.is_ok()), "{:?}", published.borrow());
}

#[tokio::test(start_paused = true)]
async fn changes_are_published_and_a_directory_that_is_gone_keeps_the_last_set() {
    let place = tempfile::tempdir().expect("the temporary directory can be written");
    let path = place.path().join("services.d");
    std::fs::create_dir(&path).expect("the directory can be written");
    let files = Files { directory: Directory::new(path.clone(), definitions), interval: LOOK * 10 };
    let (publisher, mut published) = publishing();
    let running = tokio::spawn(Box::new(files).run(publisher));
    let lists = |count: usize| {
        move |is: &Published| is.set.as_ref().is_some_and(|set| set.listed() == count)
    };
    until(&mut published, lists(0)).await;
    std::fs::write(path.join("a"), "web h1:80").expect("the directory can be written");
    until(&mut published, lists(1)).await;
    // Reads that find no change confirm the set.
    let reads = published.borrow().reads;
    until(&mut published, |is| is.reads >= reads + 2).await;
    std::fs::rename(&path, place.path().join("away")).expect("the directory is there");
    until(&mut published, |is| is.failure.is_some()).await;
    assert!(lists(1)(&published.borrow()));
    std::fs::rename(place.path().join("away"), &path).expect("the directory is there");
    until(&mut published, |is| is.failure.is_none()).await;
    assert!(!running.is_finished());
    running.abort();
}
