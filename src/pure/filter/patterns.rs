//! Finds type patterns that have the wildcard of SQL or of another broker.

use crate::types::{Code, Rejection, Subscription, TypePattern};

/// The wildcards of AMQP, MQTT and NATS, each of which stands alone between two separators.
const FOREIGN_WILDCARDS: [&str; 3] = ["#", "+", ">"];

/// Refuses such a pattern, because it would filter out all events. One that is `stored` may be repeated.
pub fn check_new_patterns<'a>(
    asked: impl IntoIterator<Item = &'a TypePattern>,
    stored: Option<&Subscription>,
) -> Result<(), Rejection> {
    for pattern in asked {
        let text = pattern.to_string();
        let mut words = text.split(['.', '/', ':']);
        let Some(wildcard) = words.find_map(foreign_wildcard) else { continue };
        if stored.is_some_and(|stored| stored.iter().any(|known| known == pattern)) {
            continue;
        }
        let shown = text.strip_prefix("*::").unwrap_or(&text);
        let message = format!("in the type pattern '{shown}', {wildcard} matches only itself");
        // People paste the hint into a shell.
        let instead = shown.replace(wildcard, "*").replace('\'', r"'\''");
        let hint = format!("write * for any text: '{instead}'");
        return Err(Rejection::new(Code::BadRequest, message).hint(hint));
    }
    Ok(())
}

fn foreign_wildcard(word: &str) -> Option<&str> {
    // Within a word, `%` may begin a percent-encoded byte.
    if word.ends_with('%') { Some("%") } else { FOREIGN_WILDCARDS.contains(&word).then_some(word) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_wildcard_is_refused_unless_it_is_stored() {
        for (text, instead) in [
            ("order.%", "'order.*'"),
            ("order%", "'order*'"),
            ("shop::#", "'shop::*'"),
            ("order.>", "'order.*'"),
            ("o'clock.#", r"'o'\''clock.*'"),
            ("site/+/alarm", "'site/*/alarm'"),
        ] {
            let asked = Subscription::from_iter([text.parse().unwrap()]);
            let refusal = check_new_patterns(asked.iter(), None).unwrap_err();
            assert!(refusal.hint.ends_with(instead), "{refusal:?}");
            assert_eq!(check_new_patterns(asked.iter(), Some(&asked)), Ok(()));
        }
    }

    #[test]
    fn the_same_signs_within_a_word_are_taken() {
        let texts = ["%ALL", "lang.c#", "lang.c++", "a->b", "my%20type", "order.*"];
        let asked = texts.map(|text| text.parse::<TypePattern>().unwrap());
        assert_eq!(check_new_patterns(&asked, None), Ok(()));
    }
}
