//! No fake: the real control plane of Kubernetes, without a kubelet. Calls go through `kubectl proxy`, as an administrator.

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use testkit::process::Process;
use testkit::wait::until_at_ease;

/// How long a start or a call may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// An etcd and an API server, which end when this is dropped.
pub struct ControlPlane {
    /// Where the API server listens.
    pub address: SocketAddr,
    /// Where it is reached without TLS and credentials.
    pub proxy: SocketAddr,
    /// The API server is the first.
    processes: Vec<Process>,
    directory: TempDir,
}

/// The directory of its programs. Without them the test is skipped.
pub fn programs() -> PathBuf {
    let clients = std::env::var_os("RUTTER_CLIENTS")
        .map_or_else(|| workspace().join("target/clients"), PathBuf::from);
    testkit::require(&[
        "etcd",
        "openssl",
        "setpriv",
        &clients.join("kubernetes/ready").to_string_lossy(),
    ]);
    clients.join("kubernetes/programs/bin")
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The path of the objects of a kind in a namespace, such as `services`.
pub fn path_of(kind: &str, namespace: &str) -> String {
    let group = if kind.starts_with("endpointslices") { "apis/discovery.k8s.io" } else { "api" };
    format!("/{group}/v1/namespaces/{namespace}/{kind}")
}

/// A Service without a selector, whose port is `http`.
pub fn service(name: &str) -> Value {
    json!({ "metadata": { "name": name }, "spec": { "ports": [{ "name": "http", "port": 80 }] } })
}

/// The only slice of such a Service, with the name, the address and the readiness of each Pod.
pub fn slice(
    service: &str,
    port: u16,
    pods: impl IntoIterator<Item = (String, Ipv4Addr, bool)>,
) -> Value {
    let endpoint = |(name, address, is_ready): (String, Ipv4Addr, bool)| {
        let target = json!({ "kind": "Pod", "name": name, "uid": name });
        let place = address.to_bits() % 999;
        let node = format!("ip-10-0-{place}.eu-west-1.compute.internal");
        let zone = ["eu-west-1a", "eu-west-1b", "eu-west-1c"][place as usize % 3];
        json!({ "addresses": [address], "conditions": { "ready": is_ready }, "targetRef": target, "nodeName": node, "zone": zone })
    };
    json!({
        "metadata": { "name": service, "labels": { "kubernetes.io/service-name": service } },
        "addressType": "IPv4",
        "ports": [{ "name": "http", "port": port }],
        "endpoints": Vec::from_iter(pods.into_iter().map(endpoint)),
    })
}

impl ControlPlane {
    /// Starts one at a loopback address that only this process uses.
    pub fn start() -> Result<ControlPlane> {
        ControlPlane::start_at(Ipv4Addr::from_bits(0x7f80_0000 | std::process::id()).into())
    }

    /// Starts one at this address.
    pub fn start_at(ip: IpAddr) -> Result<ControlPlane> {
        static NEXT: AtomicU16 = AtomicU16::new(6443);
        let port = NEXT.fetch_add(4, Ordering::Relaxed);
        let address = (ip, port).into();
        let proxy = (ip, port + 3).into();
        let mut own =
            ControlPlane { address, proxy, processes: Vec::new(), directory: TempDir::new()? };
        ensure!(own.step("prepare")?.wait_end(LIMIT)?.success(), "{}", own.log());
        for step in ["api", "etcd"] {
            own.processes.push(own.step(step)?);
        }
        let mut proxy = own.command("kubectl");
        proxy.args([
            "proxy",
            &format!("--address={ip}"),
            &format!("--port={}", port + 3),
            "--accept-hosts=.*",
        ]);
        own.processes.push(Process::spawn(proxy.stdout(Stdio::null()).stderr(Stdio::null()))?);
        own.wait()?;
        Ok(own)
    }

    /// A program that runs in its directory, and ends with the thread that starts it.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new("setpriv");
        let path =
            format!("{}:{}", programs().display(), std::env::var("PATH").unwrap_or_default());
        command
            .args(["--pdeathsig", "KILL"])
            .arg(program.as_ref())
            .current_dir(&self.directory)
            .stdin(Stdio::null());
        command
            .env("PATH", path)
            .env("KUBECONFIG", self.file("kubeconfig"))
            .env("HOME", self.directory.path())
            .env("NO_PROXY", "*");
        command
    }

    fn step(&self, step: &str) -> Result<Process> {
        let log = std::fs::File::options().create(true).append(true).open(self.file("log"))?;
        let mut command =
            self.command(workspace().join("testing/clients/kubernetes/control-plane"));
        command.args([step, &self.address.ip().to_string(), &self.address.port().to_string()]);
        Process::spawn(command.stdout(log.try_clone()?).stderr(log))
    }

    fn log(&self) -> String {
        let all = std::fs::read_to_string(self.file("log")).unwrap_or_default();
        all[all.floor_char_boundary(all.len().saturating_sub(3000))..].to_owned()
    }

    fn wait(&self) -> Result<()> {
        let ready = until_at_ease("a ready API server", LIMIT, Duration::from_millis(100), || {
            self.get("/readyz")?;
            self.get("/api/v1/namespaces/default").map(drop)
        });
        ready.with_context(|| self.log())
    }

    /// Starts the controllers for EndpointSlices, StatefulSets, Deployments and owners, and adds the Node `n1` in the zone `a`.
    pub fn start_controllers(&mut self) -> Result<()> {
        self.processes.push(self.step("controllers")?);
        let status = json!({ "addresses": [{ "type": "InternalIP", "address": "10.7.0.1" }] });
        let metadata = json!({ "name": "n1", "labels": { "topology.kubernetes.io/zone": "a" } });
        self.post("/api/v1/nodes", &json!({ "metadata": metadata, "status": status })).map(drop)
    }

    /// One of its files: `kubeconfig`, `ca.crt`, `admin.crt`, `admin.key`, `accounts.pub`, or a new one.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Kills the API server.
    pub fn kill(&mut self) -> Result<()> {
        self.processes[0].kill();
        Ok(())
    }

    /// Starts it again.
    pub fn restart(&mut self) -> Result<()> {
        self.processes[0] = self.step("api")?;
        self.wait()
    }

    /// Makes it hang, or go on.
    pub fn hang(&self, hangs: bool) -> Result<()> {
        self.processes[0].signal(if hangs { Signal::SIGSTOP } else { Signal::SIGCONT })
    }

    /// The output of kubectl with these arguments, which spaces separate.
    pub fn kubectl(&self, words: &str) -> Result<String> {
        let output = self.command("kubectl").args(words.split_whitespace()).output()?;
        ensure!(
            output.status.success(),
            "kubectl {words}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Creates an account in `default`, and writes a token to the file with its name. Returns the keys of a block for it.
    pub fn account(&self, name: &str) -> Result<String> {
        self.post(
            &path_of("serviceaccounts", "default"),
            &json!({ "metadata": { "name": name } }),
        )?;
        let made = self.post(
            &format!("{}/{name}/token", path_of("serviceaccounts", "default")),
            &json!({ "spec": {} }),
        )?;
        std::fs::write(
            self.file(name),
            format!("{}\n", made["status"]["token"].as_str().context("no token")?),
        )?;
        Ok(format!(
            r#"url = "https://{}" ca_file = {:?} token_file = {:?}"#,
            self.address,
            self.file("ca.crt"),
            self.file(name)
        ))
    }

    /// Lets an account do this with Services and slices in a namespace, which is created if it is missing.
    pub fn allow(&self, account: &str, namespace: &str, verbs: &[&str]) -> Result<()> {
        let named = json!({ "name": account });
        let base = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}");
        self.put("/api/v1/namespaces", &json!({ "metadata": { "name": namespace } }))?;
        let rule = json!({ "apiGroups": ["", "discovery.k8s.io"], "resources": ["services", "endpointslices"], "verbs": verbs });
        self.put(&format!("{base}/roles"), &json!({ "metadata": named, "rules": [rule] }))?;
        let subjects =
            json!([{ "kind": "ServiceAccount", "name": account, "namespace": "default" }]);
        let role = json!({ "kind": "Role", "name": account });
        self.put(
            &format!("{base}/rolebindings"),
            &json!({ "metadata": named, "roleRef": role, "subjects": subjects }),
        )
        .map(drop)
    }

    /// Gives a Pod its addresses and its readiness, as a kubelet would.
    pub fn set_status(
        &self,
        namespace: &str,
        pod: &str,
        addresses: &[&str],
        is_ready: bool,
    ) -> Result<()> {
        let conditions =
            json!([{ "type": "Ready", "status": if is_ready { "True" } else { "False" } }]);
        let all = Vec::from_iter(addresses.iter().map(|it| json!({ "ip": it })));
        let status = json!({ "phase": "Running", "podIP": addresses[0], "podIPs": all, "conditions": conditions });
        self.patch(
            &format!("{}/{pod}/status", path_of("pods", namespace)),
            &json!({ "status": status }),
        )
        .map(drop)
    }

    /// Reads an object or a list.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.call("GET", path, &Value::Null)
    }

    /// Creates an object.
    pub fn post(&self, path: &str, object: &Value) -> Result<Value> {
        self.call("POST", path, object)
    }

    /// Changes fields of an object.
    pub fn patch(&self, path: &str, fields: &Value) -> Result<Value> {
        self.call("PATCH", path, fields)
    }

    /// Changes the fields of an object among those at `path`, or creates it.
    pub fn put(&self, path: &str, object: &Value) -> Result<Value> {
        let name = object["metadata"]["name"].as_str().context("no name")?;
        self.patch(&format!("{path}/{name}"), object).or_else(|_| self.post(path, object))
    }

    /// Deletes an object.
    pub fn delete(&self, path: &str) -> Result<Value> {
        self.call("DELETE", path, &Value::Null)
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let kind = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let mut stream = TcpStream::connect(self.proxy)?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        stream.set_read_timeout(Some(LIMIT))?;
        let head = format!(
            "Host: localhost\r\nContent-Type: application/{kind}\r\nContent-Length: {}",
            body.len()
        );
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.get(9..10) == Some("2") => {
                Ok(serde_json::from_str(body).unwrap_or_default())
            }
            _ => bail!("{method} {path}: {response}"),
        }
    }
}
