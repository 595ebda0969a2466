//! Files as people save them are taken, and wrong ones are refused with the reason.

use proptest::prelude::*;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::date_time_ymd;

use super::*;
use aqueduct_client::unstable::tls::{Certificate, PEM_BYTES_MAX, Pem};

#[tokio::test]
async fn files_are_taken_as_people_save_them() {
    let (ca, other) = (Ca::new("ours"), Ca::new("theirs"));
    ca.issue("node", |_| ());
    type Edit = fn(&str) -> Vec<u8>;
    let edits: [(&str, Edit); 6] = [
        ("CRLF", |text| text.replace('\n', "\r\n").into()),
        ("BOM", |text| format!("\u{feff}{text}").into()),
        ("text around", |text| format!("subject=CN = Zürich\n{text}\nthe end").into()),
        ("indented", |text| text.replace('\n', " \n    ").into()),
        ("one line", |text| text.replace('\n', " ").into()),
        ("UTF-16", |text| {
            format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
        }),
    ];
    for (what, edit) in edits {
        for name in ["node.pem", "node.key", "ca.pem"] {
            ca.write(&format!("edited-{name}"), edit(&ca.read(name)));
        }
        let edited = files(ca.dir.path(), "edited-node.pem", "edited-node.key", "edited-ca.pem");
        assert_works(what, &edited).await;
    }
    ca.write("both.pem", ca.read("node.key") + &ca.read("node.pem"));
    ca.write("reversed.pem", ca.read("ca.pem") + &ca.read("node.pem"));
    ca.write("bundle.pem", other.read("ca.pem").trim_end().to_string() + &ca.read("ca.pem"));
    for (cert, key, roots) in [
        ("both.pem", "both.pem", "ca.pem"),
        ("both.pem", "", "ca.pem"),
        ("reversed.pem", "node.key", "ca.pem"),
        ("node.pem", "node.key", "bundle.pem"),
        ("node.pem", "node.key", ""),
    ] {
        assert_works(&format!("{cert} {key} {roots}"), &files(ca.dir.path(), cert, key, roots))
            .await;
    }
}

#[test]
fn wrong_files_are_refused_by_name_and_no_error_quotes_a_key() {
    let (ca, other) = (Ca::new("ours"), Ca::new("theirs"));
    ca.issue("node", |_| ());
    ca.issue("second", |_| ());
    ca.issue("nameless", |params| params.subject_alt_names.clear());
    ca.issue("old", |params| params.not_after = date_time_ymd(2001, 2, 3));
    ca.issue("early", |params| params.not_before = date_time_ymd(3001, 2, 3));
    ca.issue("server", |params| params.extended_key_usages = vec![ServerAuth]);
    ca.issue("client", |params| params.extended_key_usages = vec![ClientAuth]);
    let key = ca.read("node.key");
    ca.write("other.pem", other.read("ca.pem"));
    ca.write("empty", "");
    ca.write("words", "no PEM here");
    ca.write("der", ca.issuer.der());
    ca.write("huge", vec![b'\n'; PEM_BYTES_MAX + 1]);
    ca.write("cut.key", &key[..100]);
    ca.write("damaged.key", key.replacen("\nM", "\n!", 1));
    ca.write("hollow.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    for (cert, key_file, roots, parts) in [
        ("", "node.key", "ca.pem", &["tls_cert_file is not set"][..]),
        ("absent", "node.key", "ca.pem", &["cannot read tls_cert_file", "absent"]),
        (".", "node.key", "ca.pem", &["cannot read tls_cert_file"]),
        ("empty", "node.key", "ca.pem", &["empty is empty"]),
        ("words", "node.key", "ca.pem", &["words is not PEM"]),
        ("der", "node.key", "ca.pem", &["DER", "openssl x509 -inform der"]),
        ("huge", "node.key", "ca.pem", &["larger than 4 MiB"]),
        ("hollow.pem", "node.key", "ca.pem", &["hollow.pem", "malformed"]),
        ("node.key", "node.pem", "ca.pem", &["tls_cert_file", "swapped"]),
        ("node.pem", "node.pem", "ca.pem", &["tls_key_file", "no private key"]),
        ("node.pem", "", "ca.pem", &["no private key", "set tls_key_file"]),
        ("node.pem", "cut.key", "ca.pem", &["cut.key", "without an END line"]),
        ("node.pem", "damaged.key", "ca.pem", &["damaged.key", "base64"]),
        ("node.pem", "second.key", "ca.pem", &["second.key is not the key of", "node.pem"]),
        ("ca.pem", "ca.key", "ca.pem", &["certificate of a CA"]),
        ("ca.pem", "node.key", "node.pem", &["certificate of a CA"]),
        ("nameless.pem", "nameless.key", "ca.pem", &["nameless.pem", "subjectAltName"]),
        ("old.pem", "old.key", "ca.pem", &["old.pem expired at 2001-02-03T00:00:00Z"]),
        ("early.pem", "early.key", "ca.pem", &["not valid before 3001-02-03"]),
        ("server.pem", "server.key", "ca.pem", &["server.pem", "clientAuth", "tls_peer_cert_file"]),
        ("client.pem", "client.key", "ca.pem", &["client.pem", "serverAuth"]),
        ("node.pem", "node.key", "other.pem", &["node.pem is not issued by", "other.pem"]),
        ("node.pem", "node.key", "node.key", &["tls_ca_file", "no certificate"]),
        ("node.pem", "node.key", "hollow.pem", &["tls_ca_file", "no valid certificate"]),
    ] {
        let error = assert_refused(&files(ca.dir.path(), cert, key_file, roots), parts);
        assert!(!format!("{error:?}").contains(&key.lines().nth(1).unwrap()[1..40]));
    }
}

#[tokio::test]
async fn clients_and_peers_may_see_different_certificates() {
    let (private, public) = (Ca::new("private"), Ca::new("public"));
    let peer = private.issue("node", |params| params.not_after = date_time_ymd(2100, 1, 1));
    let outer = public.issue("node", |params| params.extended_key_usages = vec![ServerAuth]);
    let both = TlsFiles { ca: peer.ca, peer_cert: peer.cert, peer_key: peer.key, ..outer };
    let node = NodeTls::new(&both).unwrap();
    for (network, port) in [(public.client(), Port::Http), (node.peer_network(), Port::Peer)] {
        assert_eq!(call(&network, "127.0.0.1:PORT", &node, port).await.caller, "tls");
    }
    let all = node.certificates();
    let settings: Vec<_> = all.iter().map(|info| info.setting).collect();
    assert_eq!(settings, ["tls_cert_file", "tls_peer_cert_file", "tls_ca_file"]);
    assert_eq!((all[1].not_after, &all[1].names[..]), (4_102_444_800, &[HOST.to_string()][..]));
    assert!(all[1].names_host(HOST) && !all[1].names_host("localhost"));
}

#[test]
fn a_certificate_ends_with_the_first_of_its_chain() {
    let dir = Ca::new("unused");
    let params = |name: &str, year| {
        let mut params = CertificateParams::new([HOST.to_string()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        if name != "node" {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params
    };
    let key = || KeyPair::generate().unwrap();
    // A CA of the same name with another key, as during a change of the CA.
    let namesake = CertifiedIssuer::self_signed(params("root", 2900), key()).unwrap();
    for ([of_node, of_middle, of_root], end) in [
        ([2100, 2200, 2300], "2100-01-01T00:00:00Z"),
        ([2300, 2100, 2200], "2100-01-01T00:00:00Z, with the CA 'middle' in that file"),
        ([2300, 2200, 2100], "2100-01-01T00:00:00Z, with the CA 'root' in tls_ca_file"),
        ([2300, 2200, 2001], "2001-01-01T00:00:00Z, with the CA 'root' in tls_ca_file"),
    ] {
        let (root_key, middle_key, node_key) = (key(), key(), key());
        let expired = params("root", 2000).self_signed(&root_key).unwrap();
        let root = CertifiedIssuer::self_signed(params("root", of_root), root_key).unwrap();
        let middle = params("middle", of_middle);
        let middle = CertifiedIssuer::signed_by(middle, middle_key, &root).unwrap();
        let node = params("node", of_node).signed_by(&node_key, &middle).unwrap();
        dir.write("node.pem", [node.pem(), middle.pem(), node_key.serialize_pem()].concat());
        dir.write("ca.pem", [expired.pem(), namesake.pem(), root.pem()].concat());
        let tls = NodeTls::new(&files(dir.dir.path(), "node.pem", "", "ca.pem")).unwrap();
        let [own, ca] = &tls.certificates()[..] else { panic!("{:?}", tls.certificates()) };
        assert_eq!(own.end(), end);
        assert!(ca.end().starts_with(&of_root.to_string()), "{ca:?}");
        let warning = own.expiry_warning(own.not_after + 1).unwrap();
        assert!(warning.contains(&format!("node.pem expired at {end}: renew")), "{warning}");
    }
}

#[tokio::test]
async fn a_reload_takes_all_files_or_none() {
    let (old, new) = (Ca::new("old"), Ca::new("new"));
    let node = old.node(TlsMode::Required);
    let peers = node.peer_network();
    let renewed = TlsFiles { mode: TlsMode::Optional, ..new.issue("node", |_| ()) };
    let broken = TlsFiles { bridge_ca: Some(new.path("absent")), ..renewed.clone() };
    assert!(node.reload(&broken).unwrap_err().message.contains("tls_bridge_ca_file"));
    assert_eq!(node.mode(), TlsMode::Required);
    assert_eq!(call(&old.client(), "127.0.0.1:PORT", &node, Port::Client).await.caller, "tls");
    node.reload(&renewed).unwrap();
    assert_eq!(node.mode(), TlsMode::Optional);
    for (network, port) in [(new.client(), Port::Client), (peers, Port::Peer)] {
        assert_eq!(call(&network, "127.0.0.1:PORT", &node, port).await.caller, "tls");
    }
}

#[test]
fn no_damage_to_a_certificate_makes_its_reader_panic() {
    let ca = Ca::new("ours");
    ca.issue("node", |params| params.extended_key_usages = vec![ServerAuth]);
    let pem = Pem::read("the file", &ca.path("node.pem")).unwrap();
    let der = pem.certificates().unwrap().remove(0).to_vec();
    for at in 0..der.len() {
        assert_eq!(Certificate::parse(&der[..at]), None);
        for byte in [0, b'9', 0x7f, 0x83, 0xff] {
            let mut damaged = der.clone();
            damaged[at] = byte;
            let Some(read) = Certificate::parse(&damaged) else { continue };
            let shown =
                [read.names.concat(), read.key_kind(), read.common_name().unwrap_or_default()];
            assert!(!shown.concat().contains(char::is_control));
        }
    }
}

proptest! {
    #[test]
    fn any_text_gives_sections_or_an_error_that_names_the_file(
        text in "(-----BEGIN |-----END |-----|CERTIFICATE|PRIVATE KEY|AAAA|\n|.){0,12}"
    ) {
        let errors = match Pem::parse("the file".into(), text.as_bytes()) {
            Ok(pem) => vec![pem.certificates().err(), pem.key().err()],
            Err(error) => vec![Some(error)],
        };
        prop_assert!(errors.iter().flatten().all(|error| error.message.starts_with("the file ")));
    }
}
