//! `rutter login` and `rutter logout`: get a token in exchange for the proof of another system, and delete it.

use super::acl::required;
use super::failure::Outcome;
use super::flags::ConnectionFlags;
use super::{kv, output};
use clap::Args;
use http::Method;
use os::files::Draft;
use serde_json::{Map, Value, json};
use std::path::Path;
use std::{fs, io};

/// Logs in with an auth method.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter login -method=ci -bearer-token-file=job.jwt \\\n      -token-sink-file=job.token"
)]
pub struct Login {
    /// The name of the auth method
    #[arg(long, value_name = "NAME")]
    method: Option<String>,
    /// The type of the auth method; has no effect
    #[arg(long = "type", value_name = "TYPE")]
    _kind: Option<String>,
    /// The file with the proof, such as a JWT
    #[arg(long, value_name = "FILE")]
    bearer_token_file: Option<String>,
    /// The file to write the new token's secret to, which only its owner may read
    #[arg(long, value_name = "FILE")]
    token_sink_file: Option<String>,
    /// A pair to add to the token's description; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Login {
    /// Logs in and writes the secret to its file.
    pub async fn run(self) -> Outcome {
        let method = required(&self.method, "method")?;
        let sink = required(&self.token_sink_file, "token-sink-file")?;
        let body =
            json!({ "AuthMethod": method, "BearerToken": self.proof()?, "Meta": self.meta()? });
        // The file of a token that is named in the environment may be the one that this creates.
        let client = self.connection.client.client_without_token()?;
        let unwritten = |error: io::Error| {
            format!("cannot write token to file sink: {sink}: {}", output::file_error(&error))
        };
        // Before the login, so that no token is created that cannot be stored.
        let path = Path::new(sink);
        path.parent().map_or(Ok(()), fs::create_dir_all).map_err(unwritten)?;
        let draft = Draft::beside(path).map_err(unwritten)?;
        let query = self.connection.write();
        let response = client.request(Method::POST, "/v1/acl/login", &query, body.to_string());
        let token = response.await.and_then(|response| response.json());
        let token = token.map_err(|error| format!("cannot log in: {error}"))?;
        let secret =
            token["SecretID"].as_str().ok_or("cannot log in: the response has no token")?;
        Ok(draft.with(secret).and_then(|draft| draft.commit(path)).map_err(unwritten)?)
    }

    fn proof(&self) -> Result<String, String> {
        let file = required(&self.bearer_token_file, "bearer-token-file")?;
        let text = algorithms::text::decode(&kv::read_data(&format!("@{file}"))?);
        match text.map_err(|error| format!("{file}: {error}"))?.trim() {
            "" => Err(format!("No bearer token found in {file}")),
            proof => Ok(proof.to_owned()),
        }
    }

    fn meta(&self) -> Result<Map<String, Value>, String> {
        let pair = |text: &String| match text.split_once('=') {
            Some((key, value)) => Ok((key.to_owned(), value.into())),
            None => Err(format!("Missing \"=\" value in argument: {text}")),
        };
        self.meta.iter().map(pair).collect()
    }
}

/// Deletes the token of a login.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter logout -token-file=job.token")]
pub struct Logout {
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Logout {
    /// Deletes the token that the command is run with.
    pub async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let query = self.connection.write();
        let deleted = client.request(Method::POST, "/v1/acl/logout", &query, "").await;
        deleted.map_err(|error| format!("cannot destroy token: {error}"))?;
        Ok(())
    }
}
