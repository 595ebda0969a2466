//! The headers of W3C Trace Context, which an event carries as attributes of the same names.

/// The header that names a trace and a span in it.
pub const PARENT: &str = "traceparent";
/// The header with what tracing systems add. It means nothing without [`PARENT`].
pub const STATE: &str = "tracestate";
/// The longest value of either. A longer one is not passed on.
pub const BYTES_MAX: usize = 2048;

/// Whether a text is `VERSION-TRACE-SPAN-FLAGS`. Versions after 00 may have further parts.
pub fn is_parent(text: &str) -> bool {
    let is_hex = |part: &str, digits: usize| {
        part.len() == digits && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    };
    let is_id = |part: &str, digits| is_hex(part, digits) && part.bytes().any(|byte| byte != b'0');
    let parts: Vec<&str> = text.splitn(5, '-').collect();
    let [version, trace, span, flags, ref rest @ ..] = parts[..] else { return false };
    is_state(text)
        && (is_hex(version, 2) && version != "ff" && (version != "00" || rest.is_empty()))
        && (is_id(trace, 32) && is_id(span, 16) && is_hex(flags, 2))
}

/// Whether a text can be the value of [`STATE`].
pub fn is_state(text: &str) -> bool {
    (1..=BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_well_formed_parent_is_one() {
        let (trace, span) = ("1f".repeat(16), "2e".repeat(8));
        for (text, is_valid) in [
            (format!("00-{trace}-{span}-01"), true),
            (format!("01-{trace}-{span}-01-more"), true),
            (format!("00-{trace}-{span}-01-more"), false),
            (format!("01-{trace}-{span}-01-\r\nx: 1"), false),
            (format!("ff-{trace}-{span}-01"), false),
            (format!("00-{}-{span}-01", "0".repeat(32)), false),
            (format!("00-{trace}-{span}"), false),
        ] {
            assert_eq!(is_parent(&text), is_valid, "{text}");
        }
    }
}
