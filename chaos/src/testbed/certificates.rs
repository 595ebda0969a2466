//! The certificates of a testbed under TLS: two CAs, and the files of each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};

use super::network::Host;

/// One of the two CAs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    First,
    Second,
}

impl Authority {
    pub const BOTH: [Authority; 2] = [Authority::First, Authority::Second];

    /// The CA that is not this one.
    pub fn other(self) -> Authority {
        Authority::BOTH[usize::from(self == Authority::First)]
    }
}

/// A certificate and its key.
pub struct Identity {
    pub certificate: rcgen::Certificate,
    pub key: KeyPair,
}

/// The paths of a node's files.
pub struct Files {
    pub cert: PathBuf,
    pub key: PathBuf,
    pub ca: PathBuf,
}

/// Issues certificates, and remembers what each node has been given.
pub struct Certificates {
    dir: PathBuf,
    authorities: [CertifiedIssuer<'static, KeyPair>; 2],
    /// The CA that issues certificates now.
    pub issuing: Authority,
    /// The CAs in the nodes' bundles.
    pub trusted: Vec<Authority>,
    identities: BTreeMap<Host, Identity>,
}

impl Certificates {
    /// Creates the CAs. The nodes' files will be in `dir`.
    pub(super) fn new(dir: &Path) -> Result<Certificates> {
        let authorities = [authority("first testbed CA")?, authority("second testbed CA")?];
        let (issuing, identities) = (Authority::First, BTreeMap::new());
        Ok(Certificates {
            dir: dir.into(),
            authorities,
            issuing,
            trusted: vec![issuing],
            identities,
        })
    }

    /// The certificates of these CAs, as PEM.
    pub fn bundle(&self, of: &[Authority]) -> String {
        of.iter().map(|ca| self.authorities[*ca as usize].pem()).collect()
    }

    /// Makes a certificate for the hosts of these addresses (`host:port`), with a new key.
    pub fn issue(&self, by: Authority, addresses: &[&str]) -> Result<Identity> {
        let hosts = addresses.iter().filter_map(|addr| Some(addr.rsplit_once(':')?.0.to_string()));
        let mut params = CertificateParams::new(hosts.collect::<Vec<_>>())?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        Ok(Identity { certificate: params.signed_by(&key, &self.authorities[by as usize])?, key })
    }

    /// Gives a node a new certificate of the issuing CA, and writes its files.
    pub fn renew(&mut self, host: Host, addresses: &[&str]) -> Result<()> {
        self.identities.insert(host, self.issue(self.issuing, addresses)?);
        self.write(host)
    }

    /// The certificate that a node was given last.
    pub fn identity(&self, host: Host) -> Result<&Identity> {
        self.identities.get(&host).context("the node has no certificate")
    }

    /// Writes a node's certificate, its key and the bundle of trusted CAs.
    pub fn write(&self, host: Host) -> Result<()> {
        let (files, Identity { certificate, key }) = (self.files(host), self.identity(host)?);
        write(&files.cert, &certificate.pem())?;
        write(&files.key, &key.serialize_pem())?;
        write(&files.ca, &self.bundle(&self.trusted))
    }

    /// Where a node's files are.
    pub fn files(&self, host: Host) -> Files {
        let path = |extension| self.dir.join(format!("node{}.{extension}", host.0));
        Files { cert: path("pem"), key: path("key"), ca: path("roots") }
    }

    /// The lines of a node's configuration that name its files.
    pub(super) fn settings(&self, host: Host) -> String {
        let Files { cert, key, ca } = self.files(host);
        format!("tls_cert_file = {cert:?}\ntls_key_file = {key:?}\ntls_ca_file = {ca:?}\n")
    }
}

fn authority(name: &str) -> Result<CertifiedIssuer<'static, KeyPair>> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}

/// Writes a file that only its owner can read.
pub fn write(path: &Path, text: &str) -> Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let file =
        std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("write {}", path.display()))
}
