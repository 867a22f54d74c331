//! `rutter register-ecs-task`: runs beside an ECS task, and keeps it registered in a service of Cloud Map.
//!
//! `metadata` reads what ECS knows of the task, `task` derives the instance from that, and `registry` calls the server.

mod metadata;
mod registry;
mod task;

use clap::Args;
use client::failure::{CommandFailure, Outcome};
use client::signals;
use client::{output, status};
use metadata::Metadata;
use registry::{Registry, RegistryError, Service};
use serde_json::json;
use std::time::Duration;
use task::{Instance, Requested};
use tokio::time::{sleep, timeout};
use url::Url;

/// The port for Cloud Map of an agent on this host.
const DEFAULT_SERVER: &str = "http://127.0.0.1:8550";

/// How long the deregistration is tried at the end. ECS kills a container 30 seconds after SIGTERM.
const DEREGISTER_LIMIT: Duration = Duration::from_secs(20);

/// The time between two attempts to deregister.
const RETRY: Duration = Duration::from_millis(500);

/// The longest time between two reports after a failure, and while the task is not healthy.
const SOON: Duration = Duration::from_secs(1);

/// Registers the ECS task that it runs in.
#[derive(Args)]
#[command(
    long_about = "Runs as a container of an ECS task, and registers the task in a service of Cloud Map. It reports the \
                  health of the application, and deregisters the task when that is stopped. It needs no access to \
                  the API of ECS. Requests are signed if AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are set, \
                  and HTTPS trusts the CAs in AWS_CA_BUNDLE. `rutter access-key create` prints these variables.",
    after_help = "Examples:\n  $ rutter register-ecs-task -server=http://10.0.0.1:8550 -service=web.tutorial\n  \
                  $ rutter register-ecs-task -server=http://10.0.0.1:8550 \\\n      -service=srv-utcrh6wavdkggqtk -port=80"
)]
pub struct RegisterEcsTask {
    /// URL of the server's port for Cloud Map; several are separated by commas; default:
    /// AWS_ENDPOINT_URL_SERVICEDISCOVERY, or else http://127.0.0.1:8550
    #[arg(long, value_name = "URL", action = clap::ArgAction::Set, value_delimiter = ',', value_parser = server)]
    server: Vec<Url>,
    /// The service: NAME.NAMESPACE, its id or its ARN
    #[arg(long, value_name = "SERVICE")]
    service: String,
    /// Name of the container with the port; default: any other container
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
    /// Port in the container; default: the only one
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Further attribute; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = attribute)]
    attribute: Vec<(String, String)>,
    /// Time between two reports
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = status::duration)]
    interval: Duration,
}

fn server(text: &str) -> Result<Url, String> {
    let url =
        if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
    let url = url.ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| "it must be a URL such as http://10.0.0.1:8550".to_owned())
}

fn attribute(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("it must be KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// What the server has of this task.
#[derive(Default)]
struct Progress {
    service: Option<Service>,
    /// The id of the instance, from before the first attempt to register it.
    id: Option<String>,
    /// The instance that was registered last.
    registered: Option<Instance>,
    /// Whether the service must be found again.
    is_outdated: bool,
    /// The last line that was printed.
    printed: String,
}

impl Progress {
    fn print(&mut self, line: String) {
        if line != self.printed {
            output::eprint(&line);
            self.printed = line;
        }
    }
}

impl integration::Run for RegisterEcsTask {
    fn execute(self) -> Outcome {
        client::run(self.run())
    }
}

impl RegisterEcsTask {
    /// Runs until SIGTERM or SIGINT, or until the server rejects the task.
    pub async fn run(self) -> Outcome {
        let mut signals = signals::Stop::listen().map_err(|error| error.to_string())?;
        let metadata = Metadata::of_environment()?;
        let registry = Registry::new(self.servers()?)?;
        let mut progress = Progress::default();
        let ended = tokio::select! {
            failure = self.report(&metadata, &registry, &mut progress) => Err(failure),
            _ = signals.next() => Ok(()),
        };
        let deregistered = timeout(DEREGISTER_LIMIT, async {
            while let Err(error) = deregister(&registry, &mut progress).await {
                if !error.is_temporary {
                    return Err(error.text.into());
                }
                progress.print(error.text);
                sleep(RETRY).await;
            }
            Ok(())
        });
        let late =
            |_| Err("The task is still registered; deregister it when the server is back".into());
        ended.and(deregistered.await.unwrap_or_else(late))
    }

    /// The servers of `-server`, or else the endpoint that the clients of AWS would use.
    fn servers(&self) -> Result<Vec<Url>, CommandFailure> {
        const VARIABLE: &str = "AWS_ENDPOINT_URL_SERVICEDISCOVERY";

        if !self.server.is_empty() {
            return Ok(self.server.clone());
        }

        let url = client::flags::variable(VARIABLE);
        let url = server(url.as_deref().unwrap_or(DEFAULT_SERVER));
        Ok(vec![url.map_err(|cause| format!("{VARIABLE} cannot be used: {cause}"))?])
    }

    /// Reports the task again and again. Returns only with an error that does not end by itself.
    async fn report(
        &self,
        metadata: &Metadata,
        registry: &Registry,
        progress: &mut Progress,
    ) -> CommandFailure {
        let requested = Requested {
            container: self.container.as_deref(),
            port: self.port,
            more: &self.attribute,
        };
        loop {
            let documents = metadata.read().await;
            let reported = match documents.and_then(|read| task::instance(&read, &requested)) {
                Ok(instance) => self.report_once(registry, instance, progress).await,
                Err(why) => Err(RegistryError::temporary(why)),
            };

            let is_settled =
                reported.is_ok() && progress.registered.as_ref().is_none_or(|it| it.is_healthy);
            let wait = if is_settled { self.interval } else { self.interval.min(SOON) };
            match reported {
                Err(error) if error.is_temporary => {
                    progress.print(format!("{}; trying again", error.text))
                }
                // The service may be created again, or a permission restored.
                Err(error) if progress.registered.is_some() => {
                    progress.is_outdated = true;
                    progress.print(format!("{}; trying again", error.text));
                }
                Err(error) => return error.text.into(),
                Ok(()) => {}
            }
            sleep(wait.max(RETRY / 5)).await;
        }
    }

    async fn report_once(
        &self,
        registry: &Registry,
        instance: Instance,
        progress: &mut Progress,
    ) -> Result<(), RegistryError> {
        if instance.is_stopping {
            return deregister(registry, progress).await;
        }
        let service = match &progress.service {
            Some(known) if !progress.is_outdated => known.clone(),
            _ => progress
                .service
                .insert(registry.find(&self.service, &instance.region).await?)
                .clone(),
        };
        let status = if instance.is_healthy { "HEALTHY" } else { "UNHEALTHY" };
        let mut request =
            json!({ "ServiceId": service.id, "InstanceId": instance.id, "Status": status });
        // Either call also shows whether the server still has the instance.
        let operation = if service.has_custom_health {
            "UpdateInstanceCustomHealthStatus"
        } else {
            "GetInstance"
        };
        let is_known =
            progress.registered.as_ref().is_some_and(|last| last.attributes == instance.attributes)
                && registry.call_unless_absent(operation, &service.region, &request).await?;
        if !is_known {
            progress.id = Some(instance.id.clone());
            request["Attributes"] = json!(instance.attributes);
            request["Attributes"]["AWS_INIT_HEALTH_STATUS"] = status.into();
            registry.call("RegisterInstance", &service.region, &request).await?;
        }
        progress
            .print(format!("Task {} is registered in {} as {status}", instance.id, self.service));
        progress.registered = Some(instance);
        progress.is_outdated = false;
        Ok(())
    }
}

/// Deregisters the task if it may be registered.
async fn deregister(registry: &Registry, progress: &mut Progress) -> Result<(), RegistryError> {
    let (Some(service), Some(id)) = (&progress.service, &progress.id) else { return Ok(()) };
    let request = json!({ "ServiceId": service.id, "InstanceId": id });
    if registry.call_unless_absent("DeregisterInstance", &service.region, &request).await? {
        progress.print(format!("Task {id} is deregistered"));
    }
    progress.id = None;
    progress.registered = None;
    Ok(())
}
