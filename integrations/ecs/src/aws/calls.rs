//! The calls of ECS.
//!
//! A response that lacks something that was requested is an error, although the SDKs accept it. Otherwise it would look
//! as if tasks had ended.
//!
//! Source: Amazon ECS API Reference, version 2014-11-13.

use super::limiter::Bucket;
use super::responses::{self, Unavailable};
use super::signed::{Api, Call, Protocol};
use super::{Aws, AwsError};
use crate::cluster::{Descriptions, MAX_TASKS};
use crate::documents::{self, Definition, Host, Service, Task, last_segment};
use model::Text;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use url::Url;

/// The most tasks or container instances that one call describes.
pub const TASKS_PER_CALL: usize = 100;

/// The most services that one call describes.
pub const SERVICES_PER_CALL: usize = 10;

/// The size of a page. Without it, `ListServices` would return only 10.
const PAGE: usize = 100;

/// The most pages of a list.
const MAX_PAGES: usize = MAX_TASKS / PAGE;

const ECS: Api = Api {
    name: "ecs",
    id: "ECS",
    protocol: Protocol::Json("AmazonEC2ContainerServiceV20141113", "application/x-amz-json-1.1"),
    // Each operation names its own.
    bucket: None,
};

/// An operation of ECS, with the rate limit that it shares with others.
#[derive(Clone, Copy)]
struct Operation {
    name: &'static str,
    bucket: Bucket,
}

const LIST_CLUSTERS: Operation = Operation { name: "ListClusters", bucket: Bucket::Clusters };
const LIST_SERVICES: Operation = Operation { name: "ListServices", bucket: Bucket::Services };
const LIST_TASKS: Operation = Operation { name: "ListTasks", bucket: Bucket::Resources };
const DESCRIBE_CLUSTERS: Operation =
    Operation { name: "DescribeClusters", bucket: Bucket::Clusters };
const DESCRIBE_SERVICES: Operation =
    Operation { name: "DescribeServices", bucket: Bucket::Services };
const DESCRIBE_TASKS: Operation = Operation { name: "DescribeTasks", bucket: Bucket::Resources };
const DESCRIBE_HOSTS: Operation =
    Operation { name: "DescribeContainerInstances", bucket: Bucket::Resources };
const DESCRIBE_DEFINITION: Operation =
    Operation { name: "DescribeTaskDefinition", bucket: Bucket::Definitions };

impl Aws {
    /// The ARNs of all clusters.
    pub async fn list_clusters(&self) -> Result<Vec<Text>, AwsError> {
        self.list(LIST_CLUSTERS, json!({}), "clusterArns").await
    }

    /// The ARNs of all services of a cluster.
    pub async fn list_services(&self, cluster: &str) -> Result<Vec<Text>, AwsError> {
        self.list(LIST_SERVICES, json!({ "cluster": cluster }), "serviceArns").await
    }

    /// The ARNs of all tasks of a cluster that are meant to run.
    pub async fn list_tasks(&self, cluster: &str) -> Result<Vec<Text>, AwsError> {
        let parameters = json!({ "cluster": cluster, "desiredStatus": "RUNNING" });
        self.list(LIST_TASKS, parameters, "taskArns").await
    }

    /// Describes at most [`TASKS_PER_CALL`] tasks.
    pub async fn describe_tasks(
        &self,
        cluster: &str,
        arns: &[Text],
    ) -> Result<Descriptions, AwsError> {
        let mut response = self.send_describe_tasks(cluster, arns).await?;
        let described: Vec<responses::TaggedTask> = response.take("tasks")?;
        let tasks: Vec<Task> = described.into_iter().map(Task::from).collect();

        let missing = response.missing(arns, tasks.iter().map(Task::id).collect())?;
        Ok(Descriptions { tasks, missing })
    }

    /// Selects the tasks that have a tag. This may be any tag, although a [`Task`] keeps only a few.
    pub async fn tasks_with_tag(
        &self,
        cluster: &str,
        arns: &[Text],
        (key, value): (&str, &str),
    ) -> Result<Vec<Task>, AwsError> {
        let mut response = self.send_describe_tasks(cluster, arns).await?;
        let described: Vec<responses::TaggedTask> = response.take("tasks")?;

        let tagged = described.into_iter().filter(|task| task.has_tag(key, value));
        Ok(tagged.map(Task::from).collect())
    }

    async fn send_describe_tasks(
        &self,
        cluster: &str,
        arns: &[Text],
    ) -> Result<Response, AwsError> {
        let parameters = json!({ "cluster": cluster, "tasks": arns, "include": ["TAGS"] });
        self.send(DESCRIBE_TASKS, &parameters).await
    }

    /// Describes at most [`SERVICES_PER_CALL`] services by their names or ARNs, and leaves out any that do not exist.
    pub async fn describe_services(
        &self,
        cluster: &str,
        names: &[Text],
    ) -> Result<Vec<Service>, AwsError> {
        let parameters = json!({ "cluster": cluster, "services": names });
        let mut response = self.send(DESCRIBE_SERVICES, &parameters).await?;
        let described: Vec<responses::Service> = response.take("services")?;
        let services: Vec<Service> = described.into_iter().map(Service::from).collect();

        response.missing(names, services.iter().map(|service| service.name.as_str()).collect())?;
        Ok(services)
    }

    /// Describes at most [`TASKS_PER_CALL`] container instances, each with its id, and leaves out any that do not exist.
    pub async fn describe_hosts(
        &self,
        cluster: &str,
        arns: &[Text],
        attribute: &str,
    ) -> Result<Vec<(Text, Host)>, AwsError> {
        let parameters = json!({ "cluster": cluster, "containerInstances": arns });
        let mut response = self.send(DESCRIBE_HOSTS, &parameters).await?;
        let described: Vec<responses::ContainerInstance> = response.take("containerInstances")?;

        response.missing(arns, described.iter().map(|host| host.id()).collect())?;
        Ok(described.iter().map(|host| (host.id().into(), host.to_host(attribute))).collect())
    }

    /// Describes a task definition.
    pub async fn describe_definition(&self, arn: &str) -> Result<Definition, AwsError> {
        let mut response =
            self.send(DESCRIBE_DEFINITION, &json!({ "taskDefinition": arn })).await?;

        match response.take::<Option<responses::TaskDefinition>>("taskDefinition")? {
            Some(definition) => Ok(definition.into()),
            None => Err(response.incomplete(format!("{arn} is missing"))),
        }
    }

    /// The default namespace of Service Connect in a cluster; empty if it has none.
    pub async fn default_namespace(&self, cluster: &str) -> Result<Text, AwsError> {
        let mut response = self.send(DESCRIBE_CLUSTERS, &json!({ "clusters": [cluster] })).await?;
        let clusters: Vec<responses::Cluster> = response.take("clusters")?;

        let cluster = clusters.into_iter().next().unwrap_or_default();
        Ok(cluster.service_connect_defaults.namespace)
    }

    /// Reads all pages of a list, whose ARNs are in `member`, and removes repetitions.
    async fn list(
        &self,
        operation: Operation,
        mut parameters: Value,
        member: &str,
    ) -> Result<Vec<Text>, AwsError> {
        parameters["maxResults"] = PAGE.into();
        let mut all = BTreeSet::new();

        for _ in 0..MAX_PAGES {
            let mut page = self.send(operation, &parameters).await?;
            let Some(arns) = page.take::<Option<Vec<Text>>>(member)? else {
                return Err(page.incomplete("a page has no list"));
            };
            all.extend(arns);

            let next_token: String = page.take("nextToken")?;
            if next_token.is_empty() {
                return Ok(all.into_iter().collect());
            }
            parameters["nextToken"] = next_token.into();
        }

        let message = format!("the list has more than {MAX_PAGES} pages");
        Err(AwsError::incomplete(operation.name, message))
    }

    async fn send(&self, operation: Operation, parameters: &Value) -> Result<Response, AwsError> {
        let api = Api { bucket: Some(operation.bucket), ..ECS };
        let url = self.ecs_endpoint.as_ref().map_or_else(|| self.endpoint(api), Url::to_string);
        let body = self.call(Call::new(api, operation.name, url, parameters)).await?;

        let mut members = super::json_object(operation.name, &body)?;
        documents::remove_nulls(&mut members);
        Ok(Response { call: operation.name, members })
    }
}

/// The body of a successful response.
struct Response {
    call: &'static str,
    members: Value,
}

impl Response {
    /// Removes a member and parses it. ECS may leave out a member that is empty.
    fn take<T: DeserializeOwned + Default>(&mut self, member: &str) -> Result<T, AwsError> {
        let Some(value) = self.members.get_mut(member).map(Value::take) else {
            return Ok(T::default());
        };
        serde_json::from_value(value).map_err(|error| self.incomplete(format!("{member}: {error}")))
    }

    /// The requested objects that do not exist. It is an error if ECS has neither described an object nor reported it
    /// as missing.
    fn missing(
        &mut self,
        requested: &[Text],
        described: BTreeSet<&str>,
    ) -> Result<Vec<Text>, AwsError> {
        let failures: Vec<Unavailable> = self.take("failures")?;
        let mut missing = Vec::new();

        for arn in requested {
            let id = last_segment(arn);
            if described.contains(id) {
                continue;
            }

            let failure = failures.iter().find(|failure| last_segment(&failure.arn) == id);
            match failure.and_then(|failure| failure.reason.as_deref()) {
                Some("MISSING") => missing.push(arn.clone()),
                Some(reason) => return Err(self.incomplete(format!("{arn}: {reason}"))),
                None => return Err(self.incomplete(format!("{arn}: not described"))),
            }
        }

        Ok(missing)
    }

    fn incomplete(&self, message: impl AsRef<str>) -> AwsError {
        AwsError::incomplete(self.call, message)
    }
}
