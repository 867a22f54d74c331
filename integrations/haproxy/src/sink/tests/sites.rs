//! Delivered certificates, challenges and redirects: what clients get, and what the sink says of it.

mod certificates;
mod key_store;
mod protection;
mod requests;
mod servers;

use super::routes::Site;
use super::*;
use model::route::Options as RouteOptions;
use rutter_core::{DeliveredCertificate, HostAtEdge, HttpsState};
use servers::{Servers, Visit, issue, issue_with, pem, visit};

/// A load balancer with its servers, and the service `web`.
struct Shop {
    site: Site,
    servers: Arc<Servers>,
    origin: Origin,
}

impl Shop {
    /// Each of these names is a route with HTTPS. Nothing is applied yet.
    async fn new(keys: &str, names: &[&str]) -> Shop {
        let mut shop =
            Shop { site: Site::new(keys), servers: Servers::new(), origin: Origin::start().await };
        shop.site.router.tools.site_certificates = Some(Arc::clone(&shop.servers) as _);
        shop.site.router.restart();

        shop.site.register("web", shop.origin.port(), &[]);
        for name in names {
            shop.site.set_with(
                name,
                "web",
                RouteOptions { is_https: true, ..RouteOptions::default() },
            );
        }
        shop
    }

    /// Restarts the sink with other keys, and the same ports 80 and 443.
    fn reconfigure(&mut self, keys: &str) {
        let Site { router, http, https, .. } = &mut self.site;

        router.reconfigure(&format!(
            r#"http_bind = "127.0.0.1:{http}" https_bind = "127.0.0.1:{https}" {keys}"#
        ));
    }

    /// Applies the view until the sink reports this of a host.
    async fn until(&mut self, host: &str, is_true: impl Fn(&HostAtEdge) -> bool) {
        let hosts = [host.parse().unwrap()];
        let view = self.site.view();

        self.site.router.apply_until(&view, |it| is_true(&it.sink.access().hosts(&hosts)[0])).await;
    }

    /// Waits for the sink's word, which must then be true at once.
    async fn serves(&mut self, host: &str, certificate: &DeliveredCertificate) {
        let DeliveredCertificate { fingerprint, expires, .. } = *certificate;
        self.until(host, |it| it.https == HttpsState::Serving { fingerprint, expires }).await;

        assert_eq!(self.visit(host).await, Visit::Served(fingerprint), "{host}");
    }

    async fn is_barred(&mut self, host: &str, text: &str) {
        self.until(host, |it| matches!(&it.https, HttpsState::Barred(why) if why.contains(text)))
            .await;
    }

    async fn visit(&self, host: &str) -> Visit {
        let port = self.site.https;
        let host = host.to_owned();

        tokio::task::spawn_blocking(move || visit(port, &host)).await.unwrap()
    }

    async fn reports(&mut self, text: &str) -> Finding {
        self.site.router.reports(&self.site.view(), text).await
    }

    async fn reloads(&mut self) -> u64 {
        self.site.apply().await;

        self.site.router.status("reloads").await.as_u64().unwrap()
    }

    async fn reload(&mut self) {
        let before = self.reloads().await;
        self.site.router.sink.access().page("usr1").await;

        let view = self.site.view();
        self.site.router.apply_until(&view, |it| it.process.status().reloads > before).await;
        self.site.apply().await;
    }

    /// Kills HAProxy and the agent, and empties the directory that a reboot loses. The new agent gets no view yet.
    async fn reboot(&mut self) {
        let router = &mut self.site.router;
        router.restart();
        router.kill();
        std::fs::remove_dir_all(router.process.run_directory()).unwrap();

        assert_eq!(router.sink.begin().await, []);
    }

    fn directory(&self) -> PathBuf {
        self.site.router.process.beside_config("sites")
    }

    /// The files with a private key.
    fn keys(&self) -> Vec<PathBuf> {
        let files = self.directory().read_dir().into_iter().flatten().flatten().map(|it| it.path());

        files
            .filter(|it| std::fs::read_to_string(it).is_ok_and(|text| text.contains("PRIVATE KEY")))
            .collect()
    }

    async fn health(&self) -> u16 {
        let address = self.site.router.block.settings.text(&settings::ADMIN_BIND);

        status_of(&format!("http://{address}/_haproxy_health_check"), &[]).await
    }
}

/// What curl prints.
async fn curl(arguments: &[&str]) -> String {
    let mut curl = std::process::Command::new("curl");
    curl.args(["--silent", "--insecure", "--noproxy", "*", "--max-time", "30"]).args(arguments);

    let output = tokio::task::spawn_blocking(move || curl.output()).await.unwrap().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}
