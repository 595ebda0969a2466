//! The files that an issuer's settings name. Each use reads them again, so they may be replaced.

use std::path::Path;

use aqueduct_client::unstable::text;
use aqueduct_client::unstable::tls::Trust;

use crate::support::env::secret_files;
use crate::support::tls::read_pem;
use crate::types::limits::JWT_BYTES_MAX;

/// The CAs in `ca_file`, or without it those of the system.
pub(super) fn read_trust(ca_file: Option<&Path>) -> Result<Trust, String> {
    let Some(path) = ca_file else { return Ok(Trust::system()) };
    read_pem("ca_file", path).and_then(|pem| Trust::of(&pem)).map_err(|why| why.to_string())
}

/// The line in the file of a setting, if that is set.
pub(super) fn read_secret(setting: &str, path: Option<&Path>) -> Result<Option<String>, String> {
    let Some(path) = path else { return Ok(None) };
    let file = format!("{setting} {}", path.display());
    let text = secret_files::read(path)
        .and_then(|bytes| Ok(text::decode(&bytes)?.trim().to_string()))
        .map_err(|why| format!("cannot read {file}: {why}"))?;
    if text.is_empty() || text.len() > JWT_BYTES_MAX || text.contains(char::is_control) {
        return Err(format!("{file} must hold one line of at most {JWT_BYTES_MAX} bytes"));
    }
    Ok(Some(text))
}

/// Calls one of the functions above without holding up the runtime's thread.
pub(super) async fn in_background<T: Send + 'static>(
    path: Option<&Path>,
    read: impl FnOnce(Option<&Path>) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let path = path.map(Path::to_path_buf);
    let read = tokio::task::spawn_blocking(move || read(path.as_deref()));
    read.await.unwrap_or_else(|_| Err("the node is stopping".into()))
}
