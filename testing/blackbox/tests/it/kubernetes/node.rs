//! A Node of Kubernetes on the test's own machine, with the real kube-proxy and CoreDNS.
//!
//! The real controllers create and delete the Pods. The test does the work of the kubelet, but only while it waits in
//! [`Node::until`], so nothing starts or stops between two of its other steps.

use super::container::{NAMESPACE, Sandbox, volume_of_claim};
use super::{items, text};
use anyhow::{Context, Result, bail, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::CLIENT;
use blackbox::netns::{Host, Network};
use blackbox::server::{Launch, Process};
use blackbox::tools::{dig, run};
use blackbox::wait::until_at_ease;
use fakes::kubernetes::{ControlPlane, path_of, programs};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// The programs that a Node needs besides those of Kubernetes.
pub const TOOLS: &[&str] = &["curl", "dig", "ldd", "nft", "nsenter"];

/// The Pods of the servers, which have the same names in the chart and in the manifests.
pub const SERVERS: [&str; 3] = ["rutter-server-0", "rutter-server-1", "rutter-server-2"];

/// How long a whole rollout may take on a busy machine, and the pause between two rounds of the kubelet.
const LIMIT: Duration = Duration::from_secs(180);
const PERIOD: Duration = Duration::from_millis(400);

/// How often a ready Pod is probed. Probing all Pods in each round would take much of the test's time.
const READY_PERIOD: Duration = Duration::from_secs(3);

/// How many lines of each program a failure shows.
const SHOWN_LINES: usize = 30;

/// Makes this machine the router of the Pods. A redirect would let their packets bypass the rules of kube-proxy.
const ROUTE: &str = "
ip route add 10.96.0.0/16 dev eth0
cd /proc/sys/net/ipv4
echo 1 > ip_forward
echo 0 > conf/all/send_redirects
echo 0 > conf/eth0/send_redirects";

const KUBE_PROXY: &[&str] = &[
    "--proxy-mode=nftables",
    "--hostname-override=n1",
    // The Pods share a bridge, so their responses would otherwise bypass this machine.
    "--masquerade-all",
    // These keep it from changing settings of the kernel, some of which apply outside the namespace.
    "--conntrack-max-per-core=0",
    "--conntrack-tcp-timeout-established=0",
    "--conntrack-tcp-timeout-close-wait=0",
    "--oom-score-adj=0",
];

struct RunningPod {
    process: Process,
    sandbox: Sandbox,
    is_ready: bool,
    probed: Instant,
}

pub struct Node {
    pods: BTreeMap<String, RunningPod>,
    /// The Pods that do not run, as if their machine were down.
    halted: BTreeSet<String>,
    daemons: BTreeMap<&'static str, Process>,
    /// Numbers the hosts, because the interface of a removed host lingers for a moment.
    hosts_made: usize,
    began: Instant,
    network: Network,
    pub cluster: ControlPlane,
}

impl Node {
    /// Runs a scenario, whose error gets the output of all programs. Only for a test on a machine of its own.
    pub fn with(scenario: impl FnOnce(&mut Node) -> Result<()>) -> Result<()> {
        let network = Network::new()?;
        network.connect_this_process(CLIENT)?;
        run(&["sh", "-ec", ROUTE])?;

        let mut cluster = ControlPlane::start_at(CLIENT.into())?;
        cluster.start_controllers()?;

        let proxy = Launch::bare(KUBE_PROXY)
            .args(&[format!("--kubeconfig={}", cluster.file("kubeconfig").display())])
            .program(&programs().join("kube-proxy"))
            .env("PATH", format!("{}:/usr/sbin", std::env::var("PATH")?))
            .env("NO_PROXY", "*");

        let mut node = Node {
            pods: BTreeMap::new(),
            halted: BTreeSet::new(),
            daemons: BTreeMap::from([("kube-proxy", proxy.spawn()?)]),
            hosts_made: 0,
            began: Instant::now(),
            network,
            cluster,
        };
        scenario(&mut node).with_context(|| node.report())
    }

    fn report(&self) -> String {
        let pods = self.pods.iter().map(|(name, pod)| (name.as_str(), &pod.process));
        let daemons = self.daemons.iter().map(|(name, process)| (*name, process));

        let mut report = String::new();
        for (name, process) in daemons.chain(pods) {
            let output = process.output();
            let lines = Vec::from_iter(output.lines());
            let last = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            report += &format!("--- {name}\n{last}\n");
        }
        report
    }

    /// Starts CoreDNS for the cluster's names, with the lines that forward to the Service `rutter-dns`.
    pub fn start_dns(&mut self) -> Result<()> {
        let ours = std::fs::read_to_string(workspace().join("packaging/kubernetes/Corefile"))?;
        let ours = ours.replace("CLUSTER_IP", &self.cluster_ip("rutter-dns")?.to_string());
        let kubeconfig = self.cluster.file("kubeconfig").display().to_string();
        let usual = format!(
            ".:53 {{\n kubernetes cluster.local {{\n kubeconfig {kubeconfig} test\n }}\n}}\n"
        );

        let launch = Launch::bare(&[]).program(&programs().join("coredns")).env("NO_PROXY", "*");
        std::fs::write(launch.dir().join("Corefile"), usual + &ours)?;
        self.daemons.insert("coredns", launch.spawn()?);
        Ok(())
    }

    /// A host in the network of the Pods, which reaches cluster IPs and resolves the cluster's names.
    pub fn host(&mut self, address: Ipv4Addr) -> Result<Host> {
        self.hosts_made += 1;
        let host = self.network.host(&format!("h{}", self.hosts_made), address)?;

        // A reused address keeps its hardware address, so that the ARP caches of the other hosts stay right.
        let hardware = format!("02:00:00:00:00:{:02x}", address.octets()[3]);
        host.run(&["ip", "link", "set", "eth0", "address", &hardware])?;
        host.run(&["ip", "route", "add", "default", "via", &CLIENT.to_string()])?;

        let search = format!("{NAMESPACE}.svc.cluster.local svc.cluster.local cluster.local");
        host.resolv_conf(&format!("nameserver {CLIENT}\nsearch {search}\noptions ndots:5\n"))?;
        Ok(host)
    }

    /// Works as the kubelet until a condition holds. A container that ends by itself fails the test at once.
    pub fn until<T>(&mut self, what: &str, condition: impl Fn(&Node) -> Result<T>) -> Result<T> {
        // The output of a failed test then shows how far it came, and when.
        println!("{:.1?}: waiting for {what}", self.began.elapsed());

        until_at_ease(what, LIMIT, PERIOD, || {
            for (name, pod) in &mut self.pods {
                if let Some(status) = pod.process.ended()? {
                    return Ok(Err(anyhow::anyhow!("{name} has ended: {status}")));
                }
            }

            self.sync()?;
            condition(self).map(Ok)
        })?
    }

    /// Starts the new Pods, stops the deleted ones, and reports the readiness of all others.
    fn sync(&mut self) -> Result<()> {
        for pod in items(&self.cluster.get(&path_of("pods", NAMESPACE))?["items"]) {
            let name = text(&pod["metadata"]["name"]);

            if self.halted.contains(name) {
                continue;
            }

            if pod["metadata"]["deletionTimestamp"].is_string() {
                self.terminate(name)?;
            } else if self.pods.contains_key(name) {
                self.report_readiness(name)?;
            } else {
                self.start(name, pod)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, name: &str, pod: &Value) -> Result<()> {
        if pod["spec"]["nodeName"].is_null() {
            let binding = json!({ "metadata": { "name": name }, "target": { "name": "n1" } });
            self.cluster.post(&format!("{}/binding", pod_path(name)), &binding)?;
        }

        let sandbox = self.new_sandbox(pod)?;
        for container in items(&pod["spec"]["initContainers"]) {
            sandbox.mount(&self.cluster, container)?;
            finish(&sandbox.launch(&self.cluster, container)?)?;
        }

        let container = &pod["spec"]["containers"][0];
        sandbox.mount(&self.cluster, container)?;
        self.cluster.set_status(NAMESPACE, name, &[&sandbox.address.to_string()], false)?;

        let process = sandbox.launch(&self.cluster, container)?.spawn()?;
        let running = RunningPod { process, sandbox, is_ready: false, probed: Instant::now() };
        self.pods.insert(name.to_owned(), running);
        Ok(())
    }

    /// Creates the namespaces of a Pod.
    pub fn new_sandbox(&mut self, pod: &Value) -> Result<Sandbox> {
        let address = self.lowest_free_address()?;
        let host = self.host(address)?;
        let directory = self.cluster.file(&format!("pod-{}", self.hosts_made));

        Ok(Sandbox { pod: pod.clone(), address, host, directory })
    }

    fn lowest_free_address(&self) -> Result<Ipv4Addr> {
        let used = Vec::from_iter(self.pods.values().map(|pod| pod.sandbox.address));
        let mut range = (1..50).map(|number| Ipv4Addr::new(10, 0, 77, number));
        range.find(|address| !used.contains(address)).context("too many Pods")
    }

    fn terminate(&mut self, name: &str) -> Result<()> {
        if let Some(mut pod) = self.pods.remove(name) {
            pod.process.signal(Signal::SIGTERM)?;
            pod.process.wait_end(LIMIT)?;
        }

        self.cluster.delete(&format!("{}?gracePeriodSeconds=0", pod_path(name))).map(drop)
    }

    fn report_readiness(&mut self, name: &str) -> Result<()> {
        let pod = self.pods.get_mut(name).expect("only running Pods are probed");
        if pod.is_ready && pod.probed.elapsed() < READY_PERIOD {
            return Ok(());
        }
        pod.probed = Instant::now();

        let is_ready = self.probe(name, "readinessProbe").is_ok();
        if is_ready == self.pods[name].is_ready {
            return Ok(());
        }

        // The other probes are not periodic here, but a Pod that fails them never becomes ready.
        if is_ready {
            self.probe(name, "startupProbe")?;
            self.probe(name, "livenessProbe")?;
        }

        let address = self.address(name)?.to_string();
        self.cluster.set_status(NAMESPACE, name, &[&address], is_ready)?;
        self.pods.get_mut(name).expect("it was probed").is_ready = is_ready;
        Ok(())
    }

    /// Requests a probe once. Like a kubelet, it does not verify the certificate.
    pub fn probe(&self, pod: &str, probe: &str) -> Result<String> {
        let request = &self.sandbox(pod)?.pod["spec"]["containers"][0][probe]["httpGet"];
        let port = self.port(pod, &request["port"])?;
        let scheme = text(&request["scheme"]);

        let url = format!("{scheme}://{}:{port}{}", self.address(pod)?, text(&request["path"]));
        run(&["curl", "-sS", "--noproxy", "*", "--insecure", "--fail-with-body", "-m", "10", &url])
    }

    /// The number of a Pod's named port.
    pub fn port(&self, pod: &str, name: &Value) -> Result<u64> {
        let ports = &self.sandbox(pod)?.pod["spec"]["containers"][0]["ports"];
        let port = items(ports).find(|port| port["name"] == *name);
        port.and_then(|port| port["containerPort"].as_u64()).context("no such port")
    }

    fn sandbox(&self, pod: &str) -> Result<&Sandbox> {
        match self.pods.get(pod) {
            Some(running) => Ok(&running.sandbox),
            None => bail!("{pod} does not run"),
        }
    }

    pub fn address(&self, pod: &str) -> Result<Ipv4Addr> {
        Ok(self.sandbox(pod)?.address)
    }

    /// The names of the running Pods that have these labels.
    pub fn pods_with(&self, labels: &Value) -> Vec<String> {
        let matches = |pod: &RunningPod| {
            let mut required = labels.as_object().into_iter().flatten();
            required.all(|(key, value)| pod.sandbox.pod["metadata"]["labels"][key] == *value)
        };
        self.pods.iter().filter(|(_, pod)| matches(pod)).map(|(name, _)| name.clone()).collect()
    }

    /// Kills a Pod, as the failure of its machine would, and does not run it before [`Node::resume`].
    pub fn halt(&mut self, name: &str) -> Result<()> {
        self.halted.insert(name.to_owned());

        let Some(pod) = self.pods.remove(name) else { return Ok(()) };
        self.cluster.set_status(NAMESPACE, name, &[&pod.sandbox.address.to_string()], false)
    }

    pub fn resume(&mut self, name: &str) {
        self.halted.remove(name);
    }

    /// Kills a server and empties its data volume. It starts again during the next wait.
    pub fn lose_volume(&mut self, name: &str) -> Result<()> {
        self.halt(name)?;
        std::fs::remove_dir_all(volume_of_claim(&self.cluster, &format!("data-{name}")))?;
        self.resume(name);
        Ok(())
    }

    /// What `kubectl exec` would print for these words, which spaces separate.
    pub fn exec(&self, pod: &str, words: &str) -> Result<String> {
        let sandbox = self.sandbox(pod)?;
        let container = &sandbox.pod["spec"]["containers"][0];
        finish(&sandbox.exec(&self.cluster, container, &Vec::from_iter(words.split(' ')))?)
    }

    /// Waits until all Pods of the StatefulSets and Deployments are of the latest revision and ready.
    pub fn roll_out(&mut self) -> Result<()> {
        self.until("the rollout", |node| {
            for (name, pod) in &node.pods {
                ensure!(pod.is_ready, "{name}: {:?}", node.probe(name, "readinessProbe"));
            }

            let mut desired = 0;
            for kind in ["statefulsets", "deployments"] {
                let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/{kind}");

                for set in items(&node.cluster.get(&path)?["items"]) {
                    let status = &set["status"];
                    ensure!(status["observedGeneration"] == set["metadata"]["generation"]);
                    for count in ["replicas", "updatedReplicas", "readyReplicas"] {
                        ensure!(status[count] == set["spec"]["replicas"], "{kind}: {status}");
                    }
                    desired += status["replicas"].as_u64().unwrap_or_default();
                }
            }

            ensure!(node.pods.len() as u64 == desired, "{:?} run", node.pods.keys());
            Ok(())
        })
    }

    pub fn cluster_ip(&self, service: &str) -> Result<Ipv4Addr> {
        let service = self.cluster.get(&path_of(&format!("services/{service}"), NAMESPACE))?;
        Ok(text(&service["spec"]["clusterIP"]).parse()?)
    }

    /// Waits until CoreDNS resolves a name to this address.
    pub fn resolves(&mut self, name: &str, expected: &str) -> Result<()> {
        self.until(name, |_| query(CLIENT, name, expected))
    }

    /// Waits until kube-proxy sends the queries for `rutter-dns` only to Pods that give this answer.
    pub fn every_query_resolves(&mut self, name: &str, expected: &str) -> Result<()> {
        // With one dead endpoint among three, this many queries succeed in one of 190,000 attempts.
        const QUERIES: usize = 30;

        let service = self.cluster_ip("rutter-dns")?;
        self.until(name, |_| (0..QUERIES).try_for_each(|_| query(service, name, expected)))
    }
}

fn pod_path(name: &str) -> String {
    path_of(&format!("pods/{name}"), NAMESPACE)
}

fn query(server: Ipv4Addr, name: &str, expected: &str) -> Result<()> {
    let response = dig((server, 53).into(), &format!("+time=1 {name}"))?;
    ensure!(response.data() == [expected], "{response:?}");
    Ok(())
}

/// The output of a command, which must succeed.
pub fn finish(launch: &Launch) -> Result<String> {
    let mut process = launch.spawn()?;
    let status = process.wait_end(LIMIT)?;

    ensure!(status.success(), "{status}: {}", process.output());
    Ok(process.output())
}
