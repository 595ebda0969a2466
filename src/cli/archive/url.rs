//! Where an archive is.

use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::support::exit::Failure;
use crate::types::limits::ARCHIVE_URL_BYTES_MAX;

const FORMS: &str = "write file:///DIR or s3://BUCKET/PREFIX";

/// Its text is the name by which the cluster knows the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Url {
    Directory(PathBuf),
    /// The prefix has no slash at either end.
    Bucket {
        bucket: String,
        prefix: String,
    },
}

impl Url {
    /// Also takes a plain path. No error repeats the text, which may hold a key by mistake.
    pub fn parse(text: &str) -> Result<Url, Failure> {
        let text = text.trim();
        let url =
            match text.split_once(':').map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest)) {
                Some((scheme, rest)) if scheme == "s3" => bucket(rest)?,
                Some((scheme, rest)) if scheme == "file" => file(rest)?,
                Some((_, rest)) if rest.starts_with("//") => {
                    return Err(Failure::usage("an archive is in a directory or an S3 bucket")
                        .hint(format!(
                            "{FORMS}; the address of an S3 server goes into AWS_ENDPOINT_URL"
                        )));
                }
                _ if text.is_empty() => return Err(Failure::usage("the URL is empty").hint(FORMS)),
                _ => directory(Path::new(text))?,
            };
        if url.to_string().len() > ARCHIVE_URL_BYTES_MAX {
            let message = format!("the URL has more than {ARCHIVE_URL_BYTES_MAX} bytes");
            return Err(Failure::usage(message).hint("choose a shorter one"));
        }
        Ok(url)
    }

    /// Whether `restore` is to take its argument for an archive, and not for a backup.
    pub fn is_meant(path: &Path) -> bool {
        let has_scheme = |text: &str| text.contains("://") || text.starts_with("file:/");
        path.is_dir() || (!path.exists() && path.to_str().is_some_and(has_scheme))
    }
}

fn bucket(rest: &str) -> Result<Url, Failure> {
    let rest = rest.trim_start_matches('/');
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    if bucket.is_empty() || !bucket.chars().all(is_allowed) || prefix.contains('?') {
        return Err(Failure::usage("the URL must have only a bucket's name and a prefix").hint(
            "write s3://BUCKET/PREFIX; the keys go into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
             and the server's address into AWS_ENDPOINT_URL",
        ));
    }
    let parts = Vec::from_iter(prefix.split('/').filter(|part| !part.is_empty()));
    let prefix = parts.join("/");
    if object_store::path::Path::parse(&prefix).is_err() {
        return Err(Failure::usage(
            "the URL's prefix has a control character, or . or .. as a part",
        )
        .hint(FORMS));
    }
    Ok(Url::Bucket { bucket: bucket.into(), prefix })
}

fn file(rest: &str) -> Result<Url, Failure> {
    let path = rest.strip_prefix("//localhost").or_else(|| rest.strip_prefix("//")).unwrap_or(rest);
    if !path.starts_with('/') {
        return Err(Failure::usage("a file: URL needs an absolute path")
            .hint("write three slashes, as in file:///backups/archive, or give only the path"));
    }
    directory(Path::new(&*percent_decode_str(path).decode_utf8().unwrap_or(path.into())))
}

fn directory(path: &Path) -> Result<Url, Failure> {
    Ok(Url::Directory(std::path::absolute(path)?.components().collect()))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Url::Directory(path) => {
                write!(f, "file://{}", path.to_string_lossy().replace('%', "%25"))
            }
            Url::Bucket { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Url::Bucket { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_a_place_have_one_name() {
        for (name, spellings) in [
            (
                "file:///a/b c",
                &["/a/b c/", "file:/a/b%20c", "FILE://localhost/a//b c", " file:///a/./b c\r"][..],
            ),
            ("file:///100%25", &["/100%", "file:///100%"]),
            ("s3://b/p/q", &["S3://b/p/q/", "s3://b//p/q"]),
            ("s3://b", &["s3://b/"]),
        ] {
            for text in spellings.iter().chain([&name]) {
                assert_eq!(Url::parse(text).unwrap().to_string(), name, "{text}");
            }
        }
    }

    #[test]
    fn a_refusal_does_not_repeat_a_key() {
        for text in [
            "s3://id:hidden@b/p",
            "s3://b/p?key=hidden",
            "https://id:hidden@h/b",
            "file://hidden",
            "",
        ] {
            let refusal = Url::parse(text).unwrap_err();
            assert!(!format!("{refusal:?}").contains("hidden"), "{refusal:?}");
        }
    }
}
