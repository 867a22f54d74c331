//! `rutter import consul`, from a Consul that is made of recorded responses.

mod agents;
mod clients;
mod copying;
mod faults;
mod losses;
mod switching;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::server::{Launch, Process, Server};
use fakes::Consul;
use serde_json::{Value, json};

/// Both systems.
struct Move {
    consul: Consul,
    rutter: Server,
}

impl Move {
    fn new() -> Result<Move> {
        Ok(Move { consul: Consul::live()?, rutter: Launch::dev().start()? })
    }

    /// Runs the command, requires its exit code, and returns all its output.
    fn import(&self, flags: &str, code: i32) -> Result<String> {
        self.outputs(flags, code).map(|(out, err)| out + &err)
    }

    /// The same with `-format=json`. On a busy machine, standard error has lines of progress.
    fn report(&self, flags: &str, code: i32) -> Result<Value> {
        Ok(self.outputs(&format!("{flags} -format=json"), code)?.0.parse()?)
    }

    fn outputs(&self, flags: &str, code: i32) -> Result<(String, String)> {
        let url = self.consul.url();
        let words =
            Vec::from_iter(["import", "consul", &url].into_iter().chain(flags.split_whitespace()));
        let ran = self.rutter.cli().run(&words)?;
        ensure!(ran.code == code, "{flags}: exit code {}\n{}{}", ran.code, ran.out, ran.err);
        Ok((ran.out, ran.err))
    }

    /// Starts following, and waits for the first round of each part.
    fn follow(&self, flags: &[&str]) -> Result<Process> {
        let url = self.consul.url();
        let agent = self.rutter.http.to_string();
        let launch = Launch::bare(&["import", "consul", "-follow", "-http-addr", &agent, &url]);
        let follower = launch.args(flags).spawn()?;
        prints(&follower, &["catalog: ", "keys: ", "queries: ", "config: "])?;
        Ok(follower)
    }

    fn in_consul(&self) -> Http {
        Http::new(self.consul.server.addr)
    }

    fn in_rutter(&self) -> Http {
        self.rutter.client()
    }

    /// Waits until rutter has this JSON at a pointer into a response; `null` for none.
    fn rutter_has(&self, path: &str, pointer: &str, expected: Value) -> Result<()> {
        has(self.in_rutter(), path, pointer, &expected)
    }

    /// The index of rutter's last write.
    fn last_write(&self) -> Result<Value> {
        Ok(self.in_rutter().get_json("/v1/rutter/audit?limit=1")?[0]["Index"].clone())
    }
}

fn has(mut http: Http, path: &str, pointer: &str, expected: &Value) -> Result<()> {
    eventually(path, || {
        let body = http.get(path)?.json().unwrap_or_default();
        ensure!(
            body.pointer(pointer).unwrap_or(&Value::Null) == expected,
            "{pointer} is not {expected}: {body}"
        );
        Ok(())
    })
}

fn prints(process: &Process, texts: &[&str]) -> Result<()> {
    eventually("the output", || contains(&process.output(), texts))
}

/// The registration of an instance of `api` with a check.
fn api(node: &str, port: u16, status: &str) -> String {
    let check = json!({ "CheckID": "service:api", "Name": "api", "ServiceID": "api", "Status": status, "Interval": "10s" });
    let service = json!({ "ID": "api", "Service": "api", "Port": port });
    json!({ "Node": node, "Address": "10.0.0.9", "Service": service, "Checks": [check] })
        .to_string()
}
