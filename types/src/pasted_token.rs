//! Reads a token as people paste it.

/// A token without the quotes around it, and without the `Bearer` of an HTTP header.
///
/// A node's own client token may be any text, so compare that with the whole text first.
pub fn bare_token(pasted: &str) -> &str {
    let text = unquoted(pasted);
    match text.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => unquoted(token),
        _ => text,
    }
}

fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let quotes = [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}'), ('\u{2018}', '\u{2019}')];
    let inner =
        quotes.iter().find_map(|&(open, close)| text.strip_prefix(open)?.strip_suffix(close));
    inner.unwrap_or(text).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_loses_its_quotes_and_bearer_and_nothing_else() {
        for pasted in ["Bearer t", "bearer  t", "'t'", "\"Bearer t\"", "Bearer \u{201c}t\u{201d}"] {
            assert_eq!(bare_token(pasted), "t", "{pasted}");
        }
        for other in ["", "\"", "'t\"", "Bearer", "Bearers t", "a b"] {
            assert_eq!(bare_token(other), other);
        }
    }
}
