//! Our client of ECS and the official SDK make the same calls to one server, and must send and read the same.

mod convert;
mod responses;
mod retries;

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use anyhow::{Result, anyhow};
use aws_config::{BehaviorVersion, Region};
use aws_sdk_ecs::config::Credentials;
use aws_sdk_ecs::config::endpoint::{DefaultResolver, Params, ResolveEndpoint};
use aws_sdk_ecs::config::retry::{ReconnectMode, RetryConfig};
use aws_sdk_ecs::error::ProvideErrorMetadata;
use aws_sdk_ecs::types::{DesiredStatus, TaskField};
use ecs::judged::{Access, Aws, AwsError, Endpoints, FailureKind, Login, Variant};
use fakes::http::{Reply, Request, Server};
use model::Text;
use model::acl::Secret;
use serde_json::{Value, json};

const REGION: &str = "eu-west-1";

/// A server, and both clients for it.
struct Court {
    ours: Aws,
    sdk: aws_sdk_ecs::Client,
    _server: Server,
}

impl Court {
    async fn open(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Result<Court> {
        let server = Server::start(([127, 0, 0, 1], 0).into(), 0, Box::new(handler))?;
        let url = format!("http://{}", server.addr);

        // With a region and a key, neither client looks for the metadata of a cloud.
        let access = Access {
            region: Some(REGION.into()),
            endpoint: Some(url.parse()?),
            ec2_endpoint: None,
            login: Login::Given { id: "id".into(), secret: Secret("secret".into()), token: None },
            role: None,
            external_id: None,
            calls_per_second: 100_000,
        };
        let ours = Aws::open(&access, Duration::from_secs(30)).await;
        let ours = ours.map_err(|error| anyhow!("{}: {}", error.cause, error.detail))?;

        // Our client reconnects on purpose, which is no longer the default of the SDK.
        let retries =
            RetryConfig::standard().with_reconnect_mode(ReconnectMode::ReconnectOnTransientError);
        let config = aws_config::defaults(BehaviorVersion::latest())
            .region(Region::new(REGION))
            .credentials_provider(Credentials::new("id", "secret", None, None, "test"))
            .retry_config(retries)
            .endpoint_url(url)
            .load()
            .await;

        Ok(Court { ours, sdk: aws_sdk_ecs::Client::new(&config), _server: server })
    }
}

fn reply(status: u16, body: &Value) -> Reply {
    Reply::of(status, "application/x-amz-json-1.1", body.to_string())
}

/// What a request means to ECS: everything except the signature and the client's description of itself.
fn meaning(request: &Request) -> Value {
    let scope = request.header("authorization").and_then(|value| value.split(',').next());

    json!({
        "method": request.method.as_str(),
        "path": request.path,
        "target": request.header("x-amz-target"),
        "type": request.header("content-type"),
        // The region and the service follow the key and the day.
        "scope": scope.and_then(|scope| scope.splitn(3, '/').nth(2)),
        "body": serde_json::from_slice::<Value>(&request.body).unwrap(),
    })
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn each_call_sends_what_the_sdk_sends() -> Result<()> {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&requests);
    let Court { ours, sdk, _server } = Court::open(move |request| {
        let request = meaning(request);
        let is_first_page = request["body"]["nextToken"].is_null();
        recorded.lock().unwrap().push(request);

        let next_token = is_first_page.then_some("second");
        reply(200, &json!({ "taskArns": [], "nextToken": next_token }))
    })
    .await?;

    // Most of these calls then fail, because the response lacks what they have requested.
    let arns: [Text; 1] = ["a".into()];
    let _ = ours.list_clusters().await;
    let _ = ours.list_services("c").await;
    let _ = ours.list_tasks("c").await;
    let _ = ours.describe_tasks("c", &arns).await;
    let _ = ours.describe_services("c", &arns).await;
    let _ = ours.describe_hosts("c", &arns, "ip").await;
    let _ = ours.describe_definition("a").await;
    let _ = ours.default_namespace("c").await;
    let our_requests = std::mem::take(&mut *requests.lock().unwrap());

    let tasks = sdk.list_tasks().cluster("c").max_results(100);
    let tasks = tasks.desired_status(DesiredStatus::Running);
    sdk.list_clusters().max_results(100).send().await?;
    sdk.list_services().cluster("c").max_results(100).send().await?;
    tasks.clone().send().await?;
    tasks.next_token("second").send().await?;
    sdk.describe_tasks().cluster("c").tasks("a").include(TaskField::Tags).send().await?;
    sdk.describe_services().cluster("c").services("a").send().await?;
    sdk.describe_container_instances().cluster("c").container_instances("a").send().await?;
    sdk.describe_task_definition().task_definition("a").send().await?;
    sdk.describe_clusters().clusters("c").send().await?;

    assert_eq!(our_requests, *requests.lock().unwrap());
    Ok(())
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn an_error_has_the_code_and_message_that_the_sdk_reads() -> Result<()> {
    let errors = [
        (None, json!({ "__type": "ClientException", "message": "why" })),
        (None, json!({ "__type": "com.amazonaws.ecs#ClientException", "Message": "why" })),
        (None, json!({ "__type": "aws#ClientException:http://example.com/", "message": "why" })),
        (None, json!({ "code": "ClientException", "message": "why" })),
        (Some("ClientException:http://example.com/"), json!({ "message": "why" })),
    ];

    for (header, body) in errors {
        let court = Court::open(move |_| match header {
            Some(code) => reply(400, &body).header("x-amzn-errortype", code),
            None => reply(400, &body),
        })
        .await?;

        let ours = court.ours.list_clusters().await.unwrap_err();
        let theirs = court.sdk.list_clusters().send().await.unwrap_err();

        assert_eq!(theirs.code(), Some("ClientException"));
        assert_eq!(ours.failure, FailureKind::Service(400, "ClientException".into()));
        assert_eq!(Some(ours.message.as_str()), theirs.message());
    }
    Ok(())
}

/// Responds like a service whose clock shows this time.
fn reply_at(now: SystemTime, request: &Request) -> Reply {
    let signed = request.header("x-amz-date").unwrap();
    let signed: jiff::Timestamp = signed.parse().unwrap();
    let age = jiff::Timestamp::try_from(now).unwrap().duration_since(signed);

    let reply = match age.abs().as_mins() {
        ..5 => reply(200, &json!({ "clusterArns": ["prod"] })),
        _ => reply(400, &json!({ "__type": "InvalidSignatureException", "message": "expired" })),
    };
    reply.header("date", httpdate::fmt_http_date(now))
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_machine_with_a_wrong_clock_is_served_as_with_the_sdk() -> Result<()> {
    let hour = Duration::from_secs(3600);

    for now in [SystemTime::now() + hour, SystemTime::now() - hour] {
        let court = Court::open(move |request| reply_at(now, request)).await?;

        assert_eq!(court.sdk.list_clusters().send().await?.cluster_arns(), ["prod"]);
        assert_eq!(court.ours.list_clusters().await, Ok(vec!["prod".into()]));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn the_endpoint_is_that_of_the_sdk_in_each_partition() -> Result<()> {
    let regions = "us-east-1 eu-west-1 cn-north-1 us-gov-west-1 eusc-de-east-1 us-iso-east-1 us-isob-east-1 \
                   eu-isoe-west-1 us-isof-south-1 not-yet-1";

    for region in regions.split_whitespace() {
        for (fips, dual_stack) in [(false, false), (false, true), (true, false), (true, true)] {
            let parameters =
                Params::builder().region(region).use_fips(fips).use_dual_stack(dual_stack);
            let theirs = DefaultResolver::new().resolve_endpoint(&parameters.build()?).await;

            let ours = Endpoints::of(region, Variant { fips, dual_stack }).await.unwrap();
            assert_eq!(ours.url("ecs"), format!("{}/", theirs.unwrap().url()));
        }
    }
    Ok(())
}

/// What both clients have read from the same response.
struct Readings<T> {
    ours: Result<T, AwsError>,
    theirs: T,
}

impl<T: PartialEq + Debug> Readings<T> {
    /// The result, on which both must agree.
    #[track_caller]
    fn agreed(self, case: &str) -> T {
        assert_eq!(self.ours.as_ref(), Ok(&self.theirs), "{case}");
        self.theirs
    }
}
