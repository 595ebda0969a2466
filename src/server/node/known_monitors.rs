//! The file `monitors` in the data directory: the digests of the tokens that may read `/metrics`, and
//! the users whose JWTs may.
//!
//! A node that is quarantined, or whose disk is full, cannot read its users. Its metrics raise the alerts
//! about just that, so it goes by this file. Those metrics name no channel, proxy or user.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::task::spawn_blocking;

use super::router::Services;
use crate::core::access::{InternalToken, Principal, takes_jwts};
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::debug;
use crate::types::{Code, Name, Rejection, Rights, Timestamp, TokenDigest, User, UserRole};

const PATH: &str = "monitors";
/// How often the file's contents are compared with the users.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A larger file was not written by a node, and is ignored.
const BYTES_MAX: u64 = 4 << 20;

/// Keeps the file up to date until dropped.
pub async fn save_periodically(services: Arc<Services>, dir: PathBuf) {
    let path = dir.clone();
    let mut written = spawn_blocking(move || read(&path)).await.unwrap_or_default();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let text = listed(&services);
        if text == written {
            continue;
        }
        let (dir, bytes) = (dir.clone(), text.clone());
        match spawn_blocking(move || RealDisk::open(&dir)?.replace(PATH, bytes.as_bytes())).await {
            Ok(Ok(())) => written = text,
            failed => debug!(?failed, "cannot save the monitors; retrying"),
        }
    }
}

/// A line for each user with a role, and for each of its valid tokens. Each role includes that of a monitor.
fn listed(services: &Services) -> String {
    let tokens: Vec<_> = services.node.replica.read(|machine| {
        let users = machine.users().filter(|user| user.rights.role.is_some());
        let tokens = users.map(|user| {
            let previous =
                user.previous.map(|(old, until)| (old, Some(machine.calendar().date(until))));
            [Some((user.token, machine.token_expiry(&user.name))), previous]
        });
        tokens.flatten().flatten().collect()
    });
    let valid =
        tokens.iter().filter(|(token, _)| services.admin_context.principal(token).is_some());
    let mut text: String = valid.map(|(token, end)| line(token, *end)).collect();
    services.node.replica.read(|machine| {
        let users =
            machine.users().filter(|user| user.rights.role.is_some() && takes_jwts(machine));
        text.extend(users.map(|user| user_line(&user.name) + "\n"));
    });
    text
}

fn user_line(name: &Name) -> String {
    format!("user {name}")
}

/// The digest, and for a token that ends the date of that in milliseconds.
fn line(token: &TokenDigest, end: Option<Timestamp>) -> String {
    match end {
        Some(end) => format!("{token} {}\n", end.millis_since(Timestamp(0))),
        None => format!("{token}\n"),
    }
}

/// Whether the file's text has this token, with no end or one after `now`.
fn admits(text: &str, token: &TokenDigest, now: Duration) -> bool {
    let wanted = token.to_string();
    let is_ahead = |end: &str| end.trim().parse().is_ok_and(|ms| now < Duration::from_millis(ms));
    let mut ends = text.lines().filter_map(|line| line.strip_prefix(&wanted));
    ends.any(|end| end.is_empty() || is_ahead(end))
}

/// A monitor, if the file in `dir` lists this token and it has not ended.
pub async fn find(
    dir: PathBuf,
    token: TokenDigest,
    is_starting: bool,
) -> Result<Principal, Rejection> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    monitor_if(dir, token, is_starting, |text| admits(text, &token, now)).await
}

/// A monitor, if the file in `dir` lists the user of a verified JWT.
pub async fn find_user(
    dir: PathBuf,
    token: &InternalToken,
    is_starting: bool,
) -> Result<Principal, Rejection> {
    let wanted = user_line(&token.signed_in.user);
    monitor_if(dir, token.digest, is_starting, |text| text.lines().any(|line| line == wanted)).await
}

/// A node that is starting will soon know more than the file, and one without the file knows nothing.
/// Neither calls a token wrong.
async fn monitor_if(
    dir: PathBuf,
    token: TokenDigest,
    is_starting: bool,
    is_listed: impl FnOnce(&str) -> bool,
) -> Result<Principal, Rejection> {
    let text = spawn_blocking(move || read(&dir)).await.unwrap_or_default();
    if !is_listed(&text) {
        if is_starting || text.is_empty() {
            let message = "this node is not ready, and cannot verify the token yet";
            return Err(Rejection::new(Code::NoLeader, message).hint("try again; /readyz says why"));
        }
        let message =
            "this node is out of service, and knows no monitor with this token, or it has expired";
        return Err(Rejection::new(Code::Unauthorized, message)
            .hint("/readyz says why; the client token reads the metrics of any node"));
    }
    let mut rights = Rights::default();
    rights.role = Some(UserRole::Monitor);
    Ok(Principal::User(Arc::new(User::new(Name::made("monitor".into()), rights, token))))
}

/// Empty if the file is unusable.
fn read(dir: &Path) -> String {
    let path = dir.join(PATH);
    let fits = std::fs::metadata(&path).is_ok_and(|found| found.len() <= BYTES_MAX);
    fits.then(|| std::fs::read_to_string(&path).ok()).flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_that_cannot_know_a_token_asks_to_try_again() {
        let dir = tempfile::tempdir().unwrap();
        let [listed, other] = [1, 2].map(|byte| TokenDigest::of_new_user([byte; 32]).1);
        let refusal = async |token: TokenDigest, is_starting: bool| {
            find(dir.path().into(), token, is_starting).await.err().map(|why| why.code)
        };
        assert_eq!(refusal(listed, false).await, Some(Code::NoLeader));
        std::fs::write(dir.path().join(PATH), line(&listed, None)).unwrap();
        assert_eq!(refusal(listed, true).await, None);
        assert_eq!(refusal(other, true).await, Some(Code::NoLeader));
        assert_eq!(refusal(other, false).await, Some(Code::Unauthorized));
    }

    #[test]
    fn a_listed_token_is_admitted_until_its_end() {
        let [lasting, ending, other] = [1, 2, 3].map(|byte| TokenDigest::of_new_user([byte; 32]).1);
        let text = line(&lasting, None) + &line(&ending, Some(Timestamp(5_000_000)));
        let admitted =
            |ms| [lasting, ending, other].map(|it| admits(&text, &it, Duration::from_millis(ms)));
        assert_eq!(admitted(4_999), [true, true, false]);
        assert_eq!(admitted(5_000), [true, false, false]);
        assert!(!admits(&format!("{ending} soon\n"), &ending, Duration::ZERO));
    }
}
