//! Certificates that the program `openssl` makes, and its opinion of ours. Skipped where it is not
//! installed, unless `AQUEDUCT_REQUIRE_OPENSSL` is set.

use std::process::{Command, Stdio};

use super::*;
use crate::tls::init_certificates;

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
        std::fs::write(self.0.path().join("extensions"), extensions).unwrap();
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        self.run(&format!("req -new -key {name}.key -subj /CN={name} -out {name}.csr"));
        self.run(&format!(
            "x509 -req -in {name}.csr -CA {ca}.pem -CAkey {ca}.key -days 2 {extensions} -text \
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
fn it_accepts_what_cert_init_makes_and_renews() {
    let Some(openssl) = Openssl::find() else { return };
    for purpose in ["sslserver", "sslclient"] {
        init_certificates(openssl.0.path(), &[], 1).unwrap();
        openssl.run(&format!(
            "verify -x509_strict -purpose {purpose} -verify_ip ::1 -CAfile ca.pem node.pem"
        ));
    }
}
