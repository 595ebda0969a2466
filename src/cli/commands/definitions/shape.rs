//! Limits the shape of a file before it is parsed. The parser takes about 100 bytes for each token and 1 KiB for each
//! table, of which two bytes of text can make one.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::source::Fault;
use crate::types::limits::{DEFINITIONS_TABLES_MAX, DEFINITIONS_TOKENS_MAX};

pub const SPLIT_HINT: &str = "split it into several files, such as one for each team";
/// How much of two headings is compared, at each dot. It holds any valid heading.
const SHARED_BYTES_MAX: usize = 512;

/// Refuses a text with too many tokens or tables. It need not be valid TOML.
pub fn check(text: &str) -> Result<(), Fault> {
    let mut tables = 0;
    // A heading adds no table for the beginning that it shares with the heading before it.
    let mut shared = "";
    let mut heading_at = None;
    let mut depth = 0_usize;
    let mut begins_line = true;
    for (count, token) in Source::new(text).lex().enumerate() {
        let (kind, at) = (token.kind(), token.span().start());
        match kind {
            TokenKind::LeftSquareBracket if begins_line && depth == 0 => heading_at = Some(at),
            TokenKind::LeftSquareBracket => depth += 1,
            TokenKind::LeftCurlyBracket => (depth, tables) = (depth + 1, tables + 1),
            TokenKind::Dot => {
                let path = heading_at.filter(|_| depth == 0).and_then(|start| text.get(start..=at));
                let path = path.filter(|path| path.len() <= SHARED_BYTES_MAX);
                tables += usize::from(!path.is_some_and(|path| shared.starts_with(path)));
            }
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket if depth > 0 => depth -= 1,
            TokenKind::RightSquareBracket | TokenKind::Newline => {
                if let Some(start) = heading_at.take() {
                    let heading = text.get(start..at).unwrap_or_default();
                    // Each `[[heading]]` begins new tables.
                    shared = if heading.ends_with(']') { "" } else { heading };
                    tables += 1;
                }
            }
            _ => {}
        }
        begins_line = kind == TokenKind::Newline || (begins_line && kind == TokenKind::Whitespace);
        let excess = if tables > DEFINITIONS_TABLES_MAX {
            format!("{DEFINITIONS_TABLES_MAX} tables")
        } else if count >= DEFINITIONS_TOKENS_MAX && kind != TokenKind::Eof {
            format!("{DEFINITIONS_TOKENS_MAX} words, signs, spaces and line ends")
        } else {
            continue;
        };
        return Err(Fault::new(Some(at), &format!("the file has more than {excess}"), SPLIT_HINT));
    }
    Ok(())
}
