//! The manual's rollout behind nginx and Traefik on another joined machine. The judge is a client that counts failures.
//!
//! Neither proxy confirms a change, so both get a delay. The scheduled run uses the manual's delays. The usual run
//! lengthens them, because a starved proxy can miss any delay.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::http::Http;
use blackbox::invited::block_of_program;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Process;
use blackbox::setup::{Machine, Site};
use blackbox::tools::installed;
use blackbox::traffic::Traffic;
use nix::sys::signal::Signal;
use std::fs;
use std::net::SocketAddr;
use testkit::scheduled;

const TOOLS: &[&str] = &["ip", "nsenter", "unshare", "python3"];

const PROGRAM: &str = r#"exec python3 -m http.server -d "$0" --bind "$HOST" "$PORT" 2> /dev/null"#;

struct Cluster {
    edge: Machine,
    host: Machine,
    server: Machine,
    _site: Site,
}

impl Cluster {
    /// Starts it, except for the agent of the edge.
    fn start() -> Result<Cluster> {
        let site = Site::new()?;
        site.connect_this_process(9)?;

        let server = site.first_server()?;
        let mut host = site.machine("a1", 2)?;
        host.join(&server.rutter(&["invite", "-service=shop"])?, &[])?;

        Ok(Cluster { edge: site.machine("edge", 5)?, host, server, _site: site })
    }

    /// Starts a version that responds with its name, and waits for it as the manual does.
    fn deploy(&self, version: &str, flags: &[&str]) -> Result<Process> {
        let directory = self.host.home().join(version);
        fs::create_dir(&directory)?;
        fs::write(directory.join("index.html"), version)?;

        let id = format!("-id={version}");
        let run = ["run", "-name=shop", &id, "-port=0", "-check-http=/"];
        let words = [&run, flags, &["--", "sh", "-c", PROGRAM, version]].concat();
        let wrapper = Process::capture(&mut self.host.command(&words))?;

        self.host.rutter(&["services", "find", "shop", &id, "-wait=2m"])?;
        Ok(wrapper)
    }

    fn roll_out(&self, flags: &[&str]) -> Result<()> {
        let proxy = SocketAddr::from(([10, 0, 0, 5], 8000));
        let mut old = self.deploy("v1", flags)?;
        eventually("the first version", || Http::new(proxy).get("/")?.expect_status(200))?;
        let client = Traffic::start(proxy);

        for number in 2..=scheduled::size(2, 6) {
            let version = format!("v{number}");
            let new = self.deploy(&version, flags)?;

            old.signal(Signal::SIGTERM)?;
            old.wait_end(super::LIMIT)?;
            ensure!(!old.output().contains("-drain-timeout"), "{}", old.output());

            client.comes_to(&[&version])?;
            old = new;
        }
        client.unharmed("the rollout")
    }
}

/// It tries no second server, which would hide a request to the stopped version.
const SITE: &str = r#"
upstream shop {
  {% for one in service("shop") %}server {{ endpoint(one.Address, one.Port) }};
  {% else %}server 127.0.0.1:1 down;{% endfor %}
}
server { listen 8000; location / { proxy_pass http://shop; proxy_next_upstream off; } }
"#;

#[test]
#[ignore = "full tier: other programs"]
fn a_rollout_behind_the_nginx_of_another_host_fails_no_request() -> Result<()> {
    on_own_machine(&[TOOLS, &["nginx"]].concat(), || {
        let mut cluster = Cluster::start()?;
        let home = cluster.edge.home().display().to_string();

        // A reload closes idle connections, and this client would not retry a request that meets the closing.
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {home}/{kind};"))
            .concat();
        let main = format!(
            "daemon off; user root; pid {home}/pid; events {{}}
             http {{ access_log off; keepalive_timeout 0; {temporary} include {home}/*.site; }}"
        );
        fs::write(format!("{home}/nginx.conf"), main)?;
        fs::write(format!("{home}/shop.j2"), SITE)?;

        let nginx = format!("nginx -e stderr -c {home}/nginx.conf");
        let words = Vec::from_iter(nginx.split(' '));
        let _nginx = Process::capture(&mut cluster.edge.host.command(&words))?;
        eventually("nginx", || Ok(fs::metadata(format!("{home}/pid"))?))?;

        let delay = scheduled::size(r#"reload_delay = "5s""#, "");
        let sink = format!(
            r#"-hcl=sink "template" "nginx" {{
                 source = "{home}/shop.j2" destination = "{home}/shop.site" reload = "{nginx} -s reload" {delay}
               }}"#
        );
        cluster.edge.join(&cluster.server.rutter(&["invite"])?, &[&sink])?;

        cluster.roll_out(scheduled::size(&["-drain-timeout=50s"], &[]))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_rollout_behind_traefik_fails_no_request() -> Result<()> {
    let traefik = installed("stack").join("programs/bin/traefik").display().to_string();

    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let rules = block_of_program("Traefik", 1)?;
        cluster.server.rutter(&["acl", "policy", "create", "-name=traefik", "-rules", &rules])?;
        cluster.edge.join(&cluster.server.rutter(&["invite", "-policy=traefik"])?, &[])?;

        let token_file = cluster.edge.dir().join("data/services.token");
        let token = eventually("the token", || Ok(fs::read_to_string(&token_file)?))?;
        let settings = block_of_program("Traefik", 0)?.replace("TOKEN", token.trim())
            + "global: {checkNewVersion: false, sendAnonymousUsage: false}\n";
        let file = cluster.edge.home().join("traefik.yml");
        fs::write(&file, settings)?;

        let words = [&traefik, "--configFile", &file.to_string_lossy()];
        let _traefik = Process::capture(&mut cluster.edge.host.command(&words))?;

        let command = block_of_program("Traefik", 3)?;
        let is_for_traefik = |word: &&str| word.starts_with("-tag=") || word.starts_with("-drain-");
        let words = command.split_whitespace().map(|word| word.trim_matches('\''));
        let mut flags = Vec::from_iter(words.filter(is_for_traefik));
        flags.extend(scheduled::size(Some("-drain-delay=8s"), None));

        cluster.roll_out(&flags)
    })
}
