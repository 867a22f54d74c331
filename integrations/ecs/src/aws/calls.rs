//! The calls of ECS.
//!
//! An object that a response lacks counts as unreadable, although the SDKs accept that. Otherwise it would look as if
//! tasks had ended.
//!
//! Source: Amazon ECS API Reference, version 2014-11-13.

use super::limiter::Bucket;
use super::responses::{self, Object, Unavailable};
use super::retry::resuming;
use super::signed::{Api, Call, Protocol};
use super::{Aws, AwsError, TagFilter, printable};
use crate::cluster::MAX_TASKS;
use crate::documents::{self, Definition, Descriptions, Host, Service, Task, last_segment};
use model::Text;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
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
    ) -> Result<Descriptions<Task>, AwsError> {
        self.send_describe_tasks(cluster, arns).await?.descriptions(arns)
    }

    /// Selects the tasks that have a tag. This may be any tag, although a [`Task`] keeps only a few.
    pub async fn tasks_with_tag(
        &self,
        cluster: &str,
        arns: &[Text],
        tag: TagFilter<'_>,
    ) -> Result<Vec<Task>, AwsError> {
        let response = self.send_describe_tasks(cluster, arns).await?;
        let mut tagged = response.objects::<responses::TaskTags>()?.found;
        tagged.retain(|tags| tags.contains(tag.key, tag.value));

        let mut tasks = response.objects::<Task>()?.found;
        tasks.retain(|task| tagged.iter().any(|tags| tags.id() == task.id()));
        Ok(tasks)
    }

    async fn send_describe_tasks(
        &self,
        cluster: &str,
        arns: &[Text],
    ) -> Result<Response, AwsError> {
        let parameters = json!({ "cluster": cluster, "tasks": arns, "include": ["TAGS"] });
        self.send(DESCRIBE_TASKS, &parameters).await
    }

    /// Describes at most [`SERVICES_PER_CALL`] services by their names or ARNs.
    pub async fn describe_services(
        &self,
        cluster: &str,
        names: &[Text],
    ) -> Result<Descriptions<Service>, AwsError> {
        let parameters = json!({ "cluster": cluster, "services": names });
        let response = self.send(DESCRIBE_SERVICES, &parameters).await?;

        Ok(response.descriptions::<responses::Service>(names)?.map(Service::from))
    }

    /// Describes at most [`TASKS_PER_CALL`] container instances, each with its id.
    pub async fn describe_hosts(
        &self,
        cluster: &str,
        arns: &[Text],
        attribute: &str,
    ) -> Result<Descriptions<(Text, Host)>, AwsError> {
        let parameters = json!({ "cluster": cluster, "containerInstances": arns });
        let response = self.send(DESCRIBE_HOSTS, &parameters).await?;

        let described = response.descriptions::<responses::ContainerInstance>(arns)?;
        Ok(described.map(|host| (host.id().into(), host.to_host(attribute))))
    }

    /// Describes a task definition.
    pub async fn describe_definition(&self, arn: &str) -> Result<Definition, AwsError> {
        let response = self.send(DESCRIBE_DEFINITION, &json!({ "taskDefinition": arn })).await?;

        match response.member::<Option<responses::TaskDefinition>>("taskDefinition")? {
            Some(definition) => Ok(definition.into()),
            None => Err(response.incomplete(format!("{arn} is missing"))),
        }
    }

    /// The default namespace of Service Connect in a cluster; empty if it has none.
    pub async fn default_namespace(&self, cluster: &str) -> Result<Text, AwsError> {
        let response = self.send(DESCRIBE_CLUSTERS, &json!({ "clusters": [cluster] })).await?;
        let clusters: Vec<responses::Cluster> = response.member("clusters")?;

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

        for pages_read in 0..MAX_PAGES {
            let page = resuming(pages_read, || self.send(operation, &parameters)).await?;
            let Some(arns) = page.member::<Option<Vec<Text>>>(member)? else {
                return Err(page.incomplete("a page has no list"));
            };
            all.extend(arns);

            let next_token: String = page.member("nextToken")?;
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

        let members = serde_json::from_slice(&body)
            .map_err(|_| AwsError::incomplete(operation.name, "the response is no JSON object"))?;
        Ok(Response { call: operation.name, members })
    }
}

/// The body of a successful response.
struct Response {
    call: &'static str,
    members: BTreeMap<String, Box<RawValue>>,
}

impl Response {
    /// Parses a member. ECS may leave out a member that is empty.
    fn member<T: DeserializeOwned + Default>(&self, member: &str) -> Result<T, AwsError> {
        let Some(json) = self.members.get(member) else { return Ok(T::default()) };

        parse(json.get()).map_err(|error| self.incomplete(format!("{member}: {error}")))
    }

    /// Parses the list of objects. One that cannot be parsed does not affect the others.
    fn objects<T: Object>(&self) -> Result<Descriptions<T>, AwsError> {
        if let Ok(found) = self.member(T::LIST) {
            return Ok(Descriptions { found, ..Descriptions::default() });
        }

        let mut objects = Descriptions::default();
        for json in self.member::<Vec<Box<RawValue>>>(T::LIST)? {
            match parse::<T>(json.get()) {
                Ok(object) => objects.found.push(object),
                Err(error) => {
                    let tree: Value = serde_json::from_str(json.get()).unwrap_or_default();
                    if let Some(key) = tree[T::KEY].as_str() {
                        objects
                            .unreadable
                            .insert(last_segment(key).into(), printable(&error.to_string()));
                    }
                }
            }
        }
        Ok(objects)
    }

    /// Accounts for each requested object. Fails if the response as a whole is defective.
    fn descriptions<T: Object>(&self, requested: &[Text]) -> Result<Descriptions<T>, AwsError> {
        let failures: Vec<Unavailable> = self.member("failures")?;
        let mut all = self.objects::<T>()?;
        all.found.retain(|object| !object.id().is_empty());

        let found: BTreeSet<&str> = all.found.iter().map(Object::id).collect();
        let mut omitted = Vec::new();
        for arn in requested {
            let id = last_segment(arn);
            if found.contains(id) || all.unreadable.contains_key(id) {
                continue;
            }

            let failure = failures.iter().find(|failure| last_segment(&failure.arn) == id);
            match failure.and_then(|failure| failure.reason.as_deref()) {
                Some("MISSING") => all.missing.push(arn.clone()),
                Some(reason) => {
                    all.unreadable.insert(id.into(), printable(reason));
                }
                None => {
                    all.unreadable.insert(id.into(), "not described".to_owned());
                    omitted.push(arn);
                }
            }
        }

        // If so much is left out without a reason, single objects are not to blame.
        let lacks_half = omitted.len() > 1 && omitted.len() * 2 >= requested.len();
        if let Some(arn) = omitted.first()
            && (lacks_half || !self.members.contains_key(T::LIST))
        {
            return Err(self.incomplete(format!("{arn}: not described")));
        }
        Ok(all)
    }

    fn incomplete(&self, message: impl AsRef<str>) -> AwsError {
        AwsError::incomplete(self.call, message)
    }
}

/// Parses JSON in which `null` means the same as a missing member.
fn parse<T: DeserializeOwned + Default>(json: &str) -> serde_json::Result<T> {
    // A tree of the whole document costs more than the rest of a poll, so it is built only if the types refuse the text.
    if let Ok(parsed) = serde_json::from_str(json) {
        return Ok(parsed);
    }

    let mut tree: Value = serde_json::from_str(json)?;
    if tree.is_null() {
        return Ok(T::default());
    }

    documents::remove_nulls(&mut tree);
    serde_json::from_str(&tree.to_string())
}
