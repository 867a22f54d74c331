//! The calls of ECS, by the official SDK.
//!
//! The SDK accepts a response without any member. Here that is an error, as is a response that lacks something that was
//! requested: otherwise it would look like tasks that are gone.

use super::credentials::CredentialCache;
use super::limiter::Bucket;
use super::{Aws, AwsError, Failure, MAX_RESPONSE, chain, convert};
use crate::cluster::{Descriptions, MAX_TASKS};
use crate::documents::{Definition, Host, Service, last_segment};
use crate::settings::Access;
use aws_config::SdkConfig;
use aws_sdk_ecs::config::interceptors::BeforeDeserializationInterceptorContextMut;
use aws_sdk_ecs::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_ecs::error::{BoxError, ProvideErrorMetadata, SdkError};
use aws_sdk_ecs::operation::describe_tasks::DescribeTasksOutput;
use aws_sdk_ecs::types::{self, DesiredStatus, TaskField};
use aws_smithy_types::body::SdkBody;
use http_body_util::Limited;
use model::Text;
use std::collections::BTreeSet;

/// The most objects that one call describes. That of tasks is also that of container instances.
pub const TASKS_PER_CALL: usize = 100;
pub const SERVICES_PER_CALL: usize = 10;
/// The size of pages. Without it, `ListServices` would return 10.
const PAGE: i32 = 100;
/// The most pages of a list.
const MAX_PAGES: usize = MAX_TASKS / PAGE as usize;
const DESCRIBE_TASKS: &str = "DescribeTasks";

/// The ARNs of a page, and the token for the next one.
type Page = (Option<Vec<String>>, Option<String>);

/// The SDK's client.
pub fn client(
    config: &SdkConfig,
    access: &Access,
    credentials: Option<CredentialCache>,
) -> aws_sdk_ecs::Client {
    let mut config = aws_sdk_ecs::config::Builder::from(config).interceptor(LimitsResponses);
    if let Some(url) = &access.endpoint {
        config = config.endpoint_url(url.as_str().trim_end_matches('/'));
    }
    config = match credentials {
        Some(credentials) => config.credentials_provider(credentials),
        None => config.allow_no_auth(),
    };
    aws_sdk_ecs::Client::from_conf(config.build())
}

impl Aws {
    /// The ARNs of all clusters.
    pub async fn list_clusters(&self) -> Result<Vec<Text>, AwsError> {
        let page = |token| async {
            let request = self.ecs.list_clusters().max_results(PAGE).set_next_token(token);
            request.send().await.map(|page| (page.cluster_arns, page.next_token))
        };
        self.list("ListClusters", Bucket::Clusters, page).await
    }

    /// The ARNs of all services of a cluster.
    pub async fn list_services(&self, cluster: &str) -> Result<Vec<Text>, AwsError> {
        let page = |token| async {
            let request = self.ecs.list_services().cluster(cluster).max_results(PAGE);
            let page = request.set_next_token(token).send().await;
            page.map(|page| (page.service_arns, page.next_token))
        };
        self.list("ListServices", Bucket::Services, page).await
    }

    /// The ARNs of all tasks of a cluster that are meant to run.
    pub async fn list_tasks(&self, cluster: &str) -> Result<Vec<Text>, AwsError> {
        let page = |token| async {
            let request = self.ecs.list_tasks().cluster(cluster).max_results(PAGE);
            let request = request.desired_status(DesiredStatus::Running).set_next_token(token);
            request.send().await.map(|page| (page.task_arns, page.next_token))
        };
        self.list("ListTasks", Bucket::Resources, page).await
    }

    /// Describes at most [`TASKS_PER_CALL`] tasks.
    pub async fn describe_tasks(
        &self,
        cluster: &str,
        arns: &[Text],
    ) -> Result<Descriptions, AwsError> {
        let found = self.tasks_as_sent(cluster, arns).await?;
        let tasks: Vec<_> = found.tasks().iter().map(convert::task).collect();
        let missing =
            missing(DESCRIBE_TASKS, arns, tasks.iter().map(|task| task.id()), found.failures())?;
        Ok(Descriptions { tasks, missing })
    }

    /// Those of these tasks that have a tag, which need not be one that a description keeps.
    pub async fn tasks_with_tag(
        &self,
        cluster: &str,
        arns: &[Text],
        (key, value): (&str, &str),
    ) -> Result<Vec<crate::documents::Task>, AwsError> {
        let found = self.tasks_as_sent(cluster, arns).await?;
        let is_it =
            |tag: &types::Tag| tag.key() == Some(key) && tag.value().unwrap_or_default() == value;
        Ok(found
            .tasks()
            .iter()
            .filter(|task| task.tags().iter().any(is_it))
            .map(convert::task)
            .collect())
    }

    async fn tasks_as_sent(
        &self,
        cluster: &str,
        arns: &[Text],
    ) -> Result<DescribeTasksOutput, AwsError> {
        let request = self.ecs.describe_tasks().cluster(cluster).include(TaskField::Tags);
        self.send(DESCRIBE_TASKS, Bucket::Resources, request.set_tasks(strings(arns)).send()).await
    }

    /// Describes those of at most [`SERVICES_PER_CALL`] services that exist, by their names or ARNs.
    pub async fn describe_services(
        &self,
        cluster: &str,
        names: &[Text],
    ) -> Result<Vec<Service>, AwsError> {
        const CALL: &str = "DescribeServices";
        let request = self.ecs.describe_services().cluster(cluster).set_services(strings(names));
        let found = self.send(CALL, Bucket::Services, request.send()).await?;
        let services: Vec<_> = found.services().iter().map(convert::service).collect();
        missing(CALL, names, services.iter().map(|one| one.name.as_str()), found.failures())?;
        Ok(services)
    }

    /// Describes those of at most [`TASKS_PER_CALL`] container instances that exist; returns each with its id.
    pub async fn describe_hosts(
        &self,
        cluster: &str,
        arns: &[Text],
        attribute: &str,
    ) -> Result<Vec<(Text, Host)>, AwsError> {
        const CALL: &str = "DescribeContainerInstances";
        let request = self.ecs.describe_container_instances().cluster(cluster);
        let request = request.set_container_instances(strings(arns));
        let found = self.send(CALL, Bucket::Resources, request.send()).await?;
        let hosts = found.container_instances().iter();
        let hosts: Vec<_> = hosts.map(|host| convert::host(host, attribute)).collect();
        missing(CALL, arns, hosts.iter().map(|(id, _)| id.as_str()), found.failures())?;
        Ok(hosts)
    }

    /// Describes a task definition.
    pub async fn describe_definition(&self, arn: &str) -> Result<Definition, AwsError> {
        const CALL: &str = "DescribeTaskDefinition";
        let request = self.ecs.describe_task_definition().task_definition(arn);
        let found = self.send(CALL, Bucket::Definitions, request.send()).await?;
        let definition = found.task_definition().map(convert::definition);
        definition.ok_or_else(|| AwsError::incomplete(CALL, format!("{arn} is missing")))
    }

    /// The default namespace of Service Connect in a cluster; empty if it has none.
    pub async fn default_namespace(&self, cluster: &str) -> Result<Text, AwsError> {
        let request = self.ecs.describe_clusters().clusters(cluster);
        let found = self.send("DescribeClusters", Bucket::Clusters, request.send()).await?;
        let defaults = found.clusters().first().and_then(|one| one.service_connect_defaults());
        Ok(defaults.and_then(|defaults| defaults.namespace()).unwrap_or_default().into())
    }

    /// All pages of a list, without repetitions.
    async fn list<E, F>(
        &self,
        call: &'static str,
        bucket: Bucket,
        page: impl Fn(Option<String>) -> F,
    ) -> Result<Vec<Text>, AwsError>
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
        F: Future<Output = Result<Page, SdkError<E>>>,
    {
        let (mut all, mut token) = (BTreeSet::new(), None);
        for _ in 0..MAX_PAGES {
            let (arns, next) = self.send(call, bucket, page(token)).await?;
            let arns = arns.ok_or_else(|| AwsError::incomplete(call, "a page has no list"))?;
            all.extend(arns.into_iter().map(Text::from));
            token = next.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(all.into_iter().collect());
            }
        }
        Err(AwsError::incomplete(call, format!("the list has more than {MAX_PAGES} pages")))
    }

    async fn send<T, E>(
        &self,
        call: &'static str,
        bucket: Bucket,
        request: impl Future<Output = Result<T, SdkError<E>>>,
    ) -> Result<T, AwsError>
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        if let Some(credentials) = &self.credentials {
            // The SDK would report this like a failed connection.
            credentials
                .get()
                .await
                .map_err(|why| AwsError::new(call, Failure::Credentials, why))?;
        }

        // The SDK's futures have many kilobytes.
        let result = self.limiter.run(bucket, Box::pin(request)).await;
        result
            .map_err(|limit| AwsError::late(call, limit))?
            .map_err(|error| self.noticed(failure(call, &error)))
    }
}

fn failure<E>(call: &'static str, error: &SdkError<E>) -> AwsError
where
    E: ProvideErrorMetadata + std::error::Error + 'static,
{
    match error {
        SdkError::ServiceError(returned) if returned.raw().status().is_success() => {
            AwsError::incomplete(call, chain(returned.err()))
        }
        SdkError::ServiceError(returned) => {
            let code = error.code().unwrap_or_default().to_owned();
            let failure = Failure::Service(returned.raw().status().as_u16(), code);
            AwsError::new(call, failure, error.message().unwrap_or_default())
        }
        _ => AwsError::new(call, Failure::Transport, chain(error)),
    }
}

fn strings(texts: &[Text]) -> Option<Vec<String>> {
    Some(texts.iter().map(ToString::to_string).collect())
}

/// Those of the requested objects that do not exist. It is an error if one was neither described nor reported so.
fn missing<'d>(
    call: &'static str,
    requested: &[Text],
    described: impl Iterator<Item = &'d str>,
    failures: &[types::Failure],
) -> Result<Vec<Text>, AwsError> {
    let described: BTreeSet<&str> = described.collect();
    let absent = requested.iter().filter(|arn| !described.contains(last_segment(arn)));
    let checked = absent.map(|arn| {
        let is_its = |one: &&types::Failure| one.arn().map(last_segment) == Some(last_segment(arn));
        match failures.iter().find(is_its).and_then(types::Failure::reason) {
            Some("MISSING") => Ok(arn.clone()),
            reason => Err(AwsError::incomplete(
                call,
                format!("{arn}: {}", reason.unwrap_or("not described")),
            )),
        }
    });
    checked.collect()
}

/// Ends a response at [`MAX_RESPONSE`]; the SDK has no such limit.
#[derive(Debug)]
struct LimitsResponses;

impl Intercept for LimitsResponses {
    fn name(&self) -> &'static str {
        "LimitsResponses"
    }

    fn modify_before_deserialization(
        &self,
        context: &mut BeforeDeserializationInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let response = context.response_mut();
        let limited = Limited::new(response.take_body(), MAX_RESPONSE);
        *response.body_mut() = SdkBody::from_body_1_x(limited);
        Ok(())
    }
}
