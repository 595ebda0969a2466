//! Puts changed tokens and certificates in force without a signal. The settings file is not read,
//! because a half-finished edit of it must have no effect.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Instant, SystemTime};

use super::{Credentials, Current};
use crate::node::config::Settings;
use crate::node::error::{NodeError, bad_setting};
use crate::node::listeners;
use crate::support::env::secret_files::{
    Changes, LOOK_EVERY, Look, is_stale_mount, is_unread_pipe,
};
use crate::support::log::{info, warn};
use crate::support::tls::TlsMode;

const DAY_S: u64 = 24 * 60 * 60;

/// What one look at the files leaves for the next.
pub(super) struct Renewal {
    changes: Changes,
    /// The failure that was logged last. It is not logged again while it lasts.
    logged: Option<String>,
    /// The day and the number of expired certificates at the last warning about expiry.
    warned: Option<(u64, usize)>,
}

impl Renewal {
    /// Follows the files that `settings` name. Call it before reading them.
    pub fn of(settings: &Settings) -> Renewal {
        Renewal { changes: Changes::new(files(settings)), logged: None, warned: None }
    }
}

fn files(settings: &Settings) -> Vec<PathBuf> {
    let always = [
        &settings.cluster_token_file,
        &settings.client_token_file,
        &settings.cluster_token_also_file,
        &settings.client_token_also_file,
        &settings.oidc_file,
        &settings.tls_ca_file,
        &settings.tls_bridge_ca_file,
        &settings.webhook_ca_file,
    ];
    let own = [
        &settings.tls_cert_file,
        &settings.tls_key_file,
        &settings.tls_peer_cert_file,
        &settings.tls_peer_key_file,
    ];
    let has_tls = settings.effective_tls_mode() != TlsMode::Off;
    let files = always.into_iter().chain(own.into_iter().filter(|_| has_tls)).flatten().cloned();
    files.chain(listeners::token_files(settings).map(|(_, file)| file.into())).collect()
}

impl Credentials {
    /// Follows the files that the settings in force name.
    pub async fn renew(self) -> Infallible {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let credentials = self.clone();
            let _ = tokio::task::spawn_blocking(move || credentials.look()).await;
        }
    }

    pub(super) fn look(&self) {
        let inner = &self.0;
        let mut renewal = inner.renewal.lock();
        inner.current.0.modify(|current| current.cluster_token.age(Instant::now()));
        let is_due = match renewal.changes.look() {
            Look::Changed => true,
            Look::Changing => false,
            // The same files may pass now, as a certificate does whose validity has begun.
            Look::Same => inner.files_failed.load(Ordering::Relaxed),
        };
        if is_due {
            let failure = self.take_files(&renewal.changes).err().map(|error| error.to_string());
            inner.files_failed.store(failure.is_some(), Ordering::Relaxed);
            match &failure {
                None => info!("tokens and certificates renewed from their files"),
                Some(error) if failure != renewal.logged => warn!(
                    "the changed files cannot be used yet, and the old tokens and certificates \
                     remain: {error}"
                ),
                Some(_) => {}
            }
            renewal.logged = failure;
        }
        self.warn_of_stale_mounts(renewal.changes.paths());
        self.warn_of_expiry(&mut renewal.warned);
    }

    /// Otherwise an operator who has replaced a leaked token would believe that it is refused.
    fn warn_of_stale_mounts(&self, paths: &[PathBuf]) {
        let stale = paths.iter().find(|path| is_stale_mount(path));
        let has_warned = self.0.has_stale_mount.swap(stale.is_some(), Ordering::Relaxed);
        if let Some(path) = stale.filter(|_| !has_warned) {
            warn!(
                "{} was replaced outside this container, and its old contents stay in force: restart \
                 the container, and mount the file's directory instead of the file",
                path.display()
            );
        }
    }

    fn take_files(&self, changes: &Changes) -> Result<(), NodeError> {
        if let Some(path) = changes.paths().iter().find(|path| is_unread_pipe(path)) {
            let why = format!("{} has become a pipe or device: send SIGHUP", path.display());
            return Err(bad_setting("a file", why));
        }
        let settings = self.settings();
        let has_peers = self.0.has_peers.load(Ordering::Relaxed);
        self.put_in_force(&settings, &settings, &|new: &mut Current, old: &Current| {
            if has_peers {
                new.cluster_token.succeed(&old.cluster_token, Instant::now());
            }
        })
    }

    /// Warns each day, and when a certificate expires. The check of the settings has warned first.
    fn warn_of_expiry(&self, warned: &mut Option<(u64, usize)>) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let certificates = self.tls().certificates();
        let expired = certificates.iter().filter(|certificate| certificate.not_after < now);
        let state = (now / DAY_S, expired.count());
        if warned.replace(state).is_some_and(|before| before != state) {
            for certificate in &certificates {
                if let Some(warning) = certificate.expiry_warning(now) {
                    warn!("{}: {warning}", certificate.setting);
                }
            }
        }
    }
}
