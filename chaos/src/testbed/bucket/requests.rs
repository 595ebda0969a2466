//! The requests of S3 that an archive needs, and their right answers.
//!
//! Signatures and the bucket's name are not checked, and keys must have no character that XML escapes.

use std::collections::BTreeMap;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, IF_NONE_MATCH, LAST_MODIFIED, RANGE};
use hyper::http::request::Parts;
use hyper::{Response, http};

use super::{Bucket, Listed};

/// Far fewer than S3's 1,000, so that a small archive has several pages.
const PAGE_KEYS_MAX: usize = 10;

pub(super) type Answer = http::Result<Response<Full<Bytes>>>;

pub(super) enum Asked {
    /// `range` has the first and the last byte.
    Get {
        key: String,
        is_head: bool,
        range: Option<(usize, usize)>,
    },
    Put {
        key: String,
        bytes: Bytes,
        must_be_new: bool,
    },
    Delete {
        key: String,
    },
    DeleteAll {
        keys: Vec<String>,
    },
    List(Page),
    Versioning,
    Unknown,
}

/// One page of a listing.
#[derive(Clone)]
pub(super) struct Page {
    prefix: String,
    delimiter: Option<String>,
    after: String,
    pub is_first: bool,
    /// The number of changes that the listing lacks. Its token passes this on to the next page.
    pub behind: usize,
    /// The listing ends here, with this many entries modulo the right number.
    pub cut: Option<usize>,
}

impl Asked {
    pub fn parse(head: &Parts, body: Bytes) -> Asked {
        let query = head.uri.query().unwrap_or_default().as_bytes();
        let mut query: BTreeMap<String, String> =
            form_urlencoded::parse(query).into_owned().collect();
        let path = head.uri.path().trim_start_matches('/');
        let key = path.split_once('/').map_or("", |(_, key)| key).to_string();
        match (head.method.as_str(), key.is_empty()) {
            ("GET", true) if query.contains_key("list-type") => {
                let token = query.remove("continuation-token");
                let next = token.as_deref().and_then(|token| token.split_once(':'));
                let start = query.remove("start-after").unwrap_or_default();
                Asked::List(Page {
                    prefix: query.remove("prefix").unwrap_or_default(),
                    delimiter: query.remove("delimiter"),
                    after: next.map_or(start, |(_, after)| after.into()),
                    is_first: next.is_none(),
                    behind: next.and_then(|(behind, _)| behind.parse().ok()).unwrap_or(0),
                    cut: None,
                })
            }
            ("GET", true) if query.contains_key("versioning") => Asked::Versioning,
            ("POST", true) if query.contains_key("delete") => {
                let text = String::from_utf8_lossy(&body);
                let keys = text.split("<Key>").skip(1).filter_map(|rest| rest.split_once('<'));
                Asked::DeleteAll { keys: keys.map(|(key, _)| key.to_string()).collect() }
            }
            _ if key.is_empty() || !query.is_empty() => Asked::Unknown,
            (method @ ("GET" | "HEAD"), _) => {
                Asked::Get { key, is_head: method == "HEAD", range: range_of(head) }
            }
            ("PUT", _) => {
                let must_be_new = head.headers.contains_key(IF_NONE_MATCH);
                Asked::Put { key, bytes: body, must_be_new }
            }
            ("DELETE", _) => Asked::Delete { key },
            _ => Asked::Unknown,
        }
    }

    /// The key or the prefix that a read asks about.
    pub fn subject(&self) -> &str {
        match self {
            Asked::Get { key, .. } => key,
            Asked::List(page) => &page.prefix,
            _ => "",
        }
    }

    /// Carries the request out. Also returns whether the answer ends a right report on its subject.
    pub fn answer(&self, bucket: &Bucket) -> (Answer, bool) {
        let answer = match self {
            Asked::List(page) => return page.answer(bucket),
            Asked::Get { key, range, .. } => match bucket.get(key) {
                Some((listed, bytes)) => object(listed, bytes, *range),
                None => no_such_key(),
            },
            Asked::Put { key, must_be_new: true, .. } if bucket.get(key).is_some() => {
                error(412, "PreconditionFailed", "The key exists.")
            }
            Asked::Put { key, bytes, .. } => {
                let listed = bucket.put(key, bytes.clone());
                Response::builder().header(ETAG, tag(&listed)).body(Full::default())
            }
            Asked::Delete { key } => {
                bucket.delete(key);
                Response::builder().status(204).body(Full::default())
            }
            Asked::DeleteAll { keys } => {
                let mut deleted = String::new();
                for key in keys {
                    bucket.delete(key);
                    deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
                }
                xml(200, "DeleteResult", &deleted)
            }
            Asked::Versioning => xml(200, "VersioningConfiguration", ""),
            Asked::Unknown => error(501, "NotImplemented", "This store lacks that request."),
        };
        (answer, true)
    }
}

impl Page {
    fn answer(&self, bucket: &Bucket) -> (Answer, bool) {
        // A common prefix stands for all its keys, and has no facts.
        let mut entries: BTreeMap<String, Option<Listed>> = BTreeMap::new();
        for (key, listed) in bucket.list(&self.prefix, self.behind) {
            let end = self.delimiter.as_deref().and_then(|delimiter| {
                Some(
                    self.prefix.len() + key[self.prefix.len()..].find(delimiter)? + delimiter.len(),
                )
            });
            match end {
                Some(end) => entries.insert(key[..end].to_string(), None),
                None => entries.insert(key, Some(listed)),
            };
        }
        let mut entries = Vec::from_iter(entries.into_iter().filter(|(key, _)| *key > self.after));
        let has_more = entries.len() > PAGE_KEYS_MAX && self.cut.is_none();
        entries.truncate(PAGE_KEYS_MAX);
        if let Some(cut) = self.cut {
            entries.truncate(cut % entries.len().max(1));
        }
        let (prefix, count) = (&self.prefix, entries.len());
        let mut text = format!(
            "<Prefix>{prefix}</Prefix><KeyCount>{count}</KeyCount><IsTruncated>{has_more}</IsTruncated>"
        );
        if let Some((last, _)) = entries.last().filter(|_| has_more) {
            let behind = self.behind;
            text += &format!("<NextContinuationToken>{behind}:{last}</NextContinuationToken>");
        }
        entries.sort_by_key(|(_, listed)| listed.is_none());
        for (key, listed) in entries {
            text += &match listed {
                Some(listed) => format!(
                    "<Contents><Key>{key}</Key><LastModified>{}</LastModified><ETag>{}</ETag>\
                     <Size>{}</Size></Contents>",
                    humantime::format_rfc3339_millis(listed.modified),
                    tag(&listed),
                    listed.size
                ),
                None => format!("<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"),
            };
        }
        (xml(200, "ListBucketResult", &text), !has_more && self.behind == 0 && self.cut.is_none())
    }
}

fn range_of(head: &Parts) -> Option<(usize, usize)> {
    let range = head.headers.get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?;
    let (first, last) = range.split_once('-')?;
    Some((first.parse().ok()?, last.parse().unwrap_or(usize::MAX)))
}

fn object(listed: Listed, bytes: Bytes, range: Option<(usize, usize)>) -> Answer {
    let head = Response::builder()
        .header(ETAG, tag(&listed))
        .header(LAST_MODIFIED, httpdate::fmt_http_date(listed.modified));
    let size = listed.size;
    let Some((first, last)) = range else {
        return head.header(CONTENT_LENGTH, size).body(Full::new(bytes));
    };
    if first >= size || first > last {
        return error(416, "InvalidRange", "The object has no such range.");
    }
    let last = last.min(size - 1);
    let head = head.status(206).header(CONTENT_RANGE, format!("bytes {first}-{last}/{size}"));
    head.body(Full::new(bytes.slice(first..=last)))
}

fn tag(listed: &Listed) -> String {
    format!("\"{:08x}\"", listed.checksum)
}

pub(super) fn no_such_key() -> Answer {
    error(404, "NoSuchKey", "The specified key does not exist.")
}

pub(super) fn error(status: u16, code: &str, message: &str) -> Answer {
    xml(status, "Error", &format!("<Code>{code}</Code><Message>{message}</Message>"))
}

fn xml(status: u16, root: &str, inner: &str) -> Answer {
    let text = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<{root}>{inner}</{root}>");
    let head = Response::builder().status(status).header(CONTENT_LENGTH, text.len());
    head.body(Full::new(Bytes::from(text)))
}
