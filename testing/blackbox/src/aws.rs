//! Clients of AWS for a server: the `aws` command, programs with boto3, and unsigned requests for quick set-up.
//!
//! The real clients get dummy credentials and no configuration of the user, and never look for a metadata service.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::binary::workspace;
use crate::http::{Http, Response};
use crate::server::{Launch, Server};
use crate::tools::{clients, installed, printed, require, run};

/// The access key of the real clients.
pub const ACCESS_KEY: &str = "AKIDEXAMPLE";

/// Its secret.
pub const SECRET: &str = "secret";

/// Adds the block `cloud_map` with a free port and these keys.
pub fn with_cloud_map(launch: Launch, keys: &str) -> Launch {
    launch.hcl(&format!("cloud_map {{\nport = 0\n{keys}\n}}"))
}

/// The port of a server for Cloud Map and Route 53.
pub fn endpoint(server: &Server) -> Result<SocketAddr> {
    server.address_of("cloud_map")
}

/// The path of the Python for which the clients were installed. Their compiled modules do not work with another version.
pub fn python() -> Result<String> {
    run(&["python3", "-c", "import sys; print(sys.executable, end='')"])
}

/// Writes a program that runs the `aws` command, for shell scripts. It does not depend on their `PATH` and `HOME`.
pub fn write_command(to: &Path) -> Result<()> {
    let python = python()?;
    let packages = std::path::absolute(clients("aws"))?;
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{}' AWS_EC2_METADATA_DISABLED=true exec '{python}' -m awscli \"$@\"\n",
        packages.display()
    );
    // A file that this process has open for writing could not be executed if another test starts a program meanwhile.
    let write = r#"printf %s "$1" > "$0" && chmod +x "$0""#;
    run(&["sh", "-c", write, to.to_str().context("a path in UTF-8")?, &script]).map(drop)
}

/// The real clients in Python.
pub struct Clients {
    packages: PathBuf,
    endpoint: SocketAddr,
}

impl Clients {
    /// The clients for an endpoint. Without them the test is skipped.
    pub fn of(endpoint: SocketAddr) -> Clients {
        require(&["python3"]);
        Clients { packages: installed("aws"), endpoint }
    }

    /// A program with the environment of a client.
    pub fn program(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"AWS_"))
        {
            command.env_remove(name);
        }
        let url = format!("http://{}", self.endpoint);
        command.env("PYTHONPATH", &self.packages).envs([
            ("AWS_ENDPOINT_URL", url.as_str()),
            ("AWS_DISABLE_HOST_PREFIX_INJECTION", "true"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_REGION", "us-east-1"),
            ("AWS_DEFAULT_REGION", "us-east-1"),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("NO_PROXY", "*"),
            ("no_proxy", "*"),
        ]);
        command
    }

    /// The `aws` command with these words, which are separated by spaces.
    pub fn command(&self, words: &str) -> Command {
        let mut aws = self.program("python3");
        aws.args(["-m", "awscli"]).args(words.split_whitespace());
        aws
    }

    /// Runs the `aws` command, which must succeed, and returns what it prints; null if that is nothing.
    pub fn aws(&self, words: &str) -> Result<Value> {
        match printed(self.command(words))?.trim() {
            "" => Ok(Value::Null),
            text => serde_json::from_str(text).with_context(|| format!("aws {words}: {text}")),
        }
    }

    /// Runs the `aws` command, which must fail, and returns its message.
    pub fn aws_fails(&self, words: &str) -> Result<String> {
        let output = self.command(words).output()?;
        ensure!(!output.status.success(), "aws {words} succeeded");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Runs a script of `testing/clients/aws`, which must succeed, and returns what it prints.
    pub fn script(&self, name: &str, arguments: &[&str]) -> Result<String> {
        let mut python = self.program("python3");
        python.arg("-B").arg(workspace().join("testing/clients/aws").join(name)).args(arguments);
        printed(python)
    }
}

/// Calls Cloud Map by JSON, without a signature.
pub struct CloudMap(Http);

impl CloudMap {
    /// A client of this port.
    pub fn new(address: SocketAddr) -> CloudMap {
        CloudMap(Http::new(address))
    }

    /// A client that sends an ACL token in place of a signature.
    pub fn with_token(address: SocketAddr, secret: &str) -> CloudMap {
        CloudMap(Http::new(address).token(secret))
    }

    /// A client of the server's port for Cloud Map.
    pub fn of(server: &Server) -> Result<CloudMap> {
        endpoint(server).map(CloudMap::new)
    }

    /// Sends a request with any body.
    pub fn send(&mut self, operation: &str, body: &[u8]) -> Result<Response> {
        let target = format!("Route53AutoNaming_v20170314.{operation}");
        self.0.send_with("POST", "/", &[("X-Amz-Target", &target)], body)
    }

    /// Calls an operation, which must succeed.
    pub fn call(&mut self, operation: &str, input: Value) -> Result<Value> {
        let response = self.send(operation, input.to_string().as_bytes())?.expect_status(200);
        response.with_context(|| format!("{operation} {input}"))?.json()
    }

    /// Calls an operation, which must fail with a `CODE: MESSAGE` that contains `expected`. Returns the error.
    pub fn fails(&mut self, operation: &str, input: Value, expected: &str) -> Result<Value> {
        let error = self.send(operation, input.to_string().as_bytes())?.json()?;
        match (error["__type"].as_str(), error["Message"].as_str()) {
            (Some(code), Some(message)) if format!("{code}: {message}").contains(expected) => {
                Ok(error)
            }
            _ => bail!("{operation} {input}\nreturned {error}\ninstead of {expected}"),
        }
    }

    /// Calls an operation that returns the id of an operation, and returns that as `GetOperation` does.
    pub fn operation(&mut self, operation: &str, input: Value) -> Result<Value> {
        let id = self.call(operation, input)?;
        Ok(self.call("GetOperation", id)?["Operation"].take())
    }

    /// Creates a namespace, and returns its id. `kind` is `Http`, `PublicDns`, or `PrivateDns` in the VPC `vpc-1`.
    pub fn namespace(&mut self, kind: &str, name: &str) -> Result<String> {
        let input = json!({ "Name": name, "Vpc": "vpc-1" });
        text(&self.operation(&format!("Create{kind}Namespace"), input)?["Targets"]["NAMESPACE"])
    }

    /// Creates a service with the further members of `more`, and returns its id.
    pub fn service(&mut self, namespace: &str, name: &str, mut more: Value) -> Result<String> {
        more["NamespaceId"] = namespace.into();
        more["Name"] = name.into();
        text(&self.call("CreateService", more)?["Service"]["Id"])
    }

    /// Registers an instance.
    pub fn register(&mut self, service: &str, id: &str, attributes: Value) -> Result<()> {
        let input = json!({ "ServiceId": service, "InstanceId": id, "Attributes": attributes });
        self.call("RegisterInstance", input).map(drop)
    }

    /// The sorted ids of the instances that are discovered with the further members of `more`.
    pub fn discover(
        &mut self,
        namespace: &str,
        service: &str,
        mut more: Value,
    ) -> Result<Vec<String>> {
        more["NamespaceName"] = namespace.into();
        more["ServiceName"] = service.into();
        let found = self.call("DiscoverInstances", more)?;
        let instances = found["Instances"].as_array().into_iter().flatten();
        let mut ids = instances.map(|one| text(&one["InstanceId"])).collect::<Result<Vec<_>>>()?;
        ids.sort();
        Ok(ids)
    }
}

/// The member `DnsConfig` of a service with records of these types and a TTL of 60 seconds.
pub fn records(types: &[&str]) -> Value {
    let records: Value = types.iter().map(|kind| json!({ "Type": kind, "TTL": 60 })).collect();
    json!({ "DnsConfig": { "DnsRecords": records } })
}

/// The text of a value.
pub fn text(value: &Value) -> Result<String> {
    value.as_str().map(str::to_owned).with_context(|| format!("{value} is no text"))
}
