//! Selects the program for an app, with its arguments and environment.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, bail};
use serde_json::Value;
use tempfile::TempDir;

use super::Agent;
use super::executor::Check;
use super::world::Task;
use crate::marathon::definition::{Port, ports};

/// The file in the sandbox that `nginx` serves.
pub(super) const PAGE: &str = "index.html";

/// The longest label that Marathon puts into the environment.
const LONGEST_LABEL: usize = 512;

/// Everything that the executor needs to run a task.
#[derive(Debug)]
pub(super) struct Plan {
    pub task: String,
    pub enter: Vec<String>,
    pub words: Vec<String>,
    pub env: Vec<(String, String)>,
    pub sandbox: PathBuf,
    pub listens: Option<SocketAddr>,
    pub is_container: bool,
    pub checks: Vec<Check>,
}

impl Plan {
    /// The plan of a task, whose sandbox gets the files that the program reads.
    pub fn of(definition: &Value, task: &Task, agent: &Agent) -> Result<Plan> {
        let ports = ports(definition);
        let first = task.ports.first().map(|port| SocketAddr::new(agent.address, *port));
        let is_tcp = ports.first().is_some_and(|port| port.protocol.contains("tcp"));
        Ok(Plan {
            task: task.id.clone(),
            enter: agent.enter.clone(),
            words: words(definition, task, agent)?,
            env: environment(definition, &ports, task, agent),
            sandbox: task.sandbox.path().to_owned(),
            listens: if is_tcp { first } else { None },
            is_container: definition["container"]["docker"].is_object(),
            checks: checks(definition, task, agent),
        })
    }
}

fn words(definition: &Value, task: &Task, agent: &Agent) -> Result<Vec<String>> {
    let image = definition["container"]["docker"]["image"].as_str().unwrap_or_default();
    let image = image.rsplit('/').next().unwrap_or_default().split(':').next().unwrap_or_default();
    let sandbox = &task.sandbox;
    let host = agent.address.to_string();
    let words = match (definition["cmd"].as_str(), image, task.ports.first()) {
        (Some(command), _, _) => vec!["sh".to_owned(), "-c".to_owned(), command.to_owned()],
        (None, "nginx", Some(_)) => nginx(sandbox, task, agent)?,
        (None, "redis", Some(port)) => {
            let port = port.to_string();
            let dir = sandbox.path().display().to_string();
            let words = ["redis-server", "--bind", &host, "--port", &port, "--dir", &dir];
            let words = [&words[..], &["--save", "", "--protected-mode", "no"]].concat();
            words.into_iter().map(str::to_owned).collect()
        }
        _ => bail!("only apps with a cmd run here, and the images nginx and redis with a port"),
    };
    Ok(words)
}

/// One process that serves a page with the task's id, on all ports of the task.
fn nginx(sandbox: &TempDir, task: &Task, agent: &Agent) -> Result<Vec<String>> {
    let dir = sandbox.path().display();
    let listen = task.ports.iter().map(|port| SocketAddr::new(agent.address, *port));
    let listen: String = listen.map(|addr| format!("listen {addr};")).collect();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|of| format!("{of}_temp_path {dir}/{of};")).concat();
    let config = format!(
        "user root; daemon off; master_process off; pid {dir}/pid; error_log stderr;\n\
         events {{ worker_connections 4096; }}\n\
         http {{ access_log off; {temporary} default_type text/html;\n\
         server {{ {listen} root {dir}; }} }}\n"
    );
    std::fs::write(sandbox.path().join("nginx.conf"), config)?;
    let page = format!("Welcome to nginx! This is {} on {}.\n", task.id, agent.host);
    std::fs::write(sandbox.path().join(PAGE), page)?;
    let config = format!("{dir}/nginx.conf");
    let words = ["nginx", "-e", "stderr", "-p", &dir.to_string(), "-c", &config];
    Ok(words.map(str::to_owned).to_vec())
}

fn checks(definition: &Value, task: &Task, agent: &Agent) -> Vec<Check> {
    let checks = definition["healthChecks"].as_array().into_iter().flatten();
    let check = |check: &Value| {
        let index = check["portIndex"].as_u64().unwrap_or(0) as usize;
        let to = SocketAddr::new(agent.address, *task.ports.get(index)?);
        match check["protocol"].as_str()? {
            "TCP" | "MESOS_TCP" => Some(Check::Tcp { to }),
            _ => Some(Check::Http { to, path: check["path"].as_str()?.to_owned() }),
        }
    };
    checks.filter_map(check).collect()
}

/// What Marathon puts into a task's environment. In bridge mode the ports are the container's.
fn environment(
    definition: &Value,
    ports: &[Port],
    task: &Task,
    agent: &Agent,
) -> Vec<(String, String)> {
    let upper = |name: &str| -> String {
        let upper = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
        upper.collect::<String>().to_ascii_uppercase()
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut env = vec![
        ("HOST".to_owned(), agent.host.clone()),
        ("MESOS_TASK_ID".to_owned(), task.id.clone()),
        ("MARATHON_APP_ID".to_owned(), task.app.clone()),
        ("MARATHON_APP_VERSION".to_owned(), task.version.clone()),
        ("MESOS_SANDBOX".to_owned(), task.sandbox.path().display().to_string()),
    ];
    let image = &definition["container"]["docker"]["image"];
    if let Some(image) = image.as_str() {
        env.push(("MARATHON_APP_DOCKER_IMAGE".to_owned(), image.to_owned()));
    }
    for name in ["cpus", "mem", "disk", "gpus"] {
        env.push((format!("MARATHON_APP_RESOURCE_{}", upper(name)), text(&definition[name])));
    }
    let labels = definition["labels"].as_object().into_iter().flatten();
    let labels: Vec<(String, String)> = labels
        .map(|(name, value)| (upper(name), text(value)))
        .filter(|(_, value)| value.len() <= LONGEST_LABEL && !value.contains('\0'))
        .collect();
    let names: Vec<&str> = labels.iter().map(|(name, _)| name.as_str()).collect();
    env.push(("MARATHON_APP_LABELS".to_owned(), names.join(" ")));
    for (name, value) in labels {
        env.push((format!("MARATHON_APP_LABEL_{name}"), value));
    }
    let inside: Vec<u16> =
        ports.iter().zip(&task.ports).map(|(port, host)| port.inside(*host)).collect();
    for (index, (port, number)) in ports.iter().zip(&inside).enumerate() {
        let number = number.to_string();
        let declared = port.container.unwrap_or(port.service);
        env.push((format!("PORT_{declared}"), number.clone()));
        if let Some(name) = &port.name {
            env.push((format!("PORT_{}", upper(name)), number.clone()));
        }
        if index == 0 {
            env.push(("PORT".to_owned(), number.clone()));
        }
        env.push((format!("PORT{index}"), number));
    }
    let all: Vec<String> = inside.iter().map(u16::to_string).collect();
    env.push(("PORTS".to_owned(), all.join(",")));
    for (name, value) in definition["env"].as_object().into_iter().flatten() {
        env.push((name.clone(), text(value)));
    }
    env
}
