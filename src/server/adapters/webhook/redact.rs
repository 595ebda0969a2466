//! Takes the secret parts of a webhook's URL out of an endpoint's answer.
//!
//! Error pages repeat the request, as in `Cannot POST /hooks/KEY`. Their text goes to logs, reports and
//! dead letters, whose readers may not see the URL's path, query or credentials.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

use crate::types::WebhookUrl;

/// A word of the URL with this many bytes is hidden wherever it stands. A shorter one that may be an
/// ordinary word or number too is hidden only after one of [`SEPARATORS`].
const KEY_BYTES_MIN: usize = 8;
/// What precedes a word in a URL. `;` also ends the HTML entity of a slash.
const SEPARATORS: [char; 9] = ['/', '?', '&', '=', ':', ';', '+', '.', '~'];

/// `text` with `***` for the words of the URL. It compares words, so that escapes do not matter.
pub(super) fn redacted(text: &str, url: &WebhookUrl) -> String {
    let is_separator = |c: char| !(c.is_alphanumeric() || c == '-' || c == '_');
    let decode = |text| percent_decode_str(text).decode_utf8_lossy();
    let whole = url.expose().replacen(&url.authority(), "", 1);
    let parts = whole.split_once("://").map_or("", |(_, rest)| rest);
    let header = url.authorization().unwrap_or_default().replacen("Basic", "", 1);
    let secret = format!("{} {header}", decode(parts)).to_lowercase();
    // JSON escapes the letters that are not ASCII, which splits a word.
    let ascii_words = secret.split(|c: char| is_separator(c) || !c.is_ascii());
    let words: BTreeSet<&str> =
        secret.split(is_separator).chain(ascii_words).filter(|w| !w.is_empty()).collect();

    let mut shown = String::new();
    for mut piece in decode(text).split_inclusive(is_separator) {
        if shown.ends_with('\\')
            && piece.starts_with('u')
            && let Some((escape, rest)) = piece.split_at_checked(5)
        {
            shown += escape;
            piece = rest;
        }
        let word = piece.trim_end_matches(is_separator);
        let may_be_secret = looks_like_key(word) || shown.ends_with(SEPARATORS);
        let is_secret = may_be_secret && words.contains(word.to_lowercase().as_str());
        shown.extend([if is_secret { "***" } else { word }, &piece[word.len()..]]);
    }
    shown
}

/// Whether a word is long, or mixes letters with digits or capitals as no ordinary word does.
fn looks_like_key(word: &str) -> bool {
    let is_odd = |c: char| c.is_ascii_digit() || c.is_uppercase();
    word.len() >= KEY_BYTES_MIN
        || (word.contains(char::is_alphabetic) && word.chars().skip(1).any(is_odd))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_the_url_are_hidden_in_any_escape() {
        let url = "http://ann:pw@shop.test/order/k3y/0a1b-2c3d-4e5f/ZqS%C3%A9CrE?sig=a%2Bb"
            .parse()
            .unwrap();
        for (said, shown) in [
            ("Cannot POST /order/k3y/0a1b-2c3d-4e5f", "Cannot POST /***/***/***"),
            (r#"{"path":"\/order\/K3Y"}"#, r#"{"path":"\/***\/***"}"#),
            ("next=%2Forder%2Fk3y%3Fsig%3Da%2Bb", "next=/***/***?***=***+***"),
            ("&#x2F;k3y", "&#x2F;***"),
            ("unknown key 0a1b-2c3d-4e5f", "unknown key ***"),
            ("unknown key k3y", "unknown key ***"),
            (r"ZqS\u00e9CrE", r"***\u00e9***"),
            ("got Basic YW5uOnB3", "got Basic ***"),
            ("no such order at http://shop.test", "no such order at http://shop.test"),
        ] {
            assert_eq!(redacted(said, &url), shown);
        }
    }
}
