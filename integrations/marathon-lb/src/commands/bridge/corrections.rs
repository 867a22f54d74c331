//! Corrects the text form of `/v2/tasks` with what the list of apps reveals.
//!
//! Marathon writes that text from the present definition and the position of each port, whichever definition started a
//! task. It also lists tasks that are not ready. The text still decides about the order, so that the file stays the same
//! as the original script's wherever nothing is wrong.

use rutter_core::BalancedApp;
use std::collections::BTreeMap;

/// The text in which each server is a usable task, at its port for that service port. Unknown apps stay as they are.
pub fn corrected(text: &str, apps: &[BalancedApp]) -> String {
    let by_name: BTreeMap<String, &BalancedApp> =
        apps.iter().map(|it| (it.app.id.trim_start_matches('/').replace('/', "_"), it)).collect();

    text.lines()
        .map(|line| corrected_line(line, &by_name).unwrap_or_else(|| line.to_owned()) + "\n")
        .collect()
}

fn corrected_line(line: &str, apps: &BTreeMap<String, &BalancedApp>) -> Option<String> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let [name, service_port, listed @ ..] = words.as_slice() else { return None };
    let app = apps.get(*name)?;
    let index = app.app.service_ports.iter().position(|port| Ok(*port) == service_port.parse())?;

    let usable = app.tasks.iter().filter_map(|task| {
        let port = task.host_ports.get(index).filter(|port| **port > 0)?;
        Some(format!("{}:{port}", task.host))
    });
    let (confirmed, mut unlisted): (Vec<String>, Vec<String>) =
        usable.partition(|server| listed.contains(&server.as_str()));

    let mut servers = Vec::new();
    for server in listed.iter().map(ToString::to_string) {
        if confirmed.contains(&server) {
            servers.push(server);
        } else if let Some(at) = unlisted.iter().position(|other| host(other) == host(&server)) {
            servers.push(unlisted.remove(at));
        } else if server.ends_with(":0") {
            // The task has no such port on its host. That is reported when the sections are written.
            servers.push(server);
        }
    }

    Some(format!("{name}\t{service_port}\t{}", servers.join("\t")))
}

fn host(server: &str) -> Option<&str> {
    server.rsplit_once(':').map(|(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rutter_core::BalancedTask;

    #[test]
    fn only_wrong_servers_change() {
        let tasks = [("a", [1, 2]), ("b", [0, 3])].map(|(host, ports)| BalancedTask {
            host: host.into(),
            host_ports: ports.into(),
            ..BalancedTask::default()
        });
        let app =
            model::App { id: "/x/web".into(), service_ports: vec![81, 80], ..Default::default() };
        let apps = [BalancedApp { app: app.into(), tasks: tasks.into(), ..BalancedApp::default() }];

        for (case, line, expected) in [
            ("right", "x_web 80 b:3 a:2", "x_web 80 b:3 a:2"),
            ("another port", "x_web 80 a:1 b:0", "x_web 80 a:2 b:3"),
            ("lacks the port", "x_web 81 b:3 a:1", "x_web 81 a:1"),
            ("withdrawn", "x_web 80 a:9 a:2", "x_web 80 a:2"),
            ("own address", "x_web 81 b:0", "x_web 81 b:0"),
            ("unknown port", "x_web 82 a:9", "x_web 82 a:9"),
            ("unknown app", "db 80 a:9", "db 80 a:9"),
        ] {
            assert_eq!(corrected(line, &apps).replace('\t', " ").trim_end(), expected, "{case}");
        }
    }
}
