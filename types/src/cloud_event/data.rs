//! The data of a CloudEvent in the JSON format, to and from the body of an event.
//!
//! The body is the data itself: the JSON text as it was written, the UTF-8 of a string whose media
//! type is not JSON, or the bytes behind `data_base64`. Media type and body usually imply how the
//! data was written. Where they do not, the entry `aqdata` of the variable header records it.

use base64::prelude::*;
use bytes::Bytes;
use serde_json::value::RawValue;

use super::attributes::{CONTENT_TYPE, header_text};
use super::{CloudEventError, invalid};
use crate::{Event, Value};

/// The entry of the variable header that names a [`Form`].
const FORM_HEADER: &str = "aqdata";
/// The media type of `data` that names none.
const JSON: &str = "application/json";

/// The endings of media types that are text, besides `text/*`.
const TEXT_TYPES: [&str; 5] = ["/xml", "+xml", "/yaml", "+yaml", "/x-www-form-urlencoded"];
/// Further ones, which were binary for release 92f3b9c7. So it has recorded [`Form::Text`] for them.
const LATER_TEXT_TYPES: [&str; 16] = [
    "ndjson",
    "ldjson",
    "jsonl",
    "jsonlines",
    "json-lines",
    "json-seq",
    "/javascript",
    "/x-javascript",
    "/ecmascript",
    "/x-yaml",
    "/toml",
    "/sql",
    "/graphql",
    "/csv",
    "/jwt",
    "/logplex-1",
];

/// How data is written. The names are stored with events: they must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Absent,
    /// `data` is a JSON value.
    Json,
    /// The same without `datacontenttype`. The header has the implied type, for other formats.
    ImpliedJson,
    /// `data` is a string, and the media type is not JSON.
    Text,
    /// `data` is `null`, and the media type is not JSON. The body is empty.
    Null,
    Base64,
}

const FORM_NAMES: [(Form, &str); 5] = [
    (Form::Json, "json"),
    (Form::ImpliedJson, "implied-json"),
    (Form::Text, "text"),
    (Form::Null, "null"),
    (Form::Base64, "base64"),
];

/// The data of an event, ready to be written.
#[derive(Debug, Clone, Copy)]
pub enum Data<'a> {
    /// The event has no data.
    Absent,
    /// Valid JSON text.
    Json(&'a str),
    /// Written as a string.
    Text(&'a str),
    /// Written as `data_base64`.
    Binary(&'a [u8]),
}

/// How the body of an event appears in the JSON format.
pub(super) struct Written<'a> {
    pub data: Data<'a>,
    /// Whether `datacontenttype` is left out.
    pub implies_type: bool,
    /// The index of the header entry that chose the form, and is no attribute.
    pub form_entry: Option<usize>,
}

/// Gives an event the body that the members `data` and `data_base64` describe.
pub(super) fn read(
    event: &mut Event,
    data: Option<&RawValue>,
    base64: Option<&RawValue>,
) -> Result<(), CloudEventError> {
    let media = header_text(&event.header, CONTENT_TYPE);
    let base64 = base64.map(RawValue::get).filter(|json| *json != "null");
    let copy = |json: &str| Bytes::copy_from_slice(json.as_bytes());
    let (form, body) = match (data.map(RawValue::get), base64, media) {
        (None, None, _) => return Ok(()),
        // Some SDKs write both members, the unused one as `null`.
        (None | Some("null"), Some(json), _) => {
            let text: String = serde_json::from_str(json)
                .map_err(|_| invalid("data_base64", "must be a string"))?;
            let bytes = BASE64_STANDARD.decode(text);
            (Form::Base64, bytes.map_err(|_| invalid("data_base64", "is not base64"))?.into())
        }
        (Some(_), Some(_), _) => {
            return Err(invalid("data", "and 'data_base64' cannot both be set"));
        }
        (Some(json), None, None) => (Form::ImpliedJson, copy(json)),
        (Some(json), None, Some(media)) if is_json(media) => (Form::Json, copy(json)),
        (Some("null"), None, _) => (Form::Null, Bytes::new()),
        (Some(json), None, _) if json.starts_with('"') => {
            let text: String = serde_json::from_str(json)
                .map_err(|_| invalid("data", "has half of a surrogate pair, which is not text"))?;
            (Form::Text, text.into())
        }
        (Some(json), None, _) => (Form::Json, copy(json)),
    };
    event.body = body;
    if form == Form::ImpliedJson {
        event.header.variable.push((CONTENT_TYPE.into(), Value::Text(JSON.into())));
    }
    if form != usual(event).0
        && let Some((_, name)) = FORM_NAMES.iter().find(|(known, _)| *known == form)
    {
        event.header.variable.push((FORM_HEADER.into(), Value::Text((*name).into())));
    }
    Ok(())
}

/// How to write the body of an event: as it was read, or else as its media type implies.
pub(super) fn write(event: &Event) -> Written<'_> {
    let (usual, data) = usual(event);
    let recorded = || {
        let mut entries = event.header.variable.iter().enumerate();
        let (at, (_, Value::Text(name))) = entries.rfind(|(_, (name, _))| name == FORM_HEADER)?
        else {
            return None;
        };
        let (form, _) = *FORM_NAMES.iter().find(|(_, known)| known == name)?;
        let was_binary = header_text(&event.header, CONTENT_TYPE)
            .is_some_and(|media| ends_with_one_of(media, &LATER_TEXT_TYPES));
        if form == usual && !(form == Form::Text && was_binary) {
            return None;
        }
        let data = in_form(event, form)?;
        Some(Written { data, implies_type: form == Form::ImpliedJson, form_entry: Some(at) })
    };
    recorded().unwrap_or(Written { data, implies_type: false, form_entry: None })
}

/// [`Written::form_entry`], without parsing the body of an event that has no such entry.
pub(super) fn form_entry(event: &Event) -> Option<usize> {
    let has_entry = event.header.variable.iter().any(|(name, _)| name == FORM_HEADER);
    has_entry.then(|| write(event).form_entry)?
}

/// The form that media type and body imply.
fn usual(event: &Event) -> (Form, Data<'_>) {
    let form = match header_text(&event.header, CONTENT_TYPE) {
        _ if event.body.is_empty() => Form::Absent,
        Some(media) if is_json(media) => Form::Json,
        Some(media) if is_text(media, &event.body) => Form::Text,
        _ => Form::Base64,
    };
    in_form(event, form).map_or((Form::Base64, Data::Binary(&event.body)), |data| (form, data))
}

/// The body in a form, if reading that form gives the same body again.
fn in_form(event: &Event, form: Form) -> Option<Data<'_>> {
    let media = header_text(&event.header, CONTENT_TYPE);
    let json = || serde_json::from_slice::<&RawValue>(&event.body).ok().map(RawValue::get);
    match form {
        Form::Absent => Some(Data::Absent),
        Form::Base64 => Some(Data::Binary(&event.body)),
        Form::ImpliedJson if media == Some(JSON) => json().map(Data::Json),
        Form::Json if is_json(media?) => json().map(Data::Json),
        Form::Json => json().filter(|json| !json.starts_with(['"', 'n'])).map(Data::Json),
        Form::Text if !is_json(media?) => std::str::from_utf8(&event.body).ok().map(Data::Text),
        Form::Null if !is_json(media?) && event.body.is_empty() => Some(Data::Json("null")),
        Form::ImpliedJson | Form::Text | Form::Null => None,
    }
}

/// A media type without its parameters, in lower case.
fn essence(media: &str) -> String {
    media.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

impl crate::Header {
    /// Whether a `datacontenttype` says that the body is JSON.
    #[doc(hidden)]
    pub fn is_json_media_type(media: &str) -> bool {
        is_json(media)
    }
}

/// Whether a media type is `*/json` or `*/*+json`.
fn is_json(media: &str) -> bool {
    ends_with_one_of(media, &["/json", "+json"])
}

fn ends_with_one_of(media: &str, endings: &[&str]) -> bool {
    let essence = essence(media);
    endings.iter().any(|ending| essence.ends_with(ending))
}

/// Whether a body of this media type is text that reads the same as UTF-8.
fn is_text(media: &str, body: &[u8]) -> bool {
    let charset = media.split(';').skip(1).find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let value = value.trim().trim_matches('"');
        name.trim().eq_ignore_ascii_case("charset").then(|| value.to_ascii_lowercase())
    });
    match charset.as_deref() {
        Some("utf-8" | "utf8") => true,
        Some(other) => {
            let extends_ascii = ["us-ascii", "iso-8859-", "windows-125"];
            extends_ascii.iter().any(|family| other.starts_with(family)) && body.is_ascii()
        }
        None => {
            essence(media).starts_with("text/")
                || ends_with_one_of(media, &TEXT_TYPES)
                || ends_with_one_of(media, &LATER_TEXT_TYPES)
        }
    }
}
