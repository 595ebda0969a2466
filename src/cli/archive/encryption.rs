//! The keys of an archive, and the encryption of its objects.
//!
//! ```text
//! 0   4   magic: "AQEX"
//! 4   u32 crc32 of the rest of the head, which tells a damaged head from an unknown key
//! 8   u16 version (1)
//! 10  8   the key's id
//! 18  32  a random salt
//! 50  16  the tag of AES-256-GCM, which also covers CLUSTER/KIND/NAME
//! 66  ..  the encrypted object
//! ```
//!
//! HKDF-SHA256 derives a key for each object from its salt. That key is used once, so the nonce is zero.

use std::fmt;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::path::Path;

use aqueduct_client::unstable::text::{self, NotText};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::{Buf, Bytes, BytesMut};
use object_store::PutPayload;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{hkdf, hmac};

use super::failure;
use super::object::{KeyId, Object};
use crate::server::env::private;
use crate::server::offline::is_archived_record;
use crate::server::storage::FileInfo;
use crate::support::exit::Failure;

const MAGIC: &[u8; 4] = b"AQEX";
const VERSION: u16 = 1;
const CRC_END: usize = 8;
/// An encrypted object is longer than its content by this much.
pub const HEAD_BYTES: usize = 66;
const KEY_FILE_BYTES_MAX: usize = 64 << 10;
/// The code of the failures that another `--key-file` would avoid.
pub const WRONG_KEY: &str = "wrong_key";

#[derive(Clone)]
struct Key {
    id: KeyId,
    secret: [u8; 32],
}

impl Key {
    fn new(secret: [u8; 32]) -> Key {
        Key { id: KeyId(u64::from_be_bytes(digest(&secret, b"id", b""))), secret }
    }

    fn cipher(&self, salt: &[u8]) -> Option<LessSafeKey> {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.secret);
        let expanded = extracted.expand(&[b"aqueduct archive object"], &AES_256_GCM).ok()?;
        Some(LessSafeKey::new(UnboundKey::from(expanded)))
    }
}

/// The first bytes of an HMAC, from which neither the secret nor the data follows.
fn digest<const N: usize>(secret: &[u8], purpose: &[u8], data: &[u8]) -> [u8; N] {
    let signed = [b"aqueduct archive ", purpose, data].concat();
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), &signed);
    std::array::from_fn(|at| tag.as_ref()[at])
}

fn random() -> Result<[u8; 32], Failure> {
    let mut bytes = [0; 32];
    match SystemRandom::new().fill(&mut bytes) {
        Ok(()) => Ok(bytes),
        Err(_) => Err(failure("the system gives no random bytes".into(), "allow `getrandom`")),
    }
}

/// A new key's id, and the text of its file.
pub fn generate() -> Result<(KeyId, String), Failure> {
    let Key { id, secret } = Key::new(random()?);
    Ok((id, format!("# Key {id} of an Aqueduct archive\n{}\n", BASE64_STANDARD.encode(secret))))
}

/// Writes a new key file for its owner alone. It is on the disk before anything is encrypted with it.
pub fn save(path: &Path, text: &str) -> Result<(), Failure> {
    let unwritten = |error: std::io::Error| match error.kind() {
        ErrorKind::AlreadyExists => failure(
            format!("{} exists, and an archive may need the key in it", path.display()),
            "name a new file",
        ),
        _ => failure(
            format!("cannot write {}: {error}", path.display()),
            "check the path and its permissions",
        ),
    };
    let mut file = private::options().create_new(true).open(path).map_err(unwritten)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path))).map_err(unwritten)?;
    // Not every directory can be read or synced.
    let _ = File::open(path.with_file_name(".")).and_then(|dir| dir.sync_all());
    Ok(())
}

/// Why an object cannot be opened.
#[derive(Debug)]
pub enum Unopened {
    /// The words that follow the object's name.
    Damaged(&'static str),
    Failed(Failure),
}

/// The keys of a key file, of which the first writes. Without any, objects are in clear.
#[derive(Clone, Default)]
pub struct Keys(Vec<Key>);

impl Keys {
    pub fn read(path: Option<&Path>) -> Result<Keys, Failure> {
        let Some(path) = path else { return Ok(Keys::default()) };
        let mut bytes = Vec::new();
        let read = File::open(path)
            .and_then(|file| file.take(KEY_FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
        read.map_err(|error| match Keys::parse(path.as_os_str().as_encoded_bytes()) {
            // The usual message would repeat the key.
            Ok(_) => Failure::usage("a key was given in place of the name of a file")
                .hint("save the key to a file, and give that file's name"),
            Err(_) => Failure::unreadable(path, &error),
        })?;
        Keys::parse(&bytes).map_err(|why| {
            Failure::usage(format!("{} is no key file: {why}", path.display())).hint(
                "give the file that `archive keygen` wrote; each line has 44 characters of \
                 base64, or a comment after #",
            )
        })
    }

    /// No error repeats a line, which may be most of a key.
    fn parse(bytes: &[u8]) -> Result<Keys, String> {
        if bytes.len() > KEY_FILE_BYTES_MAX {
            return Err(format!("it has more than {KEY_FILE_BYTES_MAX} bytes"));
        }
        let text = text::decode(bytes).map_err(|error| format!("{error}; {}", NotText::HINT))?;
        let mut keys = Keys::default();
        for (at, line) in text.lines().enumerate() {
            // Files that were joined keep their byte order marks.
            let line = line.split('#').next().unwrap_or_default().trim_matches('\u{feff}').trim();
            if line.is_empty() {
                continue;
            }
            let secret = BASE64_STANDARD.decode(line).ok().and_then(|bytes| bytes.try_into().ok());
            let key = Key::new(secret.ok_or_else(|| format!("line {} is not a key", at + 1))?);
            if keys.find(key.id).is_none() {
                keys.0.push(key);
            }
        }
        if keys.0.is_empty() { Err("it has no key".into()) } else { Ok(keys) }
    }

    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.0.iter().map(|key| key.id)
    }

    /// The key that new objects get.
    pub fn writing(&self) -> Option<KeyId> {
        self.ids().next()
    }

    fn find(&self, id: KeyId) -> Option<&Key> {
        self.0.iter().find(|key| key.id == id)
    }

    /// The object of a file in a base with that key. A checksum in its name would confirm a guess at its content,
    /// so a keyed digest of the checksum stands there.
    pub fn file(&self, key: Option<KeyId>, file: &FileInfo) -> Object {
        let FileInfo { name, len, crc } = file;
        let Some(found) = key.and_then(|id| self.find(id)) else {
            return Object::File { name: name.clone(), len: *len, crc: *crc, key };
        };
        let clear = format!("{name}-{len}-{crc:08x}");
        let crc = u32::from_be_bytes(digest(&found.secret, b"name ", clear.as_bytes()));
        // The name that a node gives a page file ends with a checksum too.
        let name = match name.rsplit_once('-') {
            Some((front, _)) if name.starts_with("page-") => front.to_string(),
            _ => name.clone(),
        };
        Object::File { name, len: *len, crc, key }
    }

    /// Encrypts in place. `name` is the object's name within its archive.
    pub fn seal(&self, name: &str, mut bytes: Vec<u8>) -> Result<PutPayload, Failure> {
        let Some(key) = self.0.first() else { return Ok(bytes.into()) };
        let salt = random()?;
        let tag = key.cipher(&salt).and_then(|cipher| {
            cipher.seal_in_place_separate_tag(nonce(), Aad::from(name), &mut bytes).ok()
        });
        let tag = tag.ok_or_else(|| failure(format!("{name} is too large to encrypt"), ""))?;
        let rest =
            [&VERSION.to_le_bytes()[..], &key.id.0.to_be_bytes(), &salt, tag.as_ref()].concat();
        let head = [&MAGIC[..], &crc32fast::hash(&rest).to_le_bytes(), &rest].concat();
        Ok(PutPayload::from_iter([Bytes::from(head), Bytes::from(bytes)]))
    }

    /// Decrypts in place. With keys, nothing in clear is accepted, because anybody could have written it.
    pub fn open(&self, name: &str, bytes: Bytes) -> Result<Bytes, Unopened> {
        let Some(head) = Head::of(&bytes) else {
            return match self.writing() {
                None => Ok(bytes),
                Some(_) if is_archived_record(&bytes) => Err(Unopened::Failed(not_encrypted(name))),
                Some(_) => Err(Unopened::Damaged("is damaged: wrong head")),
            };
        };
        if head.version != VERSION {
            let message = format!("{name} is encrypted in the unknown format {}", head.version);
            return Err(Unopened::Failed(failure(message, "use the release that wrote it")));
        }
        let key = self.find(head.key).ok_or_else(|| Unopened::Failed(self.lack(name, head.key)))?;
        let mut bytes = BytesMut::from(bytes);
        bytes.advance(HEAD_BYTES);
        let is_opened = key.cipher(&head.salt).is_some_and(|cipher| {
            let (aad, tag) = (Aad::from(name), Tag::from(head.tag));
            cipher.open_in_place_separate_tag(nonce(), aad, tag, &mut bytes, 0..).is_ok()
        });
        if !is_opened {
            return Err(Unopened::Damaged(
                "is damaged: it is not what was written under that name",
            ));
        }
        Ok(bytes.freeze())
    }

    /// The failure for something that has a key which is not among these.
    pub fn lack(&self, what: impl fmt::Display, key: KeyId) -> Failure {
        let given = Vec::from_iter(self.ids().map(|id| id.to_string())).join(", ");
        let (cause, hint) = if given.is_empty() {
            ("no key was given".into(), "give --key-file FILE")
        } else {
            (
                format!("the key file has only {given}"),
                "give the right --key-file, or add that key to this file, which may list several",
            )
        };
        let message = format!("{what} is encrypted with the key {key}, and {cause}");
        Failure::usage(message).code(WRONG_KEY).hint(hint)
    }
}

/// The failure for something in clear, although a key was given.
pub fn not_encrypted(what: impl fmt::Display) -> Failure {
    Failure::usage(format!("{what} is not encrypted, but a key was given")).code(WRONG_KEY).hint(
        "leave out --key-file for an archive in clear; to encrypt from now on, give the archiver \
         a new URL",
    )
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

struct Head {
    version: u16,
    key: KeyId,
    salt: [u8; 32],
    tag: [u8; 16],
}

impl Head {
    /// `None` unless the object begins with a whole head.
    fn of(object: &[u8]) -> Option<Head> {
        let mut head = object.get(..HEAD_BYTES)?.strip_prefix(MAGIC)?;
        (head.get_u32_le() == crc32fast::hash(&object[CRC_END..HEAD_BYTES])).then_some(())?;
        let (version, key) = (head.get_u16_le(), KeyId(head.get_u64()));
        let (salt, tag) = head.split_first_chunk()?;
        Some(Head { version, key, salt: *salt, tag: tag.try_into().ok()? })
    }
}

/// The key of an object as it is stored.
pub fn key_of(object: &[u8]) -> Option<KeyId> {
    Head::of(object).map(|head| head.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "c/log/1-2";
    const CONTENT: &[u8] = b"the planted secret";

    fn new_keys() -> Keys {
        Keys::parse(generate().unwrap().1.as_bytes()).unwrap()
    }

    fn sealed(keys: &Keys) -> Vec<u8> {
        Bytes::from(keys.seal(NAME, CONTENT.to_vec()).unwrap()).to_vec()
    }

    fn failure_of(keys: &Keys, object: Vec<u8>) -> Failure {
        match keys.open(NAME, object.into()) {
            Err(Unopened::Failed(failure)) => failure,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_object_is_encrypted_and_decrypted_where_it_is() {
        let (keys, content) = (new_keys(), CONTENT.to_vec());
        let place = content.as_ptr();
        let payload = keys.seal(NAME, content).unwrap();
        assert_eq!(payload.iter().last().unwrap().as_ptr(), place);
        assert_eq!(payload.content_length(), HEAD_BYTES + CONTENT.len());

        let object = sealed(&keys);
        assert_ne!(object[HEAD_BYTES..], sealed(&keys)[HEAD_BYTES..]);
        let place = object[HEAD_BYTES..].as_ptr();
        let opened = keys.open(NAME, object.into()).unwrap();
        assert_eq!((&opened[..], opened.as_ptr()), (CONTENT, place));
    }

    #[test]
    fn every_flipped_bit_every_cut_and_another_name_are_damage() {
        let keys = new_keys();
        let object = sealed(&keys);
        let is_damaged = |name, bytes: Vec<u8>| {
            matches!(keys.open(name, bytes.into()), Err(Unopened::Damaged(_)))
        };
        for at in 0..object.len() {
            assert!(is_damaged(NAME, object[..at].to_vec()), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = object.clone();
                flipped[at] ^= 1 << bit;
                assert!(is_damaged(NAME, flipped), "bit {bit} of byte {at}");
            }
        }
        assert!(is_damaged(NAME, [&object[..], b"x"].concat()));
        assert!(is_damaged("d/log/1-2", object));
    }

    #[test]
    fn a_wrong_key_a_missing_key_and_a_newer_format_are_no_damage() {
        let (keys, other) = (new_keys(), new_keys());
        let id = keys.writing().unwrap();
        for (given, cause) in [(other, "the key file has only"), (Keys::default(), "no key was")] {
            let message = failure_of(&given, sealed(&keys)).message;
            assert!(message.contains(&format!("the key {id}, and {cause}")), "{message}");
        }
        let mut newer = sealed(&keys);
        newer[CRC_END] = 2;
        let crc = crc32fast::hash(&newer[CRC_END..HEAD_BYTES]);
        newer[MAGIC.len()..CRC_END].copy_from_slice(&crc.to_le_bytes());
        assert!(failure_of(&keys, newer).message.contains("unknown format 2"));
    }

    #[test]
    fn the_name_of_a_file_has_a_checksum_that_only_the_key_gives() {
        let crc_of = |keys: &Keys, crc| {
            let file = FileInfo { name: "seg-1".into(), len: 7, crc };
            match keys.file(keys.writing(), &file) {
                Object::File { crc, .. } => crc,
                other => panic!("{other}"),
            }
        };
        let [one, two] = [1, 2].map(|byte| Keys(vec![Key::new([byte; 32])]));
        assert_eq!(crc_of(&Keys::default(), 10), 10);
        let crcs = [10, crc_of(&one, 10), crc_of(&one, 11), crc_of(&two, 10)];
        assert_eq!(std::collections::BTreeSet::from(crcs).len(), 4);
        assert_ne!(crcs[1] ^ crcs[2], 10 ^ 11);

        let page = FileInfo { name: "page-22-00-0000-7a721ecf".into(), len: 7, crc: 10 };
        let object = one.file(one.writing(), &page);
        assert!(object.to_string().starts_with("files/page-22-00-0000-7-"), "{object}");
        assert_eq!(Object::parse(&object.to_string()), Some(object));
    }

    #[test]
    fn a_key_file_is_read_as_editors_save_it_and_a_refusal_repeats_no_line() {
        let [(new, first), (old, second)] = [(); 2].map(|()| generate().unwrap());
        let joined = format!("\u{feff}{first}\n\u{feff}{} # 2026\n{first}", second.trim());
        let windows = joined.replace('\n', " \r\n");
        let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [joined.as_bytes(), windows.trim_end().as_bytes(), &utf16] {
            assert_eq!(Vec::from_iter(Keys::parse(bytes).unwrap().ids()), [new, old]);
        }
        for (text, why) in [
            ("# nothing\n", "it has no key"),
            (&first[..first.len() - 5], "line 2 is not a key"),
            (&first.repeat(1000)[..], "it has more than 65536 bytes"),
        ] {
            assert_eq!(Keys::parse(text.as_bytes()).err().unwrap(), why);
        }
        let key = first.lines().last().unwrap();
        assert!(!Keys::read(Some(Path::new(key))).err().unwrap().message.contains(key));
    }
}
