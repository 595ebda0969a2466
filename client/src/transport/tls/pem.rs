//! Reads certificates and keys from PEM text, and says what a file holds instead.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::text;
use crate::transport::TlsError;

/// The largest PEM file that is read. A system's whole CA bundle has about 250 KiB.
pub const PEM_BYTES_MAX: usize = 4 << 20;

/// The sections of a PEM file. Text around them is ignored, and so is white space within them.
pub struct Pem {
    /// Names the file in errors.
    source: String,
    /// The kind and the DER of each section, except for kinds that rustls does not know.
    sections: Vec<(SectionKind, Vec<u8>)>,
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
        if bytes.is_empty() {
            return Err(pem.error("is empty", COPY_AGAIN));
        }
        // The text around the sections need not be valid.
        let (text, _) = text::decode_lossy(bytes);
        if text.contains('\0') || !text.contains(BEGIN) {
            return Err(pem.error("is not PEM", CONVERT));
        }
        if text.matches(BEGIN).count() > text.matches(END).count() {
            return Err(pem.error("has a BEGIN line without an END line", COPY_AGAIN));
        }
        // The parser passes over a boundary that does not have a line to itself, as in files that
        // were joined, indented or pasted.
        let lines = text.replace(BEGIN, &format!("\n{BEGIN}")).replace(END, &format!("\n{END}"));
        let lines = lines.replace("----- ", "-----\n");
        let sections = PemObject::pem_slice_iter(lines.as_bytes()).collect::<Result<_, _>>();
        // The parser's own error could quote a part of a key.
        pem.sections = sections.map_err(|_| {
            let problem = "is damaged or encrypted: a section is not base64 between BEGIN and END";
            pem.error(problem, &format!("{COPY_AGAIN}, or {DECRYPT}"))
        })?;
        Ok(pem)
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
        let all: Vec<CertificateDer<'static>> = self.all().collect();
        if !all.is_empty() {
            Ok(all)
        } else if self.all::<PrivateKeyDer<'_>>().next().is_some() {
            Err(self.error("holds a private key and no certificate", SWAPPED))
        } else if self.has(SectionKind::Csr) {
            let hint = "have a CA sign the request, and name the certificate that it returns";
            Err(self.error("holds a certificate request, not a certificate", hint))
        } else {
            Err(self.error("holds no certificate", "name a file with a BEGIN CERTIFICATE line"))
        }
    }

    /// The first private key: PKCS#8, PKCS#1 or SEC1.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        self.all().next().ok_or_else(|| {
            let hint = match self.has(SectionKind::Certificate) {
                true => SWAPPED,
                false => "name a PKCS#8, PKCS#1 or SEC1 key, as `openssl genpkey` makes",
            };
            let problem = "holds no private key, or only an encrypted one";
            self.error(problem, &format!("{hint}, or {DECRYPT}"))
        })
    }

    fn all<T: PemObject>(&self) -> impl Iterator<Item = T> {
        self.sections.iter().filter_map(|(kind, der)| T::from_pem(*kind, der.clone()))
    }

    fn has(&self, wanted: SectionKind) -> bool {
        self.sections.iter().any(|(kind, _)| *kind == wanted)
    }
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

const CONVERT: &str = "name a UTF-8 file with a line that starts with -----BEGIN. Convert DER with \
                       `openssl x509 -inform der` (a certificate) or `openssl pkey -inform der` (a \
                       key), and PKCS#12 with `openssl pkcs12 -nodes`";
const COPY_AGAIN: &str = "copy the file again from where it was made";
const DECRYPT: &str = "remove a passphrase with `openssl pkey -in FILE -out NEW`, and let only the \
                       node's user read the new file";
const SWAPPED: &str = "check whether the certificate and the key are swapped";
