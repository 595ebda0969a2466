//! Parses tokens into a tree, by recursive descent.
//!
//! ```text
//! logic      = comparison { (AND | OR | XOR) comparison }
//! comparison = sum { (= | != | <> | < | <= | > | >=) sum }
//! sum        = product { (+ | -) product }
//! product    = test { (* | / | %) test }
//! test       = unary { [NOT] LIKE text | [NOT] IN list | [NOT] IN place }
//! unary      = NOT unary | - unary | EXISTS place | literal | name list | place | ( logic )
//! place      = name { . name | [ text ] | [ integer ] }
//! ```

use super::functions::Function;
use super::hints;
use super::lexer::{self, Token};
use super::like::Pattern;
use super::limits::{DEPTH_MAX, FILTER_BYTES_MAX, TEXT_SCANS_MAX, WILDCARD_RUN_MAX};
use super::parse_error::ParseError;
use super::syntax::{
    Arithmetic, Comparison, Expr, Kind, List, Logic, Place, Reference, Segment, Span,
};
use super::value::Value;

const LOGIC: [(&str, Logic); 3] = [("AND", Logic::And), ("OR", Logic::Or), ("XOR", Logic::Xor)];
const COMPARISONS: [(&str, Comparison); 7] = [
    ("=", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<>", Comparison::NotEqual),
    ("<", Comparison::Less),
    ("<=", Comparison::LessOrEqual),
    (">", Comparison::Greater),
    (">=", Comparison::GreaterOrEqual),
];
const SUM: [(&str, Arithmetic); 2] = [("+", Arithmetic::Add), ("-", Arithmetic::Subtract)];
const PRODUCT: [(&str, Arithmetic); 3] =
    [("*", Arithmetic::Multiply), ("/", Arithmetic::Divide), ("%", Arithmetic::Remainder)];
const KEYWORDS: [&str; 9] = ["AND", "OR", "XOR", "NOT", "LIKE", "IN", "EXISTS", "TRUE", "FALSE"];

type Parsed<T = Expr> = Result<T, ParseError>;

pub(super) fn parse(text: &str) -> Parsed {
    if text.len() > FILTER_BYTES_MAX {
        let start = text.floor_char_boundary(FILTER_BYTES_MAX);
        let cause =
            format!("the filter has {} bytes, and the limit is {FILTER_BYTES_MAX}", text.len());
        let hint = "shorten it: x IN ('a', 'b') takes less room than x = 'a' OR x = 'b'";
        return Err(ParseError::new(text, Span { start, end: start }, &cause, hint));
    }
    let mut parser = Parser { text, tokens: lexer::tokens(text)?, at: 0, depth: 0, scans: 0 };
    if *parser.token() == Token::End {
        let hint = "write a condition such as region = 'eu', or leave the filter out";
        return Err(parser.error(parser.span(), "the filter is empty", hint));
    }
    let root = parser.logic()?;
    match parser.token() {
        Token::End => Ok(root),
        _ => Err(parser.unexpected("an operator", hints::AFTER_VALUE)),
    }
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(Token, Span)>,
    at: usize,
    depth: usize,
    /// The operations so far that count against [`TEXT_SCANS_MAX`].
    scans: usize,
}

impl<'a> Parser<'a> {
    fn logic(&mut self) -> Parsed {
        self.chain(&LOGIC, Parser::comparison, Kind::Logic)
    }

    fn comparison(&mut self) -> Parsed {
        let mut left = self.sum()?;
        while let Some(comparison) = self.take_one_of(&COMPARISONS) {
            let (start, right) = (left.span, self.sum()?);
            left = self.node(Kind::Compare(left.into(), comparison, right.into()), start)?;
        }
        Ok(left)
    }

    fn sum(&mut self) -> Parsed {
        self.chain(&SUM, Parser::product, Kind::Arithmetic)
    }

    fn product(&mut self) -> Parsed {
        self.chain(&PRODUCT, Parser::test, Kind::Arithmetic)
    }

    fn chain<T: Copy>(
        &mut self,
        operators: &[(&str, T)],
        operand: fn(&mut Self) -> Parsed,
        kind: impl FnOnce(Box<Expr>, Vec<(T, Expr)>) -> Kind,
    ) -> Parsed {
        let (first, mut rest) = (operand(self)?, Vec::new());
        while let Some(operator) = self.take_one_of(operators) {
            rest.push((operator, operand(self)?));
        }
        let start = first.span;
        if rest.is_empty() { Ok(first) } else { self.node(kind(first.into(), rest), start) }
    }

    fn test(&mut self) -> Parsed {
        let mut operand = self.unary()?;
        loop {
            let (start, negated) = (operand.span, self.take("NOT"));
            let kind = if self.take("LIKE") {
                Kind::Like { operand: operand.into(), pattern: self.pattern()?, negated }
            } else if self.take("IN") {
                self.membership(operand.into(), negated)?
            } else if negated {
                return Err(self.unexpected("LIKE or IN", "write x != y, or NOT (…)"));
            } else {
                return Ok(operand);
            };
            operand = self.node(kind, start)?;
        }
    }

    /// What follows `IN`: values in parentheses, or a path into the body.
    fn membership(&mut self, operand: Box<Expr>, negated: bool) -> Parsed<Kind> {
        let start = self.span();
        if self.source(self.at).eq_ignore_ascii_case("data") {
            self.count_scan(start)?;
            let path = Kind::Read(self.reference("a path", hints::MEMBERSHIP)?);
            return Ok(Kind::InData { operand, list: self.node(path, start)?.into(), negated });
        }
        self.expect("(", hints::MEMBERSHIP)?;
        Ok(Kind::In { operand, list: List::new(self.list()?), negated })
    }

    fn pattern(&mut self) -> Parsed<Box<Pattern>> {
        let Token::Text(text) = self.token() else {
            return Err(self.unexpected("a pattern", "put the pattern in quotes: LIKE 'eu-%'"));
        };
        let Some(pattern) = Pattern::new(text) else {
            let cause =
                format!("'_' is among more than {WILDCARD_RUN_MAX} characters between two '%'");
            return Err(self.error(
                self.span(),
                &cause,
                "shorten it, or write \\_ for an underscore",
            ));
        };
        if pattern.scans() {
            self.count_scan(self.span())?;
        }
        self.at += 1;
        Ok(pattern.into())
    }

    /// One or more expressions and the closing parenthesis.
    fn list(&mut self) -> Parsed<Vec<Expr>> {
        let mut items = vec![self.nested(Parser::logic)?];
        while self.take(",") {
            items.push(self.nested(Parser::logic)?);
        }
        self.expect(")", "separate the values with ',' and end the list with ')'")?;
        Ok(items)
    }

    fn unary(&mut self) -> Parsed {
        let start = self.span();
        let kind = if self.take("(") {
            let inner = self.nested(Parser::logic)?;
            self.expect(")", "close each '(' with ')', and join conditions with AND or OR")?;
            return Ok(Expr { span: self.since(start), in_parentheses: true, ..inner });
        } else if self.take("NOT") {
            Kind::Not(self.nested(Parser::unary)?.into())
        } else if self.take("-") {
            match self.nested(Parser::unary)? {
                Expr { kind: Kind::Literal(Value::Number(number)), .. } => {
                    Kind::Literal(Value::Number(number.negated()))
                }
                operand => Kind::Negate(operand.into()),
            }
        } else {
            self.atom()?
        };
        self.node(kind, start)
    }

    fn atom(&mut self) -> Parsed<Kind> {
        if let Some(value) = self.take_literal() {
            return Ok(Kind::Literal(value));
        }
        if self.take("EXISTS") {
            let in_parentheses = self.take("(");
            let reference = self.reference("a name", "write EXISTS region or EXISTS data.total")?;
            if in_parentheses {
                self.expect(")", "write EXISTS region, with one name")?;
            }
            return Ok(Kind::Exists(reference));
        }
        if self.is_name() && self.source(self.at + 1) == "(" {
            let name = self.span();
            self.count_scan(name)?;
            self.at += 2;
            let arguments = if self.take(")") { Vec::new() } else { self.list()? };
            let function = Function::find(name.of(self.text), arguments.len());
            return Ok(Kind::Call { function, name, arguments });
        }
        self.reference("a value", hints::VALUE).map(Kind::Read)
    }

    fn take_literal(&mut self) -> Option<Value> {
        if self.source(self.at) == "+" && matches!(self.tokens[self.at + 1].0, Token::Number(_)) {
            self.at += 1;
        }
        let value = match self.token() {
            Token::Number(number) => Value::Number(*number),
            Token::Text(text) => Value::text(text.clone()),
            _ => return self.take_one_of(&[("TRUE", true), ("FALSE", false)]).map(Value::Bool),
        };
        self.at += 1;
        Some(value)
    }

    fn reference(&mut self, expected: &str, hint: &str) -> Parsed<Reference> {
        if !self.is_name() {
            return Err(self.unexpected(expected, hint));
        }
        let (start, name) = (self.span(), self.source(self.at));
        self.at += 1;
        let mut path = Vec::new();
        while let Some(segment) = self.segment()? {
            path.push(segment);
        }
        let span = self.since(start);
        let place = match (name.to_ascii_lowercase().as_str(), path.as_slice()) {
            (_, []) => Place::attribute(name),
            ("data", _) => Place::Data(path),
            ("fields", [Segment::Key(key)]) => Place::Field(key.clone()),
            ("header", [Segment::Key(key)]) => Place::Header(key.clone()),
            ("event", [Segment::Key(key)]) if key.eq_ignore_ascii_case("size") => Place::Size,
            ("event", [Segment::Key(key)]) if key.eq_ignore_ascii_case("priority") => {
                Place::Priority
            }
            _ => return Err(hints::unknown_path(self.text, span, name)),
        };
        Ok(Reference { place, span })
    }

    fn segment(&mut self) -> Parsed<Option<Segment>> {
        if self.take(".") {
            if *self.token() != Token::Word {
                return Err(self.unexpected("a key", hints::SEGMENT));
            }
            self.at += 1;
            return Ok(Some(Segment::Key(self.source(self.at - 1).into())));
        }
        if !self.take("[") {
            return Ok(None);
        }
        let sign = if self.take("-") { -1 } else { 1 };
        let segment = match self.token() {
            Token::Text(key) if sign == 1 => Segment::Key(key.as_str().into()),
            Token::Number(index) if index.is_integer() => Segment::Index(sign * index.saturated()),
            _ => return Err(self.unexpected("an index or a key in quotes", hints::SEGMENT)),
        };
        self.at += 1;
        self.expect("]", hints::SEGMENT)?;
        Ok(Some(segment))
    }

    /// Parses what is inside another expression. The limit keeps the stack of the parser small.
    fn nested(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        if self.depth == DEPTH_MAX {
            return Err(self.too_deep(self.span()));
        }
        self.depth += 1;
        let inner = parse(self);
        self.depth -= 1;
        inner
    }

    /// Ends an expression. The limit keeps the stack of the evaluator small.
    fn node(&self, kind: Kind, start: Span) -> Parsed {
        let expr = Expr::new(kind, self.since(start));
        if expr.height > DEPTH_MAX { Err(self.too_deep(expr.span)) } else { Ok(expr) }
    }

    fn too_deep(&self, span: Span) -> ParseError {
        let cause = format!("the filter is nested more than {DEPTH_MAX} levels deep");
        self.error(span, &cause, "remove parentheses: a OR b OR c is one level, however long")
    }

    fn count_scan(&mut self, span: Span) -> Parsed<()> {
        self.scans += 1;
        if self.scans <= TEXT_SCANS_MAX {
            return Ok(());
        }
        let cause = format!(
            "the filter costs too much: it has more than {TEXT_SCANS_MAX} function calls, lists of \
             the body and patterns such as '%text%'"
        );
        Err(self.error(span, &cause, "use IN for a list of values, or split it among proxies"))
    }

    fn token(&self) -> &Token {
        &self.tokens[self.at].0
    }

    fn span(&self) -> Span {
        self.tokens[self.at].1
    }

    /// From `start` to the last token that was taken.
    fn since(&self, start: Span) -> Span {
        start.to(self.tokens[self.at - 1].1)
    }

    /// The text of a token, with its quotes.
    fn source(&self, at: usize) -> &'a str {
        self.tokens.get(at).map_or("", |(_, span)| span.of(self.text))
    }

    fn is_name(&self) -> bool {
        let is_keyword = KEYWORDS.iter().any(|k| k.eq_ignore_ascii_case(self.source(self.at)));
        *self.token() == Token::Word && !is_keyword
    }

    /// Takes the next token if it is this keyword or symbol.
    fn take(&mut self, expected: &str) -> bool {
        let is_next = self.source(self.at).eq_ignore_ascii_case(expected);
        self.at += usize::from(is_next);
        is_next
    }

    fn take_one_of<T: Copy>(&mut self, options: &[(&str, T)]) -> Option<T> {
        options.iter().find(|(text, _)| self.take(text)).map(|(_, option)| *option)
    }

    fn expect(&mut self, symbol: &str, hint: &str) -> Parsed<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.unexpected(&format!("'{symbol}'"), hint)) }
    }

    fn unexpected(&self, expected: &str, hint: &str) -> ParseError {
        let previous = self.at.checked_sub(1).map_or("", |at| self.source(at));
        hints::unexpected(self.text, self.span(), previous, expected, hint)
    }

    fn error(&self, span: Span, cause: &str, hint: &str) -> ParseError {
        ParseError::new(self.text, span, cause, hint)
    }
}
