//! Makes a private CA and a certificate for the nodes of a cluster.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::UnixTime;

use super::TlsError;
use crate::types::{advice, parse};
use aqueduct_client::unstable::tls::{Certificate, Pem, Trust, server_name};

/// The longest validity that [`init_certificates`] gives a certificate.
pub const CERTIFICATE_DAYS_MAX: u32 = 36_500;
/// A new CA is valid this long, or as long as its first certificate.
const CA_DAYS: u32 = 3650;
const DAY_SECONDS: u64 = 24 * 3600;
/// Validity begins this much earlier, for machines whose clocks are behind.
const BACKDATED_SECONDS: u64 = 3600;
const DEFAULT_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// What [`init_certificates`] wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Issued {
    /// `ca.pem`, for `tls_ca_file` and for clients.
    pub ca_file: PathBuf,
    /// `ca.key`, which only later runs need.
    pub ca_key_file: PathBuf,
    /// `node.pem`, for `tls_cert_file`.
    pub cert_file: PathBuf,
    /// `node.key`, for `tls_key_file`.
    pub key_file: PathBuf,
    /// Whether the directory had a CA, which was kept.
    pub kept_ca: bool,
    /// The hosts that the certificate names.
    pub hosts: Vec<String>,
    /// The hosts that the replaced certificate named and this one does not.
    pub dropped_hosts: Vec<String>,
    /// The end of its validity, in seconds since 1970. It is never after the CA's.
    pub not_after: u64,
}

/// Writes `ca.pem`, `ca.key`, `node.pem` and `node.key` into `dir`, which is created if need be.
///
/// A CA that is there is kept, and issues a new `node.pem` and `node.key`. Without `hosts`, the
/// certificate names the hosts of the one that it replaces, or else the loopback addresses.
pub fn init_certificates(dir: &Path, hosts: &[String], days: u32) -> Result<Issued, TlsError> {
    if !(1..=CERTIFICATE_DAYS_MAX).contains(&days) {
        let hint = format!("give 1 to {CERTIFICATE_DAYS_MAX} days");
        return Err(TlsError::new(format!("a certificate cannot be valid for {days} days"), hint));
    }
    let [ca_file, ca_key_file, cert_file, key_file] =
        ["ca.pem", "ca.key", "node.pem", "node.key"].map(|name| dir.join(name));
    let former = hosts_of(&cert_file);
    let hosts = choose_hosts(hosts, &former)?;
    let now = UnixTime::now().as_secs();
    let kept_ca = ca_file.exists() || ca_key_file.exists();
    if !kept_ca {
        if let Some(foreign) = [&cert_file, &key_file].into_iter().find(|path| path.exists()) {
            let message = format!("{} exists, and no CA is beside it", foreign.display());
            return Err(TlsError::new(message, "use the CA's directory, or an empty one"));
        }
        fs::create_dir_all(dir).map_err(|error| unwritable(dir, &error))?;
        write_ca(&ca_file, &ca_key_file, now, days.max(CA_DAYS))?;
    }
    let ca = Authority::read(&ca_file, &ca_key_file, now)?;
    let not_after = ca.not_after.min(now + u64::from(days) * DAY_SECONDS);
    let (certificate, key) = ca.issue(&hosts, now, not_after)?;
    replace([(&key_file, &key, 0o600), (&cert_file, &certificate, 0o644)])?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| unwritable(dir, &error))?;
    let dropped_hosts = former.into_iter().filter(|host| !hosts.contains(host)).collect();
    Ok(Issued {
        ca_file,
        ca_key_file,
        cert_file,
        key_file,
        kept_ca,
        hosts,
        dropped_hosts,
        not_after,
    })
}

/// The hosts that a certificate file names; none if it cannot be read.
fn hosts_of(path: &Path) -> Vec<String> {
    let chain = Pem::read("the file", path).and_then(|pem| pem.certificates()).unwrap_or_default();
    chain.first().and_then(|der| Certificate::parse(der)).map(|read| read.names).unwrap_or_default()
}

fn choose_hosts(given: &[String], former: &[String]) -> Result<Vec<String>, TlsError> {
    let mut hosts = Vec::new();
    for text in given.iter().flat_map(|text| text.split(',')) {
        let host = host(text).ok_or_else(|| {
            let message = format!("'{}' is not a host name or IP address", text.escape_debug());
            TlsError::new(message, "name a host as clients and nodes dial it: node1 or 10.0.0.1")
        })?;
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(match (hosts.is_empty(), former.is_empty()) {
        (false, _) => hosts,
        (true, false) => former.to_vec(),
        (true, true) => DEFAULT_HOSTS.map(String::from).into(),
    })
}

/// The host in `text`, which may be a wildcard, or a whole address.
fn host(text: &str) -> Option<String> {
    let text = parse::scheme(text).ok()?.1;
    // First, because the end of an IPv6 address can look like a port.
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Some(ip.to_string());
    }
    let (wildcard, rest) = text.strip_prefix("*.").map_or(("", text), |rest| ("*.", rest));
    let addr = parse::address(rest, 0).ok()?;
    let name = server_name(addr.rsplit_once(':')?.0).ok()?;
    Some(format!("{wildcard}{}", name.to_str().trim_end_matches('.').to_ascii_lowercase()))
}

/// A CA that was read from its directory.
struct Authority {
    pem: Pem,
    issuer: Issuer<'static, KeyPair>,
    not_after: u64,
}

impl Authority {
    fn read(path: &Path, key_path: &Path, now: u64) -> Result<Authority, TlsError> {
        let both = |error: TlsError| {
            let hint = "a renewal needs ca.pem and ca.key; for a new CA, use an empty directory";
            TlsError::new(error.message, hint)
        };
        let pem = Pem::read("the CA certificate", path).map_err(both)?;
        let key = Pem::read("the CA key", key_path).map_err(both)?.key()?;
        let key = KeyPair::try_from(&key).map_err(|_| foreign(&pem))?;
        let chain = pem.certificates()?;
        let ends = chain.iter().filter_map(|der| Some(Certificate::parse(der)?.not_after));
        let not_after = ends.max().ok_or_else(|| foreign(&pem))?;
        if not_after <= now {
            return Err(pem.error("has expired", "make a new CA in an empty directory"));
        }
        Ok(Authority { pem, issuer: Issuer::new(ca_params(&key), key), not_after })
    }

    /// Returns a new certificate and its key, in PEM.
    fn issue(&self, hosts: &[String], now: u64, end: u64) -> Result<(String, String), TlsError> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = valid(CertificateParams::new(hosts).map_err(failed)?, now, end);
        params.distinguished_name = common_name("Aqueduct node");
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        let verified = Trust::of(&self.pem)?.verify_chain(certificate.der(), &[], UnixTime::now());
        verified.map_err(|_| foreign(&self.pem))?;
        Ok((certificate.pem(), key.serialize_pem()))
    }
}

fn write_ca(path: &Path, key_path: &Path, now: u64, days: u32) -> Result<(), TlsError> {
    let key = KeyPair::generate().map_err(failed)?;
    let params = valid(ca_params(&key), now, now + u64::from(days) * DAY_SECONDS);
    let certificate = params.self_signed(&key).map_err(failed)?;
    create(key_path, &key.serialize_pem(), 0o600)?;
    create(path, &certificate.pem(), 0o644)
}

/// The CA's name follows from its key. So two CAs never share a name, and a renewal needs only the
/// key to name its issuer.
fn ca_params(key: &KeyPair) -> CertificateParams {
    let id = xxhash_rust::xxh3::xxh3_64(key.public_key_raw());
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(&format!("Aqueduct CA {id:016x}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn common_name(name: &str) -> DistinguishedName {
    let mut full = DistinguishedName::new();
    full.push(DnType::CommonName, name);
    full
}

fn valid(mut params: CertificateParams, now: u64, end: u64) -> CertificateParams {
    let at = |seconds| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    (params.not_before, params.not_after) = (at(now.saturating_sub(BACKDATED_SECONDS)), at(end));
    params
}

/// Writes a file that must not exist.
fn create(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()).and(file.sync_all()));
    written.map_err(|error| unwritable(path, &error))
}

/// Replaces files, none before all are written, so that a full disk leaves the old pair.
fn replace(files: [(&Path, &str, u32); 2]) -> Result<(), TlsError> {
    let draft = |path: &Path| path.with_added_extension("new");
    for (path, text, mode) in files {
        // A draft is there only if an earlier run was interrupted.
        let _ = fs::remove_file(draft(path));
        create(&draft(path), text, mode)?;
    }
    files.into_iter().try_for_each(|(path, ..)| {
        fs::rename(draft(path), path).map_err(|error| unwritable(path, &error))
    })
}

fn foreign(pem: &Pem) -> TlsError {
    pem.error(
        concat!("was not made by ", advice!(cert_init), ", or ca.key is not its key"),
        "issue certificates with the tool that made this CA, or use an empty directory",
    )
}

fn unwritable(path: &Path, error: &io::Error) -> TlsError {
    let message = format!("cannot write {}: {error}", path.display());
    TlsError::new(message, "name a directory that this user may write to")
}

fn failed(error: rcgen::Error) -> TlsError {
    TlsError::new(format!("cannot make a certificate: {error}"), "check the host names")
}
