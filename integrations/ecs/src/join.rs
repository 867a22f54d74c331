//! `retry_join = ["provider=aws …"]`: the running instances of EC2 or tasks of ECS that have a tag.
//!
//! Source: Consul, "Cloud auto-join".

use crate::aws::{Aws, AwsError, TASKS_PER_CALL, TagFilter};
use crate::documents::{Task, last_segment};
use crate::settings::{Access, Login};
use integration::join::{Arguments, Provider};
use model::acl::Secret;
use rutter_core::Finding;
use std::time::Duration;

/// The provider.
pub const PROVIDER: Provider = Provider {
    name: "aws",
    check: |arguments| Search::read(arguments).map(drop).map_err(integration::ConfigError),
    find: |arguments| Box::pin(async { find(arguments).await.map_err(rutter_core::LookupError) }),
};

/// The defaults of the source, for the limits of one search.
const CALLS_PER_SECOND: u32 = 10;
const INTERVAL: Duration = Duration::from_secs(30);

struct Search<'a> {
    access: Access,
    tag: TagFilter<'a>,
    among: Among<'a>,
}

enum Among<'a> {
    /// With the path of the address in the description of an instance.
    Machines(&'static str),
    Tasks {
        cluster: Option<&'a str>,
        family: Option<&'a str>,
    },
}

impl Search<'_> {
    fn read(arguments: &Arguments) -> Result<Search<'_>, String> {
        let get = |key: &str| arguments.get(key).map(String::as_str);
        let among =
            match (get("service").unwrap_or("ec2"), get("addr_type").unwrap_or("private_v4")) {
                ("ecs", _) => {
                    Among::Tasks { cluster: get("ecs_cluster"), family: get("ecs_family") }
                }
                (_, "public_v4") => Among::Machines("ipAddress"),
                (_, "public_v6") => {
                    Among::Machines("networkInterfaceSet/item/ipv6AddressesSet/item/ipv6Address")
                }
                // Consul takes unknown values for the defaults.
                _ => Among::Machines("privateIpAddress"),
            };
        let url = |text: &str| {
            if text.contains("://") { text.parse() } else { format!("https://{text}").parse() }
        };
        let endpoint: Option<url::Url> =
            get("endpoint").map(url).transpose().map_err(|error| format!("endpoint: {error}"))?;
        let secret = |key| get(key).map(|it| Secret(it.into()));
        let login = match get("access_key_id").zip(secret("secret_access_key")) {
            Some((id, key)) => {
                Login::Given { id: id.to_owned(), secret: key, token: secret("session_token") }
            }
            None => Login::Default,
        };
        let access = Access {
            region: get("region").map(str::to_owned),
            ec2_endpoint: endpoint.clone(),
            endpoint,
            login,
            role: None,
            external_id: None,
            calls_per_second: CALLS_PER_SECOND,
        };
        Ok(Search {
            access,
            among,
            tag: TagFilter {
                key: get("tag_key").ok_or("tag_key is missing")?,
                value: get("tag_value").unwrap_or_default(),
            },
        })
    }
}

async fn find(arguments: Arguments) -> Result<Vec<String>, String> {
    let text = |error: Finding| format!("{}: {}", error.cause, error.detail);
    let Search { access, tag, among } = Search::read(&arguments)?;
    let aws = Aws::open(&access, INTERVAL).await.map_err(text)?;
    let found = match among {
        Among::Machines(path) => aws.tagged_machines(tag, path).await,
        Among::Tasks { cluster, family } => tagged_tasks(&aws, tag, cluster, family).await,
    };
    found.map_err(|error| text(error.into()))
}

async fn tagged_tasks(
    aws: &Aws,
    tag: TagFilter<'_>,
    cluster: Option<&str>,
    family: Option<&str>,
) -> Result<Vec<String>, AwsError> {
    let clusters = match cluster {
        Some(name) => vec![name.into()],
        None => aws.list_clusters().await?,
    };
    let is_requested = |task: &&Task| {
        family.is_none() || last_segment(&task.task_definition_arn).split(':').next() == family
    };
    let mut found = Vec::new();
    for cluster in &clusters {
        for arns in aws.list_tasks(cluster).await?.chunks(TASKS_PER_CALL) {
            let tasks = aws.tasks_with_tag(cluster, arns, tag).await?;
            found.extend(
                tasks
                    .iter()
                    .filter(is_requested)
                    .filter_map(|task| Some(task.own_addresses().v4?.to_string())),
            );
        }
    }
    Ok(found)
}
