//! A HAProxy with one backend.

use super::*;
use crate::configuration::{Backend, Bind, Section, ServerLine};
use crate::process::Process;
use crate::process::tests::edge::{end, open};
use doubles::rows;
use tempfile::TempDir;

/// A HAProxy with the backend `b`. It ends when this is dropped.
pub struct Edge {
    process: Process,
    pub port: u16,
    slots: usize,
    place: TempDir,
}

impl Edge {
    pub async fn start(servers: &[(&Origin, Condition)]) -> Edge {
        Edge::with(servers, Runtime::Dynamic).await
    }

    pub async fn with(servers: &[(&Origin, Condition)], runtime: Runtime) -> Edge {
        let place = tempfile::tempdir().unwrap();
        let process = open(place.path(), true).unwrap();
        let port = testkit::reserve_port();
        let slots = if runtime == Runtime::Slots { 3 } else { 0 };
        let edge = Edge { process, port, slots, place };
        let configuration = edge.configuration(servers);
        edge.process.deploy(configuration, "test".into()).await.unwrap();
        edge
    }

    pub fn socket(&self) -> Socket {
        Socket::new(self.process.socket())
    }

    pub fn live(&self, runtime: Runtime) -> Live {
        Live::new(self.socket(), runtime, Duration::from_secs(60))
    }

    pub fn configuration(&self, servers: &[(&Origin, Condition)]) -> Configuration {
        let head = format!(
            "global\n  stats socket {} mode 600 level admin expose-fd listeners\n",
            self.process.socket().display()
        );
        let defaults = "defaults\n  mode http\n  timeout connect 3s\n  timeout client 1m\n  timeout server 1m\n  \
                        retries 3\n  option redispatch\n\n";
        let address = format!("127.0.0.1:{}", self.port);
        let frontend = format!("frontend b\n  bind {address}\n  use_backend b\n\n");
        let line = |&(origin, condition): &(&Origin, Condition)| ServerLine {
            name: origin.name(),
            address: origin.address(),
            words: "check inter 60s fall 4".to_owned(),
            condition,
            instance: rows::key("n", &origin.name()),
        };
        let backend = Backend {
            name: "b".into(),
            accepts_servers: true,
            server_words: "check inter 60s fall 4".into(),
            slots: self.slots,
            servers: servers.iter().map(line).collect(),
            ..Backend::default()
        };
        let section = |text: String| Section { text, backend: None }.into();
        let text = "backend b\n  balance roundrobin\n".to_owned();
        Configuration {
            index: Index(0),
            route_map: None,
            has_whole_head: false,
            name: "edge".into(),
            maxconn: 200,
            sections: vec![
                section(head),
                section(defaults.into()),
                section(frontend),
                Section { text, backend: Some(backend) }.into(),
            ],
            maps: Arc::default(),
            binds: vec![Bind { address, ..Bind::default() }].into(),
            frontends: Default::default(),
            vacant_rules: Default::default(),
        }
    }

    /// Ends HAProxy.
    pub fn kill(&self) {
        end(&self.place.path().join("haproxy.cfg"));
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        self.kill();
    }
}
