//! The text of a stream of server-sent events.

use serde::Serialize;

use super::id::MessageId;

/// Messages that are sent together.
#[derive(Debug, Default)]
pub struct Text(String);

impl Text {
    /// Adds a message with `data` as one line of JSON. Without `name` its type is `message`.
    pub fn message(&mut self, name: Option<&str>, id: Option<MessageId>, data: &impl Serialize) {
        if let Some(name) = name {
            self.0 += &format!("event: {name}\n");
        }
        if let Some(id) = id {
            self.0 += &format!("id: {id}\n");
        }
        self.0 += "data: ";
        // These types always serialize.
        self.push_json(&serde_json::to_string(data).unwrap_or_default());
        self.0 += "\n\n";
    }

    /// Adds a comment. No empty line follows it, which some libraries would take for a message.
    pub fn keep_alive(&mut self) {
        self.0 += ": keep-alive\n";
    }

    /// JSON may have the line breaks of Unicode in its strings, and some readers split lines there.
    fn push_json(&mut self, json: &str) {
        if json.is_ascii() {
            return self.0.push_str(json);
        }
        for c in json.chars() {
            match c {
                '\u{85}' | '\u{2028}' | '\u{2029}' => self.0 += &format!("\\u{:04x}", u32::from(c)),
                _ => self.0.push(c),
            }
        }
    }

    pub fn into_bytes(self) -> bytes::Bytes {
        self.0.into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::adapters::http::event::CloudEvent;
    use crate::types::Event;

    proptest! {
        #[test]
        fn no_text_of_an_event_leaves_its_line(
            text in "[\r\n\u{b}\u{c}\u{1c}\u{85}\u{2028}\u{2029}\"\\\\a-z: é]{0,20}",
            space in "[\r\n ]{0,3}",
        ) {
            let quoted = serde_json::to_string(&text).unwrap();
            let json = format!(
                r#"{{"specversion":"1.0","id":"1","source":"/","type":"t","data":[{space}{quoted}{space}]}}"#
            );
            let mut event = Event::from_cloud_event(json.as_bytes()).unwrap();
            event.header.name.clone_from(&text);
            let mut out = Text::default();
            out.message(None, Some(MessageId::bare(7)), &CloudEvent::new(&event.encode().unwrap(), 7, "/"));
            let data = out.0.strip_prefix("id: 7\ndata: ").unwrap().strip_suffix("\n\n").unwrap();
            let is_break = |c| "\r\n\u{b}\u{c}\u{1c}\u{85}\u{2028}\u{2029}".contains(c);
            prop_assert!(!data.contains(is_break), "{:?}", data);
            let read: serde_json::Value = serde_json::from_str(data).unwrap();
            prop_assert_eq!(read["data"][0].as_str(), Some(text.as_str()));
        }
    }
}
