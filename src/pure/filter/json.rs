//! Paths into a JSON text (RFC 8259), without building its values.
//!
//! One pass checks the text and lists where each key and value is. It does not recurse, so nesting
//! has no limit. Every filter then follows its paths through that list.

use std::borrow::Cow;

use super::number::Number;
use super::syntax::Segment;
use super::value::Scalar;

/// The steps of passing over one key or value.
const NODE_STEPS: usize = 2;
/// The steps for each byte of a number, or of a string with escapes.
const DECODE_STEPS: usize = 2;
const NO_PARENT: u32 = u32::MAX;

/// A valid JSON text.
#[derive(Debug)]
pub(super) struct Document<'a> {
    text: &'a str,
    /// Keys and values in the order of the text.
    nodes: Vec<Node>,
}

#[derive(Debug, Clone, Copy)]
struct Node {
    start: u32,
    end: u32,
    /// The node after this one and all that it contains. While an array or object is being
    /// scanned, its parent.
    next: u32,
    has_escapes: bool,
}

/// A value in a [`Document`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Json<'d> {
    document: &'d Document<'d>,
    at: usize,
}

impl<'a> Document<'a> {
    /// Returns `None` unless the text is one JSON value.
    pub fn scan(text: &'a str) -> Option<Document<'a>> {
        u32::try_from(text.len()).ok()?;
        let nodes = Vec::with_capacity((text.len() / 6).min(4096) + 4);
        let mut scanner = Scanner { bytes: text.as_bytes(), at: 0, nodes, open: NO_PARENT };
        scanner.document()?;
        Some(Document { text, nodes: scanner.nodes })
    }

    /// The value at a path; `None` if it is absent or `null`.
    pub fn find(&self, path: &[Segment], steps: &mut usize) -> Option<Json<'_>> {
        let root = Json { document: self, at: 0 };
        let found = path.iter().try_fold(root, |json, segment| match segment {
            Segment::Key(key) => json.member(key, steps),
            Segment::Index(index) => json.element(*index, steps),
        });
        found.filter(|json| json.first_byte() != b'n')
    }
}

impl<'d> Json<'d> {
    /// The value. That of an array or object is its JSON text.
    pub fn scalar(self, steps: &mut usize) -> Scalar<'d> {
        match self.first_byte() {
            b'"' => Scalar::Text(self.string(steps)),
            b't' => Scalar::Bool(true),
            b'f' => Scalar::Bool(false),
            b'[' | b'{' => Scalar::text(self.text()),
            _ => {
                *steps += DECODE_STEPS * self.text().len();
                Number::parse(self.text()).map_or(Scalar::text(self.text()), Scalar::Number)
            }
        }
    }

    /// The number of elements, if this is an array.
    pub fn array_len(self, steps: &mut usize) -> Option<usize> {
        let count = (self.first_byte() == b'[').then(|| self.children().count())?;
        *steps += NODE_STEPS * count;
        Some(count)
    }

    /// Whether an element has the type and the value of `wanted`, if this is an array.
    pub fn contains(self, wanted: &Scalar, steps: &mut usize) -> Option<bool> {
        let is_wanted = |element: Json| {
            *steps += 4 * NODE_STEPS + wanted.text_len().min(element.text().len()) / 8;
            let has_same_type = match element.first_byte() {
                b'"' => matches!(wanted, Scalar::Text(_)),
                b'[' | b'{' | b'n' => false,
                _ => !matches!(wanted, Scalar::Text(_)),
            };
            has_same_type && element.scalar(steps) == *wanted
        };
        (self.first_byte() == b'[').then(|| self.children().any(is_wanted))
    }

    /// Of two members with the same key the last counts, as in most JSON parsers.
    fn member(self, key: &str, steps: &mut usize) -> Option<Json<'d>> {
        if self.first_byte() != b'{' {
            return None;
        }
        let (mut children, mut found) = (self.children(), None);
        while let (Some(name), Some(value)) = (children.next(), children.next()) {
            *steps += 2 * NODE_STEPS;
            let Node { start, end, has_escapes, .. } = name.node();
            if has_escapes || (end - start) as usize == key.len() + 2 {
                *steps += 8 + key.len() / 16;
                found = if name.string(steps) == key { Some(value) } else { found };
            }
        }
        found
    }

    fn element(self, index: i64, steps: &mut usize) -> Option<Json<'d>> {
        if self.first_byte() != b'[' {
            return None;
        }
        let from = if index < 0 { self.array_len(steps)? as i64 } else { 0 };
        let index = usize::try_from(from + index).ok()?;
        self.children().inspect(|_| *steps += NODE_STEPS).nth(index)
    }

    fn children(self) -> impl Iterator<Item = Json<'d>> {
        let (mut at, end) = (self.at + 1, self.node().next as usize);
        std::iter::from_fn(move || {
            let child = (at < end).then_some(Json { at, ..self })?;
            at = child.node().next as usize;
            Some(child)
        })
    }

    fn string(self, steps: &mut usize) -> Cow<'d, str> {
        let quoted = self.text();
        let inner = &quoted[1..quoted.len() - 1];
        if !self.node().has_escapes {
            return inner.into();
        }
        *steps += 32 + DECODE_STEPS * inner.len();
        unescape(inner).into()
    }

    fn node(self) -> Node {
        self.document.nodes[self.at]
    }

    pub fn text(self) -> &'d str {
        &self.document.text[self.node().start as usize..self.node().end as usize]
    }

    fn first_byte(self) -> u8 {
        self.document.text.as_bytes()[self.node().start as usize]
    }
}

/// Decodes the escapes of a checked string. Half of a surrogate pair becomes U+FFFD.
fn unescape(escaped: &str) -> String {
    let mut text = String::with_capacity(escaped.len());
    let mut chars = escaped.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            text.push(c);
            continue;
        }
        let mut rest = &escaped[escaped.len() - chars.as_str().len() - 1..];
        let units = std::iter::from_fn(|| {
            let unit = u16::from_str_radix(rest.strip_prefix("\\u")?.get(..4)?, 16).ok()?;
            rest = &rest[6..];
            Some(unit)
        });
        match chars.next() {
            Some('u') => {
                let decoded = char::decode_utf16(units);
                text.extend(decoded.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
                chars = rest.chars();
            }
            Some('b') => text.push('\u{8}'),
            Some('f') => text.push('\u{c}'),
            Some('n') => text.push('\n'),
            Some('r') => text.push('\r'),
            Some('t') => text.push('\t'),
            itself => text.extend(itself),
        }
    }
    text
}

/// Its methods return `None` for text that is not JSON.
struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
    nodes: Vec<Node>,
    /// The innermost array or object that has not ended.
    open: u32,
}

impl Scanner<'_> {
    fn document(&mut self) -> Option<()> {
        // The byte that ends the open array or object; 0 outside of any.
        let (mut closer, mut depth) = (0, 0);
        loop {
            if closer == b'}' {
                (self.peek()? == b'"').then_some(())?;
                self.string()?;
                (self.peek()? == b':').then(|| self.at += 1)?;
            }
            match self.peek()? {
                b'"' => self.string()?,
                opener @ (b'[' | b'{') => {
                    (closer, depth) = (opener + 2, depth + 1);
                    self.begin();
                    // Ends early what can no longer be closed, which bounds the list of nodes.
                    (depth <= self.bytes.len() - self.at).then_some(())?;
                    if self.peek()? != closer {
                        continue;
                    }
                }
                _ => self.word_or_number()?,
            }
            while depth > 0 && self.peek()? == closer {
                (closer, depth) = (self.end(), depth - 1);
            }
            if depth == 0 {
                return self.peek().is_none().then_some(());
            }
            (self.peek()? == b',').then(|| self.at += 1)?;
        }
    }

    /// The next byte that is not whitespace.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.bytes.get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn begin(&mut self) {
        let parent = std::mem::replace(&mut self.open, self.nodes.len() as u32);
        self.nodes.push(Node { start: self.at as u32, end: 0, next: parent, has_escapes: false });
        self.at += 1;
    }

    /// Ends the open array or object, and returns the byte that ends its parent.
    fn end(&mut self) -> u8 {
        self.at += 1;
        let next = self.nodes.len() as u32;
        let node = &mut self.nodes[self.open as usize];
        node.end = self.at as u32;
        self.open = std::mem::replace(&mut node.next, next);
        self.nodes.get(self.open as usize).map_or(0, |node| self.bytes[node.start as usize] + 2)
    }

    #[inline]
    fn push(&mut self, end: usize, has_escapes: bool) {
        let next = self.nodes.len() as u32 + 1;
        self.nodes.push(Node { start: self.at as u32, end: end as u32, next, has_escapes });
        self.at = end;
    }

    #[inline(always)]
    fn string(&mut self) -> Option<()> {
        let (mut at, mut has_escapes) = (self.at + 1, false);
        loop {
            at = skip_plain(self.bytes, at);
            match self.bytes[at..] {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => at += 2,
                [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => {
                    at += 6;
                }
                _ => return None,
            }
            has_escapes = true;
        }
        self.push(at + 1, has_escapes);
        Some(())
    }

    fn word_or_number(&mut self) -> Option<()> {
        let rest = match &self.bytes[self.at..] {
            [b't', b'r', b'u', b'e', rest @ ..]
            | [b'f', b'a', b'l', b's', b'e', rest @ ..]
            | [b'n', b'u', b'l', b'l', rest @ ..] => rest,
            [b'-', number @ ..] | number => skip_number(number)?,
        };
        self.push(self.bytes.len() - rest.len(), false);
        Some(())
    }
}

fn skip_number(bytes: &[u8]) -> Option<&[u8]> {
    fn skip_digits(bytes: &[u8]) -> Option<&[u8]> {
        let count = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then(|| &bytes[count..])
    }
    let mut rest = if let [b'0', rest @ ..] = bytes { rest } else { skip_digits(bytes)? };
    if let [b'.', fraction @ ..] = rest {
        rest = skip_digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
            skip_digits(exponent)
        }
        _ => Some(rest),
    }
}

/// The position of the next quote, backslash or control character, or the end.
#[inline]
fn skip_plain(bytes: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // Sets the high bit of the first byte that is below `limit`, and of no byte before it.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    while let Some(chunk) = bytes[at..].first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = equal(b'"') | equal(b'\\') | below(word, 0x20);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at + bytes[at..].iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..0x20)).count()
}
