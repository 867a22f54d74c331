//! Both clients meet the same failures, and must make as many attempts on as many connections.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use serde_json::json;

use super::{Court, reply};

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_failed_call_is_retried_and_reconnected_as_by_the_sdk() -> Result<()> {
    for (status, code, attempts, reconnects) in [
        (400, "ClientException", 1, false),
        (403, "AccessDeniedException", 1, false),
        (501, "NotImplemented", 1, false),
        (400, "ThrottlingException", 3, false),
        (429, "Unknown", 3, false),
        (503, "RequestLimitExceeded", 3, false),
        (400, "RequestTimeout", 3, true),
        (500, "ServerException", 3, true),
        (503, "ServiceUnavailable", 3, true),
    ] {
        let peers = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&peers);
        let court = Court::open(move |request| {
            recorded.lock().unwrap().push(request.peer);

            // The header gives a connection time to return to its pool, but it would keep the SDK from reconnecting.
            let reply = reply(status, &json!({ "__type": code }));
            if reconnects { reply } else { reply.header("x-amz-retry-after", "50") }
        })
        .await?;

        court.ours.default_namespace("c").await.unwrap_err();
        let ours = std::mem::take(&mut *peers.lock().unwrap());
        court.sdk.describe_clusters().send().await.unwrap_err();
        let theirs = std::mem::take(&mut *peers.lock().unwrap());

        let connections = if reconnects { attempts } else { 1 };
        for (client, peers) in [("the SDK", theirs), ("our client", ours)] {
            assert_eq!(peers.len(), attempts, "attempts of {client} after {code}");
            assert_eq!(
                BTreeSet::from_iter(peers).len(),
                connections,
                "connections of {client} after {code}"
            );
        }
    }
    Ok(())
}
