//! Reads a node's TLS files, checks that they fit together, and builds the configurations.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::SingleCertAndKey;
use rustls::{Error, ServerConfig};
use tokio_rustls::TlsAcceptor;

use super::chain::issuers;
use super::dial::Warnings;
use super::identity::{CertificateInfo, Identity};
use super::{TlsError, TlsFiles, TlsMode};
use crate::support::env::secret_files;
use aqueduct_client::unstable::ByScheme;
use aqueduct_client::unstable::tls::{Connector, Pem, Trust, describe, provider};

use crate::types::advice;

const CA_SETTING: &str = "tls_ca_file";
const BRIDGE_CA_SETTING: &str = "tls_bridge_ca_file";
pub(super) const PEER_CA_ADVICE: &str =
    "if it is a node of this cluster, put the certificate of its CA into tls_ca_file";
const BRIDGE_CA_ADVICE: &str = "put the certificate of that cluster's CA into tls_bridge_ca_file";

/// The result of one reading of the files.
pub(super) struct Loaded {
    pub mode: TlsMode,
    /// `None` if the mode is off.
    pub endpoints: Option<Endpoints>,
    pub bridges: ByScheme,
    pub certificates: Vec<CertificateInfo>,
}

/// The ends of connections that show this node's certificates.
pub(super) struct Endpoints {
    #[cfg(feature = "quic")]
    pub own: Arc<rustls::sign::CertifiedKey>,
    pub from_clients: TlsAcceptor,
    pub from_peers: TlsAcceptor,
    pub to_peers: Connector,
    pub peer_trust: Trust,
}

impl Default for Loaded {
    fn default() -> Loaded {
        let bridges = to_bridges(Trust::system(), false);
        Loaded { mode: TlsMode::Off, endpoints: None, bridges, certificates: Vec::new() }
    }
}

impl Loaded {
    pub fn read(files: &TlsFiles, warnings: &Warnings) -> Result<Loaded, TlsError> {
        let of_ca = |error: TlsError| error.about(CA_SETTING);
        let ca_pem = files.ca.as_deref().map(|path| read_pem(CA_SETTING, path)).transpose()?;
        let ca = ca_pem.as_ref().map(Trust::of).transpose().map_err(of_ca)?;
        let bridge_trust = match &files.bridge_ca {
            Some(path) => Trust::of(&read_pem(BRIDGE_CA_SETTING, path)?)
                .map_err(|error| error.about(BRIDGE_CA_SETTING))?,
            None => ca.clone().map_or_else(Trust::system, Trust::and_system),
        };
        let tls_for_rpc = files.bridge_ca.is_some() || files.mode == TlsMode::Required;
        let bridges = to_bridges(bridge_trust, tls_for_rpc);
        if files.mode == TlsMode::Off {
            return Ok(Loaded { bridges, ..Loaded::default() });
        }
        let trusted =
            ca_pem.as_ref().map(Pem::certificates).transpose().map_err(of_ca)?.unwrap_or_default();
        let (own, peer) = identities(files, &trusted)?;
        let mut certificates = vec![own.info.clone()];
        certificates.extend(files.peer_cert.as_ref().map(|_| peer.info.clone()));
        certificates.extend(files.ca.as_deref().and_then(|path| issuer_in(&trusted, path, &peer)));
        // The system's CAs would let in anybody who owns a domain.
        let peer_trust = ca.unwrap_or_else(|| {
            let source = format!("this node, which sets no {CA_SETTING},");
            Trust::listing(source, peer.key.cert[..1].to_vec())
        });
        let endpoints = Endpoints::new(&own, &peer, peer_trust, warnings.clone());
        let endpoints = Some(endpoints.map_err(|error| error.about(peer.info.setting))?);
        Ok(Loaded { mode: files.mode, endpoints, bridges, certificates })
    }
}

/// Reads the PEM file of a setting, which may be a pipe.
pub(crate) fn read_pem(setting: &'static str, path: &Path) -> Result<Pem, TlsError> {
    let source = format!("{setting} {}", path.display());
    let pem = match secret_files::read(path) {
        Ok(bytes) => Pem::parse(source, &bytes),
        Err(error) => Err(TlsError::new(
            format!("cannot read {source}: {error}"),
            "check the path, and that this user may read the file",
        )),
    };
    pem.map_err(|error| error.about(setting))
}

fn to_bridges(trust: Trust, tls_for_rpc: bool) -> ByScheme {
    let connector = Connector::new(trust, BRIDGE_CA_ADVICE);
    ByScheme { tls_by_default: false, tls_for_rpc, connector }
}

/// The node's identities towards clients and towards peers.
fn identities(
    files: &TlsFiles,
    trusted: &[CertificateDer<'static>],
) -> Result<(Identity, Identity), TlsError> {
    let Some(cert) = &files.cert else {
        return Err(TlsError::new(
            format!("tls_mode is {}, but tls_cert_file is not set", files.mode),
            concat!(
                "set tls_cert_file, tls_key_file and tls_ca_file; ",
                advice!(cert_init),
                " makes them"
            ),
        )
        .about("tls_mode"));
    };
    let own =
        Identity::read(("tls_cert_file", cert), ("tls_key_file", files.key.as_deref()), trusted)?;
    let peer = match (&files.peer_cert, files.peer_key.as_deref()) {
        (Some(cert), key) => {
            Identity::read(("tls_peer_cert_file", cert), ("tls_peer_key_file", key), trusted)
                .map_err(|error| error.about("tls_peer_cert_file"))?
        }
        (None, None) => own.clone(),
        (None, Some(_)) => {
            let message = "tls_peer_key_file is set, but tls_peer_cert_file is not";
            return Err(TlsError::new(message, "set both, or neither").about("tls_peer_key_file"));
        }
    };
    Ok((own, peer))
}

/// The CA in `trusted` that the chain of `peer` ends in. Of a series of them, the first to expire.
fn issuer_in(
    trusted: &[CertificateDer<'static>],
    path: &Path,
    peer: &Identity,
) -> Option<CertificateInfo> {
    let all = issuers(&peer.key.cert, trusted).into_iter().filter(|ca| ca.is_trusted);
    CertificateInfo::of(CA_SETTING, path, all.min_by_key(|ca| ca.read.not_after)?.der, &[])
}

impl Endpoints {
    fn new(
        own: &Identity,
        peer: &Identity,
        peer_trust: Trust,
        warnings: Warnings,
    ) -> Result<Endpoints, TlsError> {
        let whose = format!("{} {}", peer.info.setting, peer.info.path.display());
        let unusable = |error: &dyn std::error::Error| {
            TlsError::new(format!("{whose} cannot be used: {error}"), "issue another certificate")
        };
        let verifier = peer_trust.clone().peer_verifier().map_err(|error| unusable(&error))?;
        // Peers have the same CAs, so what this node would refuse, they will.
        let (first, rest, now) = (&peer.key.cert[0], &peer.key.cert[1..], UnixTime::now());
        let as_server = peer_trust.verify_chain(first, rest, now);
        match as_server.and_then(|()| verifier.verify_client_cert(first, rest, now)) {
            Ok(_) => {}
            Err(Error::InvalidCertificate(why)) => {
                let advice = "put its CA into tls_ca_file and any intermediate certificates after \
                              it, or set tls_peer_cert_file to a certificate of that CA";
                return Err(describe(&why, &whose, &peer_trust, advice));
            }
            Err(error) => return Err(unusable(&error)),
        }
        let to_peers = Connector::new(peer_trust.clone(), PEER_CA_ADVICE)
            .presenting(peer.key.clone(), move |addr, error| warnings.warn(addr, error));
        Ok(Endpoints {
            #[cfg(feature = "quic")]
            own: own.key.clone(),
            from_clients: acceptor(own, Arc::new(NoClientAuth))
                .map_err(|error| unusable(&error))?,
            from_peers: acceptor(peer, verifier).map_err(|error| unusable(&error))?,
            to_peers,
            peer_trust,
        })
    }
}

fn acceptor(
    identity: &Identity,
    callers: Arc<dyn ClientCertVerifier>,
) -> Result<TlsAcceptor, Error> {
    let certificate = Arc::new(SingleCertAndKey::from(identity.key.clone()));
    Ok(TlsAcceptor::from(Arc::new(server_config(certificate, callers)?)))
}

pub(super) fn server_config(
    certificate: Arc<dyn ResolvesServerCert>,
    callers: Arc<dyn ClientCertVerifier>,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(callers)
        .with_cert_resolver(certificate);
    // A resumed session would skip the verification of certificates.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
