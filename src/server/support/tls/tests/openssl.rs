//! Certificates that the program `openssl` makes, and its opinion of ours. Skipped where it is not
//! installed, unless `AQUEDUCT_REQUIRE_OPENSSL` is set.

use std::process::{Command, Stdio};

use super::*;
use crate::support::tls::init_certificates;
use aqueduct_client::unstable::tls::{Pem, Trust, describe};

const EC: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const SAN: &str = "subjectAltName=IP:127.0.0.1";

struct Openssl(TempDir);

impl Openssl {
    fn find() -> Option<Openssl> {
        let version = Command::new("openssl").arg("version").output();
        if !version.is_ok_and(|version| version.stdout.starts_with(b"OpenSSL 3")) {
            assert!(std::env::var_os("AQUEDUCT_REQUIRE_OPENSSL").is_none(), "install OpenSSL 3");
            // Past the harness, which hides what a passing test prints.
            let _ =
                io::Write::write_all(&mut io::stderr(), b"skipped: OpenSSL 3 is not installed\n");
            return None;
        }
        Some(Openssl(tempfile::tempdir().unwrap()))
    }

    fn run(&self, words: &str) {
        let mut command = Command::new("openssl");
        command.args(words.split_whitespace()).current_dir(self.0.path()).stdin(Stdio::null());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Has `CA.pem` issue `NAME.pem` for `NAME.key`.
    fn issue(&self, name: &str, ca: &str, extensions: &str) {
        self.sign(name, ca, extensions, "-days 2");
    }

    /// Like [`Openssl::issue`], with these options of `openssl x509`.
    fn sign(&self, name: &str, ca: &str, extensions: &str, options: &str) {
        std::fs::write(self.0.path().join("extensions"), extensions).unwrap();
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        self.run(&format!("req -new -key {name}.key -subj /CN={name} -out {name}.csr"));
        self.run(&format!(
            "x509 -req -in {name}.csr -CA {ca}.pem -CAkey {ca}.key {options} {extensions} -text \
             -out {name}.pem"
        ));
    }

    fn files(&self, cert: &str, key: &str, ca: &str) -> TlsFiles {
        files(self.0.path(), cert, key, ca)
    }
}

#[tokio::test]
async fn every_common_kind_of_key_and_chain_works() {
    let Some(openssl) = Openssl::find() else { return };
    openssl.run("req -x509 -newkey rsa:2048 -nodes -subj /CN=root -keyout ca.key -out ca.pem");
    for (name, generate) in [
        ("pkcs1", "genrsa -traditional"),
        ("pkcs8", "genpkey -algorithm rsa"),
        ("sec1", "ecparam -genkey -name prime256v1"),
        ("p384", "genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384"),
        ("ed25519", "genpkey -algorithm ed25519"),
    ] {
        let (cert, key) = (format!("{name}.pem"), format!("{name}.key"));
        openssl.run(&format!("{generate} -out {key}"));
        openssl.issue(name, "ca", SAN);
        assert_works(name, &openssl.files(&cert, &key, "ca.pem")).await;
    }
    openssl.issue("p384", "ca", "basicConstraints=critical,CA:TRUE");
    openssl.issue("sec1", "p384", SAN);
    let read = |name| std::fs::read_to_string(openssl.0.path().join(name)).unwrap();
    std::fs::write(openssl.0.path().join("chain.pem"), read("sec1.pem") + &read("p384.pem"))
        .unwrap();
    assert_works("chain", &openssl.files("chain.pem", "sec1.key", "ca.pem")).await;
    assert_refused(&openssl.files("sec1.pem", "sec1.key", "ca.pem"), &["intermediate"]);
}

#[tokio::test]
async fn a_self_signed_certificate_is_its_own_ca_and_nobody_elses() {
    let Some(openssl) = Openssl::find() else { return };
    for name in ["a", "b"] {
        openssl.run(&format!(
            "req -x509 {EC} -subj /CN=x -addext {SAN} -keyout {name}.key -out {name}.pem"
        ));
    }
    let (a, b) = (openssl.files("a.pem", "a.key", "a.pem"), openssl.files("b.pem", "b.key", ""));
    assert_works("its own CA", &a).await;
    assert_works("no CA", &b).await;
    let (a, b) = (NodeTls::new(&a).unwrap(), NodeTls::new(&b).unwrap());
    let call = call(&a.peer_network(), "127.0.0.1:PORT", &b, Port::Peer).await;
    assert!(call.caller.contains("is not issued by a CA"), "{call:?}");
}

#[test]
fn its_usual_mistakes_are_named() {
    let Some(openssl) = Openssl::find() else { return };
    openssl.run(&format!("req -x509 {EC} -subj /CN=localhost -keyout ca.key -out ca.pem"));
    openssl.run("ecparam -genkey -name prime256v1 -out node.key");
    openssl.issue("node", "ca", "");
    openssl.run("pkey -in node.key -aes128 -passout pass:word -out locked.key");
    openssl.run("ec -in node.key -aes128 -passout pass:word -out legacy.key");
    openssl.run("pkey -in node.key -outform der -out der.key");
    openssl.run("pkcs12 -export -in node.pem -inkey node.key -passout pass: -out node.p12");
    openssl.run("ecparam -genkey -name secp521r1 -out p521.key");
    for (cert, key, parts) in [
        ("node.pem", "node.key", &["node.pem", "no subjectAltName"]),
        ("ca.pem", "ca.key", &["ca.pem", "-addext subjectAltName"]),
        ("node.csr", "node.key", &["node.csr", "request"]),
        ("node.p12", "", &["node.p12", "PKCS#12"]),
        ("node.pem", "locked.key", &["locked.key", "encrypted"]),
        ("node.pem", "legacy.key", &["legacy.key", "encrypted"]),
        ("node.pem", "der.key", &["der.key", "DER"]),
        ("node.pem", "p521.key", &["p521.key", "P-256 or P-384"]),
    ] {
        assert_refused(&openssl.files(cert, key, "ca.pem"), parts);
    }
}

#[test]
fn what_it_accepts_works_or_is_refused_in_words() {
    let Some(openssl) = Openssl::find() else { return };
    let curve = |name| format!("ec -pkeyopt ec_paramgen_curve:{name}");
    let (p256, pss) = (&*curve("P-256"), "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen");
    let critical = format!("{SAN}\ncertificatePolicies=critical,1.2.3");
    for (ca, key, options, extensions, refusal) in [
        ("ed25519", p256, "", SAN, ""),
        ("rsa:2048", p256, &*format!("{pss}:digest"), SAN, ""),
        ("rsa:2048", p256, &format!("{pss}:max"), SAN, "rsa_pss_saltlen:digest"),
        ("rsa:2048", p256, "-sha1", SAN, "not supported: RSA with SHA-1"),
        ("rsa:1024", p256, "", SAN, "not supported: RSA with 1024 bits"),
        (p256, p256, "-sha512", SAN, "not supported: ECDSA with SHA-512"),
        ("rsa:2048", p256, "-sha3-384", SAN, "not supported: OID 2.16.840.1.101.3.4.3.15;"),
        (&curve("P-521"), p256, "", SAN, "not supported: ECDSA P-521"),
        ("ed448", p256, "", SAN, "not supported: Ed448"),
        (p256, "ed448", "", SAN, "is for Ed448"),
        (p256, "rsa:1024", "", SAN, "is for RSA with 1024 bits"),
        (p256, "rsa-pss", "", SAN, "is for RSA-PSS"),
        (p256, p256, "", &critical, "critical extension"),
    ] {
        openssl
            .run(&format!("req -x509 -newkey {ca} -nodes -subj /CN=ca -keyout ca.key -out ca.pem"));
        openssl.run(&format!("req -newkey {key} -nodes -subj /CN=node -keyout node.key -out csr"));
        openssl.sign("node", "ca", extensions, options);
        openssl.run("verify -CAfile ca.pem node.pem");
        let files = openssl.files("node.pem", "node.key", "ca.pem");
        match refusal {
            "" => drop(NodeTls::new(&files).unwrap()),
            _ => drop(assert_refused(&files, &[refusal])),
        }
    }
}

#[test]
fn a_client_names_what_a_node_would_not_start_with() {
    let Some(openssl) = Openssl::find() else { return };
    openssl.run(&format!("req -x509 {EC} -subj /CN=ca -keyout ca.key -out ca.pem"));
    openssl.run("ecparam -genkey -name prime256v1 -out node.key");
    let pem = |name| Pem::read("the file", &openssl.0.path().join(name)).unwrap();
    let trust = Trust::of(&pem("ca.pem")).unwrap();
    openssl.run("req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout other.key -out other.pem");
    for (ca, extensions, words) in [
        ("ca", "basicConstraints=CA:TRUE", "it is the certificate of a CA"),
        ("ca", "certificatePolicies=critical,1.2.3", "it has a critical extension"),
        ("other", SAN, "it is not issued by a CA"),
    ] {
        openssl.issue("node", ca, extensions);
        let chain = pem("node.pem").certificates().unwrap();
        let verdict = trust.verify_chain(&chain[0], &[], rustls::pki_types::UnixTime::now());
        let Err(rustls::Error::InvalidCertificate(why)) = verdict else { panic!("{verdict:?}") };
        assert!(describe(&why, "it", &trust, "").message.starts_with(words), "{why}");
    }
}

#[test]
fn it_accepts_what_cert_init_makes_and_renews() {
    let Some(openssl) = Openssl::find() else { return };
    for purpose in ["sslserver", "sslclient"] {
        init_certificates(openssl.0.path(), &[], 1).unwrap();
        openssl.run(&format!(
            "verify -x509_strict -purpose {purpose} -verify_ip ::1 -CAfile ca.pem node.pem"
        ));
    }
}
