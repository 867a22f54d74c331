//! Tasks as the back ends of a real HAProxy.

use blackbox::edge::{Edge, Haproxy, NGINX2, TOOLS, serves};
use blackbox::expect::equals;
use blackbox::own_machine::on_own_machine;
use blackbox::traffic::Backend;

use super::*;

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_balances_over_the_tasks_that_have_its_labels() -> Result<()> {
    on_own_machine(TOOLS, || {
        let one = Backend::start_at("one", "127.0.0.2:8080".parse()?)?;
        let two = Backend::start_at("two", "127.0.0.3:8080".parse()?)?;
        let ecs = Ecs::start(1)?;
        {
            let mut account = ecs.account();
            account.service("web", "awsvpc");
            let definition = account.define("web", "awsvpc", json!([{ "containerPort": 8080 }]));
            definition["containerDefinitions"][0]["dockerLabels"] = json!({ "haproxy_group": "external", "HAPROXY_0_PORT": "10001", "team": "shop", "vip_0": "/web:80" });
            for backend in [&one, &two] {
                account.task("web", &backend.name, &backend.addr.ip().to_string())["tags"] =
                    json!([{ "key": "HAPROXY_0_PORT", "value": "10000" }]);
            }
            account.service("crowded", "awsvpc");
            let labels = (0..=100).map(|port| (format!("HAPROXY_{port}_GROUP"), json!("external")));
            account.define("crowded", "awsvpc", json!([]))["containerDefinitions"][0]["dockerLabels"] =
                Value::Object(labels.collect());
            account.task("crowded", "c1", "127.0.0.4");
        }
        // A debug build of the SDK requires a root certificate, and this machine has none.
        let launch = Edge::launch("", "").env("SSL_CERT_FILE", "/etc/ssl/cert.pem");
        let launch = with_source(launch, &ecs.url(), QUICK);
        let edge = Edge { agent: launch.start()?, haproxy: Haproxy::default(), launch };
        serves(NGINX2, "one")?;
        serves(NGINX2, "two")?;
        let meta =
            edge.agent.client().get_json("/v1/catalog/service/web")?[0]["ServiceMeta"].take();
        ensure!(meta["HAPROXY_GROUP"] == "external" && meta["team"].is_null(), "{meta}");
        ensure!(meta["VIP_0"] == "/web:80", "{meta}");
        wait_for_diagnostic(&edge.agent, &["labels for HAProxy are ignored", "more than 100"])?;

        ecs.account().change("one", "desiredStatus", "STOPPED");
        wait("only the task that runs", || {
            equals(edge.haproxy.servers("web_10000")?, [two.addr.to_string()])
        })
    })
}
