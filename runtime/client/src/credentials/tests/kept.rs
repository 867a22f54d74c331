//! A client that keeps its connection. The header `Requests` counts the requests of a connection.

use super::*;
use crate::ClientError;

/// The token that the agent receives, and the number of the request on its connection.
async fn sends(client: &Client, path: &str) -> String {
    let response = client.get(path, &Query::new()).await.unwrap();

    format!("{} {}", String::from_utf8_lossy(&response.body), response.header("requests").unwrap())
}

#[tokio::test]
async fn a_connection_lasts_until_the_token_is_renewed_or_the_agent_is_crowded() {
    let own = Authority::new("own");
    let agent = own.node(&["localhost"]).await;
    let saved = |token| Credentials { agent: Some(agent.clone()), ..own.credentials(token) };
    let user = User::with(&saved("first"));
    let client = user.client(&agent, Address::Default).keeping_connection();

    assert_eq!(sends(&client, "/").await, "first 1");
    assert_eq!(sends(&client.with_token("narrow"), "/").await, "narrow 2");
    assert_eq!(sends(&client, "/").await, "first 3");

    user.store.save(&saved("second")).unwrap();
    assert_eq!(sends(&client, "/").await, "second 1");

    assert_eq!(sends(&client, "/crowded").await, "second 2");
    assert_eq!(sends(&client, "/").await, "second 1");
}

/// Starts an agent that answers its first connection with these bytes, and would accept further requests in plain text.
async fn turning_away(first_answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();

    tokio::spawn(async move {
        let (mut first, _) = listener.accept().await.unwrap();
        first.write_all(first_answer.as_bytes()).await.unwrap();
        first.shutdown().await.unwrap();

        let (second, _) = listener.accept().await.unwrap();
        answer(second, Routes::new()).await;
    });
    address
}

#[tokio::test]
async fn a_handshake_that_is_turned_away_is_overload_and_never_leads_to_an_anonymous_request() {
    let own = Authority::new("own");

    for answer in ["HTTP/1.1 429 Too Many Requests\r\n\r\n", "HTTP/1.1 503 No\r\n\r\n", ""] {
        let agent = turning_away(answer).await;
        let user = User::with(&Credentials { agent: Some(agent.clone()), ..own.credentials("a") });
        let client = user.client(&agent, Address::Default).keeping_connection();

        match client.get("/", &Query::new()).await.unwrap_err() {
            ClientError::NoResponse(text) if answer.is_empty() => {
                assert!(text.contains("overloaded"), "{text}");
            }
            error => assert!(error.is_overload(), "{answer:?}: {error}"),
        }
    }
}
