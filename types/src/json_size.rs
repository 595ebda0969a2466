//! Tells what a JSON text will take in memory, before anything is built from it.

/// A parsed value, and what a request makes of it, such as its result or the reason for its refusal.
const VALUE_BYTES: usize = 320;
/// What the first node of a map takes beyond that.
const OBJECT_BYTES: usize = 384;
/// An error of serde quotes a string of the wrong type, and writes one byte as `\u{7f}`.
const QUOTED_FACTOR: usize = 6;

/// The counts of a JSON text. The text need not be valid, because a parser builds values until it finds the fault.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JsonSize {
    /// The items of all lists and the members of all objects. An empty list or object counts one.
    pub values: usize,
    objects: usize,
    longest_string: usize,
}

impl JsonSize {
    /// Measures a text in one pass, without allocating.
    pub fn of(json: &[u8]) -> JsonSize {
        JsonSize::to_depth(json, usize::MAX)
    }

    /// Leaves out what is inside more than `depth_max` lists and objects, for a parser that keeps that as text.
    pub fn to_depth(json: &[u8], depth_max: usize) -> JsonSize {
        let (mut size, mut depth, mut rest) = (JsonSize::default(), 0_usize, json);
        while let [byte, after @ ..] = rest {
            rest = after;
            match byte {
                b'"' => rest = after_string(after),
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                b',' => {}
                _ => continue,
            }
            if depth <= depth_max {
                size.values += usize::from(matches!(byte, b'[' | b'{' | b','));
                size.objects += usize::from(*byte == b'{');
                size.longest_string = size.longest_string.max(after.len() - rest.len());
            }
        }
        size
    }

    /// What the values take besides the bytes of their strings. It is enough for a `serde_json::Value`.
    pub fn value_bytes(&self) -> usize {
        self.values * VALUE_BYTES + self.objects * OBJECT_BYTES
    }

    /// The most that the parser's error takes.
    pub fn error_bytes(&self) -> usize {
        self.longest_string * QUOTED_FACTOR
    }
}

/// What follows the quote that ends a string.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\')) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_outside_of_strings_and_in_a_text_that_is_cut() {
        for (json, values) in [
            ("7", 0),
            ("[1, 2, 3]", 3),
            (r#"{"a": [1, {"b": 2}], "c": null}"#, 5),
            (r#"["[{,", "\",,", "\\", 1]"#, 4),
            ("[[[[", 4),
            (r#"]]["a,\"#, 1),
        ] {
            assert_eq!(JsonSize::of(json.as_bytes()).values, values, "{json}");
        }
    }

    #[test]
    fn what_lies_deeper_than_asked_is_left_out() {
        let deep = JsonSize::to_depth(br#"{"a": [{"long": [1, 2, 3]}, 2], "b": 1}"#, 2);
        assert_eq!(deep, JsonSize::of(br#"{"a": [1, 2], "b": 1}"#));
    }
}
