//! Each algorithm against a simple or an independent one, and random text against the parser.

use serde_json::Value as Json;

use super::*;
use crate::filter::json::Document;
use crate::filter::like::Pattern;
use crate::filter::number::Number;
use crate::filter::syntax::Segment;
use crate::filter::value::Scalar;

fn random_text(rng: &mut Rng, pieces: &[&str], most: usize) -> String {
    (0..rng.usize(..=most)).map(|_| pick(rng, pieces)).collect()
}

fn like_by_backtracking(pattern: &[char], text: &[char]) -> bool {
    match pattern {
        [] => text.is_empty(),
        ['%', rest @ ..] => (0..=text.len()).any(|at| like_by_backtracking(rest, &text[at..])),
        ['_', rest @ ..] => !text.is_empty() && like_by_backtracking(rest, &text[1..]),
        ['\\', c @ ('%' | '_'), rest @ ..] | [c, rest @ ..] => {
            text.first() == Some(c) && like_by_backtracking(rest, &text[1..])
        }
    }
}

#[test]
fn like_agrees_with_backtracking() {
    for_seeds(20_000, |rng| {
        let pattern = random_text(rng, &["a", "a", "é", "%", "%", "%", "_", "_", "\\"], 7);
        let text = random_text(rng, &["a", "a", "a", "é", "é", "%", "_", "\\"], 8);
        let chars = |text: &str| text.chars().collect::<Vec<_>>();
        let expected = like_by_backtracking(&chars(&pattern), &chars(&text));
        assert_eq!(Pattern::new(&pattern).unwrap().matches(&text), expected, "{text} {pattern}");
    });
}

fn random_json(rng: &mut Rng, depth: u8) -> String {
    let string = |rng: &mut Rng| {
        let pieces = ["a", "b", "é", "\\u0061", "\\n", "\\\\", "\\\"", "\\ud83d\\ude00", "1234567"];
        format!("\"{}\"", random_text(rng, &pieces, 2))
    };
    let count = rng.usize(..4);
    match rng.u8(..if depth == 0 { 2 } else { 5 }) {
        0 => pick(rng, &["true", "false", "null", "0", "-12", "1.5", "25E-2", "-0.5e+1"]).into(),
        1 => string(rng),
        2 => {
            let items: Vec<_> = (0..count).map(|_| random_json(rng, depth - 1)).collect();
            format!("[{} ]", items.join(","))
        }
        _ => {
            let member = |_| format!("{} : {}", string(rng), random_json(rng, depth - 1));
            format!("{{\n{}}}", (0..count).map(member).collect::<Vec<_>>().join(",\t"))
        }
    }
}

fn check_paths(document: &Document, path: &[Segment], expected: &Json) {
    let found = document.find(path, &mut 0).map(|json| json.scalar(&mut 0));
    match (found, expected) {
        (None, _) => assert!(expected.is_null()),
        (Some(Scalar::Text(text)), Json::Array(_) | Json::Object(_)) => {
            assert_eq!(serde_json::from_str::<Json>(&text).unwrap(), *expected);
        }
        (Some(found), Json::Number(number)) => {
            assert_eq!(found.to_string().parse().ok(), number.as_f64());
        }
        (Some(found), _) => assert_eq!(serde_json::to_value(found).unwrap(), *expected),
    }
    let check = |segment, inner| check_paths(document, &[path, &[segment]].concat(), inner);
    for (key, inner) in expected.as_object().into_iter().flatten() {
        check(Segment::Key(key.as_str().into()), inner);
    }
    let items = expected.as_array().map_or(&[][..], Vec::as_slice);
    for (at, inner) in items.iter().enumerate() {
        check(Segment::Index(at as i64), inner);
        check(Segment::Index(at as i64 - items.len() as i64), inner);
    }
}

#[test]
fn json_is_read_as_serde_json_reads_it() {
    for_seeds(3000, |rng| {
        let text = random_json(rng, 3);
        check_paths(&Document::scan(&text).unwrap(), &[], &serde_json::from_str(&text).unwrap());
        for _ in 0..8 {
            let mut chars: Vec<char> = text.chars().collect();
            let at = rng.usize(..chars.len());
            let damage = rng
                .choice("[]{}\",:\\0-.eu \n\0".chars().collect::<Vec<_>>())
                .filter(|_| rng.bool());
            chars.splice(at..at + rng.usize(..2), damage);
            let damaged = String::from_iter(chars);
            let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&damaged).is_ok();
            assert_eq!(Document::scan(&damaged).is_some(), is_json, "{damaged}");
        }
    });
}

#[test]
fn decimals_compute_as_scaled_integers_do() {
    for_seeds(3000, |rng| {
        let mut draw = || {
            let (bits, places) = (rng.u32(..32), rng.u32(..=6));
            let digits = rng.i128(-(1 << bits)..1 << bits);
            (
                Number::parse(&format!("{digits}e-{places}")).unwrap(),
                digits * 10_i128.pow(6 - places),
            )
        };
        let ((a, a_micros), (b, b_micros)) = (draw(), draw());
        let scaled = |digits: i128, places: u32| Number::parse(&format!("{digits}e-{places}"));
        assert_eq!(a.cmp(&b), a_micros.cmp(&b_micros));
        assert_eq!(a.plus(b), scaled(a_micros + b_micros, 6));
        assert_eq!(a.times(b), scaled(a_micros * b_micros, 12));
        assert_eq!(a.remainder(b), a_micros.checked_rem(b_micros).and_then(|r| scaled(r, 6)));
        assert_eq!(a.times(b).unwrap().divided_by(b), (b_micros != 0).then_some(a));
        assert_eq!(Number::parse(&a.to_string()), Some(a));
        let float = f64::from_bits(rng.u64(..));
        let back = Number::of_float(float).map(|number| number.to_string().parse().unwrap());
        assert_eq!(back, float.is_finite().then_some(float));
    });
}

fn random_expression(rng: &mut Rng, depth: u8) -> String {
    let atoms = "a|b|none|id|data|data.a|data.b[-1]|EXISTS a|TRUE|0|3|-2147483648|0.5|1.0e9999|\
        999999999999999999999999999999999999|''|'é😀'|'7'|\"true\"";
    let forms = "(# AND #)|# OR #|# XOR #|NOT #|-#|# = #|(# != #)|# < #|# + #|(# - #)|# * #|# / #|\
        # % #|# LIKE '%_a%'|# NOT IN (#, #)|ABS(#)|INT(#)|BOOL(#)|LENGTH(#)|UPPER(#)|TRIM(#)|\
        LEFT(#, #)|RIGHT(#, #)|SUBSTRING(#, #, #)|CONCAT_WS(#, #, #)|F(#)";
    let options: Vec<&str> =
        if depth == 0 || rng.u8(..4) == 0 { atoms } else { forms }.split('|').collect();
    let form = pick(rng, &options);
    let fill = |c| if c == '#' { random_expression(rng, depth - 1) } else { String::from(c) };
    form.chars().map(fill).collect()
}

#[test]
fn any_text_is_refused_in_words_or_evaluates_and_explains_alike() {
    for_seeds(6000, |rng| {
        let mut chars: Vec<char> = random_expression(rng, 3).chars().collect();
        if rng.u8(..3) == 0 {
            let at = rng.usize(..chars.len());
            chars.splice(
                at..at + rng.usize(..2),
                rng.choice("()[]'\"\\.,-é\n\x1b’".chars().collect::<Vec<_>>()),
            );
        }
        let event =
            event(&[("a", text("12.5")), ("b", types::Value::Int(i64::MIN))], random_json(rng, 2));
        let origin = origin();
        let subject = Subject::new(&event, &origin, 1);
        let error = match Filter::parse_unchecked(&String::from_iter(chars)) {
            Ok(filter) => {
                let (evaluation, mismatch) = (filter.evaluate(&subject), filter.explain(&subject));
                assert_eq!(evaluation.passes(), mismatch.is_none(), "{filter}");
                assert_eq!(evaluation.error, mismatch.and_then(|m| m.error), "{filter}");
                filter.to_string().parse::<Filter>().err()
            }
            Err(error) => Some(error),
        };
        if let Some(error) = error {
            let words = format!("{error}{}{}", error.hint(), error.pointer().replacen('\n', "", 1));
            assert!(!error.hint().is_empty() && !words.contains(char::is_control), "{words}");
        }
    });
}
