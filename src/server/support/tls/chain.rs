//! Follows a certificate's issuers, because it is good only while all of them are.

use rustls::pki_types::CertificateDer;

use aqueduct_client::unstable::tls::Certificate;

/// More issuers than rustls accepts in a chain.
const ISSUERS_MAX: usize = 10;

/// A certificate above a node's.
pub(super) struct Issuer<'a> {
    pub der: &'a CertificateDer<'static>,
    pub read: Certificate<'a>,
    /// Whether it is from the CA file, and not from the file of the node's certificate.
    pub is_trusted: bool,
}

/// The issuers of `chain[0]` among the rest of `chain` and `trusted`, from the nearest up to the
/// root. Of several that fit, a trusted one counts, and then the one that is valid longest. So a
/// file may still hold a CA that has been replaced.
pub(super) fn issuers<'a>(
    chain: &'a [CertificateDer<'static>],
    trusted: &'a [CertificateDer<'static>],
) -> Vec<Issuer<'a>> {
    let all = chain.iter().skip(1).map(|der| (der, false));
    let all = all.chain(trusted.iter().map(|der| (der, true)));
    let read = |(der, is_trusted): (&'a CertificateDer<'static>, bool)| {
        Some(Issuer { der, read: Certificate::parse(der)?, is_trusted })
    };
    let mut unused: Vec<_> = all.filter_map(read).collect();
    let (mut found, mut next) = (Vec::new(), chain.first().and_then(|der| Certificate::parse(der)));
    while let Some(issued) = next.take().filter(|_| found.len() < ISSUERS_MAX) {
        let fitting = unused.iter().enumerate().filter(|(_, ca)| issued.is_issued_by(&ca.read));
        let best = fitting.max_by_key(|(_, ca)| (ca.is_trusted, ca.read.not_after));
        let Some((at, _)) = best else { break };
        let issuer = unused.swap_remove(at);
        if issuer.is_trusted {
            unused.retain(|ca| ca.is_trusted);
        }
        next = (!issuer.read.is_issued_by(&issuer.read)).then(|| issuer.read.clone());
        found.push(issuer);
    }
    found
}
