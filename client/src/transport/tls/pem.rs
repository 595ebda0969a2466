//! Reads certificates and keys from PEM text, and says what a file holds instead.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::transport::TlsError;

/// The largest PEM file that is read. A system's whole CA bundle has about 250 KiB.
pub const PEM_BYTES_MAX: usize = 4 << 20;

/// The sections of a PEM file. Text around them is ignored, and so is white space within them.
pub struct Pem {
    /// Names the file in errors.
    source: String,
    /// The label and the body of each section.
    sections: Vec<(String, String)>,
}

impl Pem {
    /// Reads a file. Errors call it `what`, followed by its path.
    pub fn read(what: &str, path: &Path) -> Result<Pem, TlsError> {
        let source = format!("{what} {}", path.display());
        let mut bytes = Vec::new();
        let limit = PEM_BYTES_MAX as u64 + 1;
        match File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
            Ok(_) => Pem::parse(source, &bytes),
            Err(error) => Err(TlsError::new(
                format!("cannot read {source}: {error}"),
                "check the path, and that this user may read the file",
            )),
        }
    }

    /// Finds the sections in `bytes`. Errors call them `source`.
    pub fn parse(source: String, bytes: &[u8]) -> Result<Pem, TlsError> {
        let mut pem = Pem { source, sections: Vec::new() };
        if bytes.len() > PEM_BYTES_MAX {
            let problem = format!("is larger than {} MiB", PEM_BYTES_MAX >> 20);
            return Err(pem.error(&problem, "name a PEM file"));
        }
        // Without its zero bytes, the UTF-16 that some Windows tools write is ASCII.
        let text = String::from_utf8_lossy(bytes).replace('\0', "");
        for section in text.split("-----BEGIN ").skip(1) {
            let parts = section.split_once("-----").and_then(|(label, rest)| {
                Some((label.to_string(), rest.split_once("-----END ")?.0.to_string()))
            });
            let incomplete = || pem.error("has a BEGIN line without an END line", COPY_AGAIN);
            let parts = parts.ok_or_else(incomplete)?;
            pem.sections.push(parts);
        }
        match bytes {
            _ if !pem.sections.is_empty() => Ok(pem),
            [] => Err(pem.error("is empty", COPY_AGAIN)),
            [0x30, length, ..] if *length >= 0x80 || text.contains('\u{2}') => Err(pem.error(
                "is binary (DER or PKCS#12), not PEM",
                "convert it with `openssl x509 -inform der` (a certificate), `openssl pkey -inform \
                 der` (a key) or `openssl pkcs12 -nodes`",
            )),
            _ => {
                Err(pem.error("is not PEM", "name a file with a line that starts with -----BEGIN"))
            }
        }
    }

    /// How errors name the file.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// An error whose message is the file's name followed by `problem`.
    pub fn error(&self, problem: &str, hint: &str) -> TlsError {
        TlsError::new(format!("{} {problem}", self.source), hint)
    }

    /// All certificates, in the file's order. There is at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let bodies = self.sections.iter().filter(|(label, _)| label == "CERTIFICATE");
        let all = bodies.map(|(_, body)| self.decode(body).map(CertificateDer::from));
        let all = all.collect::<Result<Vec<_>, _>>()?;
        if !all.is_empty() {
            Ok(all)
        } else if self.has("PRIVATE KEY") {
            Err(self.error("holds a private key and no certificate", SWAPPED))
        } else if self.has("CERTIFICATE REQUEST") {
            let hint = "have a CA sign the request, and name the certificate that it returns";
            Err(self.error("holds a certificate request, not a certificate", hint))
        } else {
            Err(self.error("holds no certificate", "name a file with a BEGIN CERTIFICATE line"))
        }
    }

    /// The first private key: PKCS#8, PKCS#1 or SEC1.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let found = self.sections.iter().find(|(label, _)| label.ends_with("PRIVATE KEY"));
        let Some((label, body)) = found else {
            return Err(match self.has("CERTIFICATE") {
                true => self.error("holds a certificate and no private key", SWAPPED),
                false => self.error("holds no private key", "name the certificate's private key"),
            });
        };
        if label.starts_with("ENCRYPTED") || body.contains("Proc-Type:") {
            let hint = "remove the passphrase with `openssl pkey -in FILE -out NEW`, and let only \
                        the node's user read the new file";
            return Err(self.error("holds an encrypted key", hint));
        }
        match label.as_str() {
            "PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(self.decode(body)?.into())),
            "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(self.decode(body)?.into())),
            "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(self.decode(body)?.into())),
            _ => Err(self.error(
                "holds a key in a format that is not supported",
                "use a PKCS#8, PKCS#1 or SEC1 key, as `openssl genpkey` makes",
            )),
        }
    }

    fn has(&self, label_end: &str) -> bool {
        self.sections.iter().any(|(label, _)| label.ends_with(label_end))
    }

    fn decode(&self, body: &str) -> Result<Vec<u8>, TlsError> {
        // The decoder's own error would quote a character of a key.
        let decoded = STANDARD.decode(body.split_whitespace().collect::<String>());
        decoded.map_err(|_| self.error("is damaged: a section is not valid base64", COPY_AGAIN))
    }
}

const COPY_AGAIN: &str = "copy the file again from where it was made";
const SWAPPED: &str = "check whether the certificate and the key are swapped";
