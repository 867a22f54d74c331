//! Three teams change routes and labels at random. Real requests at two load balancers judge the table and the guards.

use anyhow::{Result, bail, ensure};
use blackbox::cluster::eventually;
use blackbox::edge::Haproxy;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use blackbox::traffic::Backend;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use testkit::scheduled;

const ROOT: &str = "0b0c0d0e-0000-4000-8000-000000000030";

const TEAMS: [&str; 3] = ["web", "blog", "staging"];

/// The group of each load balancer, and its port for HTTP.
const BALANCERS: [(&str, u16); 2] = [("external", 8080), ("internal", 8081)];

const HOSTS: [&str; 2] = ["a.shop.test", "b.shop.test"];

const NAMES: [&str; 7] = [
    "*.shop.test",
    "*.shop.test/x",
    "a.shop.test",
    "a.shop.test/x",
    "a.shop.test/x/y",
    "b.shop.test",
    "b.shop.test/x",
];

/// Each path as a client sends it, and the path that it can mean.
const PATHS: [(&str, &str); 5] =
    [("/", "/"), ("/x", "/x"), ("/x/y", "/x/y"), ("/q/..//%78", "/x"), ("/X", "/x")];

/// The team that answers each request, by the group of the load balancer, the host and the position of the path.
type Answers = BTreeMap<(&'static str, &'static str, usize), Option<String>>;

struct Team {
    backend: Backend,
    token: String,
    /// The host and the group in its labels.
    labels: Option<(&'static str, &'static str)>,
    is_running: bool,
}

struct World {
    launch: Launch,
    server: Server,
    teams: Vec<Team>,
}

impl World {
    fn start() -> Result<World> {
        let mut launch = Launch::durable().hcl(&format!(
            r#"acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" default = "{ROOT}" }} }}"#
        ));
        for (group, port) in BALANCERS {
            let [https, app, admin] = [100, 200, 300].map(|offset| port + offset);
            let config = launch.dir().join(format!("{group}.cfg"));

            launch = launch.hcl(&format!(
                r#"sink "haproxy" "{group}" {{
                     groups = ["{group}"] token = "{ROOT}" config = {config:?} run_dir = "/run/{group}" reload_interval = "100ms"
                     http_bind = "127.0.0.1:{port}" https_bind = "127.0.0.1:{https}"
                     appid_bind = "127.0.0.1:{app}" admin_bind = "127.0.0.1:{admin}"
                   }}"#
            ));
        }

        let mut world = World { server: launch.start()?, launch, teams: Vec::new() };
        for (number, name) in TEAMS.iter().enumerate() {
            let rules = format!(
                r#"service "{name}" {{ policy = "write" }} service_prefix "" {{ policy = "read" }}"#
            );
            world
                .operator()
                .put_ok("/v1/acl/policy", json!({ "Name": name, "Rules": rules }).to_string())?;
            let token = json!({ "Policies": [{ "Name": name }] }).to_string();
            let token =
                world.operator().put_ok("/v1/acl/token", token)?.json()?["SecretID"].clone();

            let token = token.as_str().unwrap_or_default().to_owned();
            world.teams.push(Team {
                backend: Backend::start(name)?,
                token,
                labels: None,
                is_running: true,
            });
            world.register(number)?;
        }
        Ok(world)
    }

    fn operator(&self) -> Http {
        self.server.client().token(ROOT)
    }

    fn register(&self, number: usize) -> Result<()> {
        let Team { backend, labels, is_running, .. } = &self.teams[number];
        let name = TEAMS[number];
        if !is_running {
            return self
                .operator()
                .put_ok("/v1/catalog/deregister", json!({ "Node": name }).to_string())
                .map(drop);
        }

        let meta =
            labels.map(|(host, group)| json!({ "HAPROXY_GROUP": group, "HAPROXY_0_VHOST": host }));
        let service = json!({ "Service": name, "Port": backend.addr.port(), "Meta": meta });
        let instance = json!({ "Node": name, "Address": "127.0.0.1", "Service": service });
        self.operator().register_in_catalog(instance.to_string())
    }

    /// Waits until both load balancers answer as the table says, and returns their answers.
    fn settled(&self) -> Result<Answers> {
        eventually("the table at the load balancers", || {
            let mut answers = Answers::new();

            for host in HOSTS {
                for (position, (path, _)) in PATHS.iter().enumerate() {
                    let url = format!("{host}{}", path.replace('%', "%25"));
                    let table = self
                        .operator()
                        .get_json(&format!("/v1/rutter/route-states?request={url}"))?;

                    for (group, port) in BALANCERS {
                        let answer = request(port, host, path)?;
                        ensure!(
                            answer == self.expected(&table, host, group),
                            "{group} {host}{path}: {answer:?}, {table}"
                        );
                        answers.insert((group, host, position), answer);
                    }
                }
            }
            Ok(answers)
        })
    }

    fn expected(&self, table: &Value, host: &str, group: &str) -> Option<String> {
        let route = &table["Routes"][0];
        if let Some(service) = route["Service"].as_str() {
            let is_running = TEAMS
                .iter()
                .zip(&self.teams)
                .any(|(name, team)| *name == service && team.is_running);
            let is_here = route["Group"].as_str().is_none_or(|own| own.is_empty() || own == group);
            return (is_running && is_here).then(|| service.to_owned());
        }

        let holders = table["LabelledServices"].as_array()?;
        let serves = |(name, team): &(&&str, &Team)| {
            team.is_running && team.labels == Some((host, group)) && holders.contains(&json!(name))
        };
        TEAMS.iter().zip(&self.teams).find(serves).map(|(name, _)| (*name).to_owned())
    }

    /// Sets or removes a route without `Force`, as a team or as an operator. Returns the name and whether it gave a group.
    fn change_route(&self, rng: &mut Rng) -> Result<(&'static str, bool)> {
        let name = rng.pick(&NAMES);
        let team = rng.below(3) as usize;
        let token = if rng.one_in(2) { ROOT } else { &self.teams[team].token };
        let mut http = self.server.client().token(token);

        let group = rng.pick(&[None, None, None, Some("internal"), Some("external"), Some("*")]);
        let (response, group) = if rng.one_in(3) {
            (http.delete(&format!("/v1/rutter/routes?route={name}"))?, None)
        } else {
            let change = json!({ "Route": name, "Service": TEAMS[team], "Group": group });
            (http.put("/v1/rutter/routes", change.to_string())?, group)
        };

        println!("{name} {} {group:?}: {} {}", TEAMS[team], response.status, response.text());
        ensure!([200, 403, 409].contains(&response.status), "{}", response.text());
        Ok((name, group.is_some()))
    }

    fn restart_load_balancers(self) -> Result<World> {
        self.server.kill()?;
        for (group, _) in BALANCERS {
            Haproxy { directory: format!("/run/{group}").into() }.end()?;
        }

        // Nothing that a load balancer has saved may decide who holds a name.
        for file in std::fs::read_dir(self.launch.dir())? {
            let path = file?.path();
            if path.is_file() && path.to_string_lossy().contains(".cfg") {
                std::fs::remove_file(path)?;
            }
        }
        Ok(World { server: self.launch.start()?, ..self })
    }
}

fn request(port: u16, host: &str, path: &str) -> Result<Option<String>> {
    let response = Http::new(SocketAddr::from(([127, 0, 0, 1], port))).host(host).get(path)?;
    let page = response.text();

    match response.status {
        200 => Ok(TEAMS.iter().find(|name| page.contains(**name)).map(ToString::to_string)),
        503 => Ok(None),
        status => bail!("{host}{path}: {status}"),
    }
}

/// Checks that a change of the route `name` has left all other names alone, and has published nothing unasked.
fn check_no_harm(before: &Answers, after: &Answers, name: &str, has_group: bool) -> Result<()> {
    let (named_host, named_path) = name.split_at(name.find('/').unwrap_or(name.len()));

    for (key @ (group, host, position), old) in before {
        let new = &after[key];
        let path = PATHS[*position].1;
        let is_named =
            (named_host == *host || named_host.starts_with('*')) && path.starts_with(named_path);
        ensure!(is_named || new == old, "{name} has changed {key:?} from {old:?} to {new:?}");

        // `/X` is a path of its own as long as `/x` is not stricter.
        let was_internal = old.is_none()
            && before[&("internal", *host, *position)].is_some()
            && PATHS[*position].0 != "/X";
        ensure!(
            *group != "external" || !was_internal || new.is_none() || has_group,
            "{name} has published {key:?}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn load_balancers_follow_the_table_and_no_change_harms_another_name() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let mut rng = Rng::new(scheduled::seed(113));
        let mut world = World::start()?;
        let mut before = world.settled()?;

        for step in 1..=scheduled::size(40, 600) {
            let team = rng.below(3) as usize;

            match rng.below(6) {
                0 => {
                    let labels = (rng.pick(&HOSTS), rng.pick(&BALANCERS).0);
                    world.teams[team].labels = (!rng.one_in(4)).then_some(labels);
                    println!("{} has the labels {:?}", TEAMS[team], world.teams[team].labels);
                    world.register(team)?;
                    before = world.settled()?;
                }
                1 => {
                    println!("{} restarts", TEAMS[team]);
                    for is_running in [false, true] {
                        world.teams[team].is_running = is_running;
                        world.register(team)?;

                        let now = world.settled()?;
                        let is_as_before = |(key, answer): (_, &Option<String>)| {
                            *answer == before[key] || (!is_running && answer.is_none())
                        };
                        ensure!(now.iter().all(is_as_before), "{before:?}\n{now:?}");
                    }
                }
                _ => {
                    let (name, has_group) = world.change_route(&mut rng)?;
                    let after = world.settled()?;
                    check_no_harm(&before, &after, name, has_group)?;
                    before = after;
                }
            }

            if step % 30 == 0 {
                world = world.restart_load_balancers()?;
                ensure!(world.settled()? == before);
            }
        }
        Ok(())
    })
}
