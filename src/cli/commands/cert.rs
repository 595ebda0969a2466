//! `cert init`: creates a CA and a certificate for the nodes, and says how to use them.

use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Serialize;

use super::receive::rfc3339;
use crate::args::{CertInit, Common};
use crate::server::tls::{Issued, init_certificates};
use crate::support::exit::{Exit, Failure};
use crate::support::output::{self, escape};
use crate::support::secret_dir;

/// The output of `cert init`. Paths are absolute, since nodes run in other directories.
#[derive(Serialize)]
struct Report {
    ca_file: String,
    ca_key_file: String,
    cert_file: String,
    key_file: String,
    kept_ca: bool,
    hosts: Vec<String>,
    not_after: String,
}

/// Runs `cert init`.
pub fn init(common: &Common, flags: &CertInit) -> Result<Exit, Failure> {
    let is_for_secrets = secret_dir::is_for_secrets(&flags.dir);
    let issued = init_certificates(&flags.dir, &flags.host, flags.days)
        .map_err(|error| Failure::usage(error.message).hint(error.hint))?;
    if is_for_secrets {
        secret_dir::create(&flags.dir)
            .with_context(|| format!("cannot write a .gitignore into {}", flags.dir.display()))?;
    }
    if !issued.dropped_hosts.is_empty() {
        let dropped = issued.dropped_hosts.join(", ");
        eprintln!("warning: unlike the old certificate, this one is not for {}", escape(&dropped));
    }
    output::result(common.output, &report(issued), instructions);
    Ok(Exit::Ok)
}

fn report(issued: Issued) -> Report {
    let absolute = |path: &Path| {
        std::path::absolute(path).unwrap_or_else(|_| PathBuf::from(path)).display().to_string()
    };
    Report {
        ca_file: absolute(&issued.ca_file),
        ca_key_file: absolute(&issued.ca_key_file),
        cert_file: absolute(&issued.cert_file),
        key_file: absolute(&issued.key_file),
        kept_ca: issued.kept_ca,
        not_after: rfc3339(issued.not_after.saturating_mul(1_000_000)),
        hosts: issued.hosts,
    }
}

fn instructions(report: &Report) -> String {
    let Report { ca_file, ca_key_file, cert_file, key_file, kept_ca, hosts, not_after } = report;
    let (made, next) = match kept_ca {
        true => ("Kept the CA, and made a new certificate", "Running nodes notice the new files."),
        false => ("Made a CA and a certificate", "Keep the CA's key off the nodes."),
    };
    let day = not_after.split('T').next().unwrap_or_default();
    let host = hosts.iter().find(|host| !host.starts_with('*')).map_or("HOST", String::as_str);
    // A JSON string is also one of TOML.
    let [cert, key, ca] = [cert_file, key_file, ca_file].map(|path| output::to_json(path, false));
    let text = format!(
        "{made} for {}, valid until {day}. {next}\n\n\
         Copy these files to every node, and add to its configuration:\n  \
         tls_cert_file = {cert}\n  tls_key_file = {key}\n  tls_ca_file = {ca}\n\
         A cluster that runs without TLS needs `tls_mode = \"optional\"` until all nodes have them.\n\n\
         Clients need only the CA's certificate:\n  \
         aqueduct status --servers tls://{host} --ca-file {}\n\n\
         To renew the certificate, run this command again; only that needs {ca_key_file}.",
        hosts.join(", "),
        shell_word(ca_file),
    );
    text.lines().map(escape).collect::<Vec<_>>().join("\n")
}

/// Quotes a path for a shell, if it needs that.
fn shell_word(path: &str) -> String {
    match path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        true => path.into(),
        false => format!("'{}'", path.replace('\'', r"'\''")),
    }
}
