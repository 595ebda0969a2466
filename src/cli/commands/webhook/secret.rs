//! Reads a webhook's secret from a file, and hands over one that a command has made.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use aqueduct_client::unstable::text::{self, NotText};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::args::Format;
use crate::client::AdminError;
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Interrupts;
use crate::support::{output, token};
use crate::types::{WebhookSecret, advice};

/// The most that is read of a secret file. White space around the secret counts.
const FILE_BYTES_MAX: u64 = 4096;

/// Reads the secret in a file.
pub fn read(path: &Path) -> Result<WebhookSecret, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| match path.to_string_lossy().starts_with("whsec_") {
        // The usual message would repeat the secret.
        true => Failure::usage("a secret was given in place of the name of a file")
            .hint("save the secret to a file, and give that file's name"),
        false => Failure::unreadable(path, &error),
    })?;
    let text = text::decode(&bytes).map_err(|error| {
        Failure::usage(format!("{}: {error}", path.display())).hint(NotText::HINT)
    })?;
    text.parse().map_err(|error| {
        Failure::usage(format!("{}: {error}", path.display())).hint(
            "the file must contain only the secret, as UTF-8 text; `echo whsec_$(openssl rand \
             -base64 32)` makes one",
        )
    })
}

/// The result of a request that may have stored a secret.
pub struct Done {
    pub document: Value,
    pub text: String,
    /// Whether the webhook has the secret of the request.
    pub has_secret: bool,
}

/// Awaits a request and prints its result. A secret that was `made` for it is printed in every case
/// where it may be in use, because no command shows it later.
pub async fn finish(
    format: Format,
    request: LocalBoxFuture<'_, Result<Done, AdminError>>,
    made: Option<WebhookSecret>,
) -> Result<Exit, Failure> {
    let Some(secret) = made else { return Ok(print(format, &request.await?)) };
    let mut interrupts = Interrupts::catch()?;
    let outcome = tokio::select! { biased;
        outcome = request => outcome,
        () = interrupts.any() => Err(AdminError::Unknown { reason: "interrupted".into() }),
    };
    let (written, exit) = match outcome {
        // Stdout may be the file for the secret, and a receiver would take the report for that.
        Ok(done) if !done.has_secret && format == Format::Table => {
            let advice = advice!(webhook_new_secret);
            eprintln!(
                "{}It keeps its secret, which no command shows; {advice} makes another",
                done.text
            );
            return Ok(Exit::Ok);
        }
        Ok(done) if !done.has_secret => return Ok(print(format, &done)),
        Ok(done) => (show(format, done, &secret), Exit::Ok),
        Err(error @ AdminError::Unknown { .. }) => {
            (show_unconfirmed(format, error, &secret), Exit::Unknown)
        }
        Err(error) => return Err(error.into()),
    };
    let Err(error) = written else { return Ok(exit) };
    // Not as a `Failure`, whose JSON would go to the stdout that has just failed.
    eprintln!(
        "error: cannot write to stdout: {error}; {} makes another secret",
        advice!(webhook_new_secret)
    );
    Ok(if exit == Exit::Ok { Exit::CheckFailed } else { exit })
}

fn print(format: Format, done: &Done) -> Exit {
    output::result(format, &done.document, |_| done.text.clone());
    Exit::Ok
}

/// Without JSON, stdout has the secret alone, so that it can be redirected to a file.
fn show(format: Format, mut done: Done, secret: &WebhookSecret) -> io::Result<()> {
    if format == Format::Table {
        eprintln!(
            "{}Its secret is shown only now. The receiver checks signatures with it:",
            done.text
        );
        return token::write_line(&secret.expose());
    }
    done.document["secret"] = json!(secret.expose());
    token::write_line(&output::to_json(&done.document, format == Format::Json))
}

fn show_unconfirmed(format: Format, error: AdminError, secret: &WebhookSecret) -> io::Result<()> {
    let failure = Failure::from(error).hint(
        "the webhook may have this secret: save it to a file, and repeat the command with that file",
    );
    if format == Format::Table {
        failure.print(format);
        return token::write_line(&secret.expose());
    }
    let mut document = failure.to_json();
    document["secret"] = json!(secret.expose());
    token::write_line(&document.to_string())
}
