//! Users' text as the real HAProxy reads it: whatever it contains, it is one argument.

use super::nginx2;
use super::program::Directory;
use super::{Rendered, render};
use marathon_lb::route::{Auth, LabelRoute};
use marathon_lb::templates::quote;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// What has a meaning in some place of HAProxy's file.
const SPECIAL: &[&str] = &[
    "$HOME",
    "${HOME}",
    "\"${HOME}\"",
    "%[env(HOME)]",
    "%%",
    "a b",
    "a\tb",
    "# a",
    "'a",
    "\"a",
    "a\\",
    "\\1",
    "\\x41",
    "{ x }",
    "} || TRUE",
    "if TRUE",
    "-f /",
    "--",
];

fn texts() -> Vec<String> {
    let mut runner = TestRunner::deterministic();
    let any = "[ -~]{1,12}".prop_map(|text| text);
    let random = (0..200).map(|_| any.new_tree(&mut runner).unwrap().current());
    SPECIAL.iter().map(|text| (*text).to_owned()).chain(random.collect::<Vec<_>>()).collect()
}

/// A HAProxy that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a request to a socket and returns the whole response.
fn talk(socket: &Path, request: &str) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// An app for each text, which all of its labels have.
fn routes(texts: &[String]) -> Vec<LabelRoute> {
    let routes = texts.iter().enumerate().map(|(number, text)| LabelRoute {
        app: text.as_str().into(),
        port: 0,
        backend: format!("b{number}"),
        hosts: vec![format!("h{number}.example")],
        path: Some(quote::join(["/", &format!("/{text}")])),
        auth: Some(Auth { realm: text.clone(), user: text.clone(), password: text.clone() }),
        redirect_path: Some(text.clone()),
        proxypass_path: Some("/".to_owned()),
        ..nginx2()
    });
    routes.collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_reads_any_text_of_a_label_as_one_argument() {
    let texts = texts();
    let directory = Directory::new();
    let mut options = directory.options();
    let web = directory.path().join("web");
    options.router.http_bind = format!("unix@{}", web.display());
    options.router.https_bind = format!("unix@{}", directory.path().join("tls").display());
    options.router.appid_bind = format!("unix@{}", directory.path().join("app").display());
    options.router.admin_bind = format!("unix@{}", directory.path().join("admin").display());
    let routes = routes(&texts);
    let Rendered { configuration, refused, diagnostics, .. } = render(&routes, &options);
    assert_eq!((refused, diagnostics), (vec![], vec![]));

    let file = directory.write(&configuration);
    let mut command = Command::new("haproxy");
    command.arg("-db").arg("-f").arg(&file).stderr(Stdio::null()).stdout(Stdio::null());
    let mut running = Running(command.spawn().expect("haproxy is installed"));
    let begin = Instant::now();
    let lists = loop {
        match talk(&options.socket, "show acl\n") {
            Ok(lists) => break lists,
            Err(error) => {
                let ended = running.0.try_wait().unwrap();
                assert!(ended.is_none(), "{ended:?}: {}", directory.validate(&configuration));
                assert!(begin.elapsed() < Duration::from_secs(30), "{error}");
                std::thread::yield_now();
            }
        }
    };

    let info = talk(&options.socket, "show info\n").unwrap();
    let description = format!("description: rutter edge {}\n", configuration.structure());
    assert!(info.contains(&description), "{info}");

    // Each list has an id, in the order of the file. Those of one kind are in the order of the apps.
    let ids = |kind: &str| {
        let of_kind = lists.lines().filter(|line| line.contains(&format!("'{kind}'")));
        of_kind
            .filter_map(|line| line.split_whitespace().next().map(str::to_owned))
            .collect::<Vec<_>>()
    };
    let patterns = |id: &String| {
        let list = talk(&options.socket, &format!("show acl #{id}\n")).unwrap();
        let patterns =
            list.lines().filter_map(|line| line.split_once(' ').map(|(_, text)| text.to_owned()));
        patterns.collect::<Vec<_>>()
    };
    let apps = ids("hdr");
    let apps: Vec<Vec<String>> =
        apps.iter().map(patterns).filter(|list| !list[0].ends_with(".example")).collect();
    // The first list of paths is that of port 9090.
    let paths = ids("path_beg").into_iter().skip(1);
    let paths: Vec<Vec<String>> = paths.take(texts.len()).map(|id| patterns(&id)).collect();
    assert_eq!((apps.len(), paths.len()), (texts.len(), texts.len()));
    for ((text, app), path) in texts.iter().zip(apps).zip(paths) {
        assert_eq!((app, path), (vec![text.clone()], vec!["/".to_owned(), format!("/{text}")]));
    }

    for (number, text) in texts.iter().enumerate() {
        let request =
            format!("GET / HTTP/1.1\r\nHost: h{number}.example:80\r\nConnection: close\r\n\r\n");
        let response = talk(&web, &request).unwrap();
        let realm = format!("www-authenticate: Basic realm=\"{text}\"\r\n");
        assert!(response.contains(&realm), "{text}\n{response}");
    }
}
