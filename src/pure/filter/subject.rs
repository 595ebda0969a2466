//! An event as filters read it.
//!
//! A bare identifier is the attribute that [`Event::to_cloud_event`](crate::types::Event) would
//! write; a test holds the two together. If there is no such attribute, it is the field of that
//! name, since many fields are no valid attributes: `total=99.5`, `Region=eu`.

use std::borrow::Cow;
use std::cell::OnceCell;

use serde::Deserialize;

use super::eval::Problem;
use super::header::{HeaderRef, Stored, first};
use super::json::{Document, Json};
use super::origin::Origin;
use super::syntax::{Attribute, KEY, Place, Segment};
use super::value::Scalar;
use crate::types::{
    CloudDefaults, DedupKey, EventBytes, Header, Name, OrderKey, Recipients, Seq, TypeRef, limits,
};

const BYTE_ORDER_MARK: char = '\u{feff}';
/// The `type` of an event that has none.
const DEFAULT_TYPE: &str = "event";
/// The attributes that an entry of the variable header gives only if it has their syntax.
const CHECKED: [&str; 3] = ["source", "time", "dataschema"];
/// The steps of passing over one entry of the header.
const ENTRY_STEPS: usize = 8;
/// The content type that `curl -d` gives any body, so that it says nothing.
const CURL_TYPE: &str = "application/x-www-form-urlencoded";
/// The bytes at the start of a body that tell text from binary data.
const TEXT_START_BYTES: usize = 16;

/// An event under evaluation. It scans its header and its body when a filter first needs them.
#[derive(Debug)]
pub struct Subject<'a> {
    event: &'a EventBytes,
    origin: &'a Origin,
    seq: Seq,
    event_type: OnceCell<TypeRef<'a>>,
    header: OnceCell<Option<HeaderRef<'a>>>,
    checked: [OnceCell<Option<&'a str>>; CHECKED.len()],
    packed: OnceCell<Box<Packed>>,
    text: OnceCell<Option<&'a str>>,
    document: OnceCell<Option<Document<'a>>>,
    is_meant_as_json: OnceCell<bool>,
}

/// The attributes that carry what a CloudEvent cannot express.
#[derive(Debug, Default, Deserialize)]
struct Packed {
    aqheader: Option<String>,
    aqfields: Option<String>,
}

impl<'a> Subject<'a> {
    /// `seq` is the default `id`; it is 0 for an event that has not been accepted yet.
    pub fn new(event: &'a EventBytes, origin: &'a Origin, seq: Seq) -> Subject<'a> {
        Subject {
            event,
            origin,
            seq,
            event_type: OnceCell::new(),
            header: OnceCell::new(),
            checked: Default::default(),
            packed: OnceCell::new(),
            text: OnceCell::new(),
            document: OnceCell::new(),
            is_meant_as_json: OnceCell::new(),
        }
    }

    pub(super) fn event_type(&self) -> TypeRef<'a> {
        *self.event_type.get_or_init(|| self.event.event_type())
    }

    /// The value at a place. Adds the work to `steps`, except for the scans that filters share.
    pub(super) fn read(&self, place: &Place, steps: &mut usize) -> Result<Scalar<'_>, Problem> {
        let stored = match place {
            Place::Attribute { known, written, lower } => {
                let header = self.header(steps)?;
                match known.map(|known| self.attribute(known, header, steps)) {
                    None | Some(Err(Problem::Missing)) => field(header, *known, written, lower)
                        // The field comes first, because stored filters read it by this name.
                        .or_else(|| (&**lower == KEY).then(|| partition_key(header))?),
                    Some(found) => return found,
                }
            }
            Place::Field(name) => first(self.header(steps)?.fields(), name),
            Place::Header(name) => first(self.header(steps)?.variable(), name),
            Place::Priority => Some(Stored::Int(self.event.qos().priority.into())),
            Place::Size => Some(Stored::Int(self.body().len() as i64)),
            Place::Data(path) if path.is_empty() && !self.is_json() && !self.body().is_empty() => {
                return self.text().map(Scalar::text).ok_or(Problem::BinaryBody);
            }
            Place::Data(path) => {
                return Ok(self.find(path, steps).ok_or(Problem::Missing)?.scalar(steps));
            }
        };
        stored.ok_or(Problem::Missing)?.scalar(steps)
    }

    pub(super) fn exists(&self, place: &Place, steps: &mut usize) -> Result<bool, Problem> {
        match place {
            Place::Data(path) if self.is_json() => Ok(self.find(path, steps).is_some()),
            Place::Data(path) => Ok(path.is_empty() && !self.body().is_empty()),
            _ => match self.read(place, steps) {
                Err(Problem::Missing) => Ok(false),
                other => other.map(|_| true),
            },
        }
    }

    pub(super) fn find(&self, path: &[Segment], steps: &mut usize) -> Option<Json<'_>> {
        self.document()?.find(path, steps)
    }

    pub(super) fn is_json(&self) -> bool {
        self.document().is_some()
    }

    /// Whether the body does not parse, although its content type is JSON, or it has none and looks like JSON.
    pub(super) fn is_malformed_json(&self) -> bool {
        let is_meant = || {
            let header = self.header(&mut 0).ok();
            let media = header.and_then(|header| header.texts("datacontenttype").next());
            let media = media.filter(|media| !media.starts_with(CURL_TYPE));
            media.map_or_else(|| looks_like_json(self.body()), Header::is_json_media_type)
        };
        !self.is_json() && !self.body().is_empty() && *self.is_meant_as_json.get_or_init(is_meant)
    }

    /// Whether the event has no recipients, or has `cluster` among them.
    pub(super) fn is_for(&self, cluster: &str, steps: &mut usize) -> bool {
        *steps += self.event.sections().0.len();
        Recipients::of(self.event).is_none_or(|recipients| {
            Name::new(cluster).is_ok_and(|name| recipients.includes(&name))
        })
    }

    pub(super) fn body(&self) -> &'a [u8] {
        self.event.sections().1
    }

    fn text(&self) -> Option<&'a str> {
        let decode = || str::from_utf8(self.body()).ok();
        let text = (*self.text.get_or_init(decode))?;
        Some(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text))
    }

    fn document(&self) -> Option<&Document<'a>> {
        self.document.get_or_init(|| Document::scan(self.text()?)).as_ref()
    }

    #[inline]
    fn header(&self, steps: &mut usize) -> Result<&HeaderRef<'a>, Problem> {
        let header = self.header.get_or_init(|| HeaderRef::scan(self.event.sections().0));
        let header = header.as_ref().ok_or(Problem::MalformedHeader)?;
        let entries = header.variable().len() + header.fields().len();
        *steps += ENTRY_STEPS * entries;
        Ok(header)
    }

    fn attribute(
        &self,
        attribute: Attribute,
        header: &HeaderRef<'a>,
        steps: &mut usize,
    ) -> Result<Scalar<'_>, Problem> {
        let mut stored = |value: Option<Stored<'a>>| value.ok_or(Problem::Missing)?.scalar(steps);
        let unless_empty = |text: &'a [u8]| (!text.is_empty()).then_some(Stored::Text(text));
        let millis = |millis: u64| (millis != 0).then(|| millis.to_string().into());
        let qos = || self.event.qos();
        let text: Option<Cow<str>> = match attribute {
            Attribute::Type if header.kind.is_empty() => Some(DEFAULT_TYPE.into()),
            Attribute::Type => return stored(unless_empty(header.kind)),
            Attribute::Subject => return stored(unless_empty(header.name)),
            Attribute::Domain => return stored(unless_empty(header.domain)),
            Attribute::PartitionKey => return stored(partition_key(header)),
            Attribute::Priority if qos().priority == 0 => None,
            Attribute::Priority => return Ok(Scalar::integer(qos().priority.into())),
            Attribute::SpecVersion => Some("1.0".into()),
            Attribute::Id => Some(
                header.texts("id").next().map_or_else(|| self.seq.to_string().into(), Cow::from),
            ),
            Attribute::Source => Some(match self.checked("source", header) {
                Some(own) => own.into(),
                None if header.texts("id").next().is_none() => self.origin.source(self.seq).into(),
                None => {
                    [self.origin.source(self.seq), CloudDefaults::OWN_ID_SUFFIX].concat().into()
                }
            }),
            Attribute::Time => self.checked("time", header).map(Cow::from),
            Attribute::Schema => self.checked("dataschema", header).map(Cow::from),
            Attribute::ContentType => self.content_type(header).map(Cow::from),
            Attribute::Timeout => millis(qos().timeout_ms.into()),
            Attribute::Start => millis(qos().start_ms),
            Attribute::Stop => millis(qos().stop_ms),
            Attribute::PackedHeader => self.packed().aqheader.as_deref().map(Cow::from),
            Attribute::PackedFields => self.packed().aqfields.as_deref().map(Cow::from),
        };
        let text = text.ok_or(Problem::Missing)?;
        *steps += text.len();
        Ok(Scalar::Text(text))
    }

    /// One of [`CHECKED`]. An event that was published as a CloudEvent is not checked.
    fn checked(&self, name: &'static str, header: &HeaderRef<'a>) -> Option<&'a str> {
        let was_cloud_event = || {
            let (source, id) = (header.texts("source").next()?, header.texts("id").next()?);
            (self.event.dedup_key()? == DedupKey::of(source, id)).then_some(())
        };
        let is_valid = |text: &&str| Header::is_valid_attribute(name, text);
        let at = CHECKED.iter().position(|known| *known == name)?;
        *self.checked[at].get_or_init(|| {
            let mut texts = header.texts(name);
            let first = texts.next()?;
            if is_valid(&first) || was_cloud_event().is_some() {
                return Some(first);
            }
            texts.find(is_valid)
        })
    }

    /// `datacontenttype`, unless it only records what a CloudEvent without one implied.
    fn content_type(&self, header: &HeaderRef<'a>) -> Option<&'a str> {
        let media = header.texts("datacontenttype").next()?;
        let form = header.variable().iter().rfind(|(name, _)| *name == b"aqdata");
        let is_implied = matches!(form, Some((_, Stored::Text(b"implied-json"))))
            && media == "application/json"
            && self.body().first().is_some_and(u8::is_ascii)
            && self.is_json();
        (!is_implied).then_some(media)
    }

    /// Converts the whole event, which is slow; but filters have little use for these attributes.
    fn packed(&self) -> &Packed {
        let convert = || {
            let defaults = CloudDefaults { id: "".into(), source: "".into(), kind: "".into() };
            serde_json::from_str(&self.event.decode().ok()?.to_cloud_event_json(defaults)).ok()
        };
        self.packed.get_or_init(|| convert().unwrap_or_default())
    }
}

/// Whether a body is text that begins like an object, or is in brackets. A line of a log often only begins with one.
fn looks_like_json(body: &[u8]) -> bool {
    let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
    let is_text = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
    matches!(text, [b'{', ..] | [b'[', .., b']']) && text.iter().take(TEXT_START_BYTES).all(is_text)
}

fn partition_key<'a>(header: &HeaderRef<'a>) -> Option<Stored<'a>> {
    let mut entries = header.variable().iter();
    let valid = entries
        .find(|(name, key)| *name == OrderKey::HEADER.as_bytes() && key.is_attribute_value());
    valid.map(|(_, key)| *key).or_else(|| first(header.variable(), OrderKey::HEADER))
}

/// The field that is the attribute `lower`; or else the one named `written`, in that or any case.
fn field<'a>(
    header: &HeaderRef<'a>,
    known: Option<Attribute>,
    written: &str,
    lower: &str,
) -> Option<Stored<'a>> {
    let is_attribute = |value: Stored| match (known, value) {
        (Some(Attribute::Domain), Stored::Text(text)) => {
            !(1..=limits::TYPE_NAME_BYTES_MAX).contains(&text.len())
        }
        _ => value.is_attribute_value(),
    };
    let (fields, written, lower) = (header.fields(), written.as_bytes(), lower.as_bytes());
    let found = fields.iter().find(|(name, value)| *name == lower && is_attribute(*value));
    let found = found.or_else(|| fields.iter().find(|(name, _)| *name == written));
    let found = found.or_else(|| fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(lower)));
    found.map(|(_, value)| *value)
}
