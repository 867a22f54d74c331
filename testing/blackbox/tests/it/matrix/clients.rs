//! The real clients of the matrix: curl, dig, boto3 and the command line. Each verifies the node's certificate.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use blackbox::aws::Clients;
use blackbox::binary::workspace;
use blackbox::cluster::CLIENT;
use blackbox::commands::{Cli, Ran};
use blackbox::tools::{Dug, dig, printed};
use serde_json::{Value, json};

use super::site::{Node, Site};
use super::ways_in::WAYS_IN;

/// A token, and the access key of AWS that has its permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller(usize);

impl Caller {
    /// Has no token.
    pub const ANONYMOUS: Caller = Caller(0);
    /// Has the management token.
    pub const ROOT: Caller = Caller(1);
    /// May read the services of the matrix. DNS and the sinks have this token too.
    pub const READER: Caller = Caller(2);
    /// May read all nodes, and only other services.
    pub const STRANGER: Caller = Caller(3);

    /// The one that may write the service of this way in, and no other.
    pub fn writer(nth: usize) -> Caller {
        Caller(4 + nth)
    }

    pub fn all() -> impl Iterator<Item = Caller> {
        (0..Caller::writer(WAYS_IN.len()).0).map(Caller)
    }

    pub fn token(self) -> String {
        match self {
            Caller::ANONYMOUS => String::new(),
            Caller(number) => format!("5a1e0c1e-0000-4000-8000-{number:012}"),
        }
    }

    pub fn key(self) -> String {
        format!("KEY{}", self.0)
    }
}

/// The error of a request that a node has refused for lack of permissions, or because it does not have what was named.
#[derive(Debug)]
pub struct Refused(pub String);

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

/// A caller at a node.
pub struct Client<'s> {
    pub site: &'s Site,
    pub node: Node,
    pub caller: Caller,
}

impl Client<'_> {
    pub fn get(&self, path: &str) -> Result<Value> {
        self.curl(8501, path, &[])
    }

    pub fn put(&self, path: &str, body: &Value) -> Result<()> {
        self.send("PUT", path, body)
    }

    pub fn send(&self, method: &str, path: &str, body: &Value) -> Result<()> {
        self.curl(8501, path, &["-X", method, "--data", &body.to_string()]).map(drop)
    }

    /// The data of the first event of a stream; null if it is refused.
    pub fn first_event(&self, path: &str) -> Result<Value> {
        let mut curl =
            self.curl_command(8501, path, &["--no-buffer"]).stdout(Stdio::piped()).spawn()?;
        let mut lines =
            BufReader::new(curl.stdout.take().context("no output")?).lines().map_while(Result::ok);
        let line = lines.find(|line| line.starts_with("data: ") || line == "403");
        curl.kill()?;
        curl.wait()?;
        let line = line.with_context(|| format!("{path}: no event"))?;
        Ok(serde_json::from_str(line.strip_prefix("data: ").unwrap_or("null"))?)
    }

    fn curl_command(&self, port: u16, path: &str, args: &[&str]) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--max-time", "20", "--noproxy", "*"]);
        curl.args(["--cacert", &self.site.authority(), "--write-out", "\n%{http_code}"]);
        curl.args(["--header", &format!("X-Consul-Token:{}", self.caller.token())]).args(args);
        curl.arg(format!("https://{}:{port}{path}", self.node.address()));
        curl
    }

    /// The JSON of a successful response; null if it is empty.
    pub fn curl(&self, port: u16, path: &str, args: &[&str]) -> Result<Value> {
        match printed(self.curl_command(port, path, args))?
            .rsplit_once('\n')
            .context("curl wrote no status")?
        {
            ("", "200") => Ok(Value::Null),
            (body, "200") => Ok(serde_json::from_str(body)?),
            (body, "403") => Err(Refused(format!("{path}: {body}")).into()),
            (body, status) => bail!("{path}: {status} {body}"),
        }
    }

    /// Runs a command of `rutter`.
    pub fn rutter(&self, words: &[&str]) -> Result<Ran> {
        let cli = Cli::new()
            .env("CONSUL_HTTP_ADDR", &format!("https://{}:8501", self.node.address()))
            .env("CONSUL_CACERT", &self.site.authority())
            .env("CONSUL_HTTP_TOKEN", &self.caller.token());
        cli.run(words)
    }

    /// Queries DNS over UDP.
    pub fn dig(&self, question: &str) -> Result<Dug> {
        self.dig_at(8600, &format!("+ignore {question}"))
    }

    /// Queries DNS over TLS.
    pub fn dig_tls(&self, question: &str) -> Result<Dug> {
        let authority = self.site.authority();
        self.dig_at(853, &format!("+tls-ca={authority} +tls-hostname=localhost {question}"))
    }

    fn dig_at(&self, port: u16, words: &str) -> Result<Dug> {
        let dug = dig((self.node.address(), port).into(), words)?;
        ensure!(matches!(dug.status.as_str(), "NOERROR" | "NXDOMAIN"), "{dug:?}");
        Ok(dug)
    }

    pub fn cloud_map(&self, operation: &str, input: Value) -> Result<Value> {
        self.aws("servicediscovery", operation, input)
    }

    pub fn route53(&self, operation: &str, input: Value) -> Result<Value> {
        self.aws("route53", operation, input)
    }

    fn aws(&self, api: &str, operation: &str, input: Value) -> Result<Value> {
        let endpoint = format!("https://{}:8550", self.node.address());
        let call = json!([api, endpoint, self.caller.key(), operation, input]);
        let response = self.site.boto3.call(&call)?;
        let message = || format!("{operation}: {}", response["Error"]);
        match response["Error"]["Code"].as_str() {
            None => Ok(response),
            Some("AccessDenied" | "AccessDeniedException" | "ServiceNotFound") => {
                Err(Refused(message()).into())
            }
            Some(_) => bail!(message()),
        }
    }
}

/// One process of Python for all calls, which ends with its standard input.
pub struct Boto3(RefCell<(Child, BufReader<ChildStdout>)>);

impl Boto3 {
    pub fn start(authority: &Path) -> Result<Boto3> {
        let clients = Clients::of((CLIENT, 8550).into());
        let mut python = clients.program("python3");
        python.arg("-B").arg(workspace().join("testing/clients/aws/calls.py"));
        python.env("AWS_CA_BUNDLE", authority).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = python.spawn()?;
        let output = BufReader::new(child.stdout.take().context("stdout is piped")?);
        Ok(Boto3(RefCell::new((child, output))))
    }

    fn call(&self, call: &Value) -> Result<Value> {
        let (child, output) = &mut *self.0.borrow_mut();
        writeln!(child.stdin.as_mut().context("stdin is piped")?, "{call}")?;
        let mut line = String::new();
        output.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("boto3 printed {line:?} for {call}"))
    }
}
