//! Merges reasons that differ only in their numbers and names into one text.

/// Merges similar texts into one, in which numbers that differ become ranges. The result ends
/// before the first clause with other differences. Returns `None` if nothing remains, or if the
/// texts do not all have the same number of clauses.
pub(super) fn merged<'a>(texts: impl Iterator<Item = &'a str>) -> Option<String> {
    let texts: Vec<Vec<Vec<&str>>> = texts.map(clauses).collect();
    let (first, rest) = texts.split_first()?;
    if rest.iter().any(|text| text.len() != first.len()) {
        return None;
    }
    let clause = |place: usize| {
        let alike: Vec<_> = texts.iter().filter_map(|text| text.get(place)).collect();
        merged_clause(&alike)
    };
    let merged: Vec<String> = (0..first.len()).map_while(clause).collect();
    let mut text = merged.concat();
    let end = text.trim_end_matches([' ', ';', ':', ',']).len();
    text.truncate(end);
    (!text.is_empty()).then_some(text)
}

/// The words of each clause, which ends with `;` or `:`.
fn clauses(text: &str) -> Vec<Vec<&str>> {
    let clauses = text.split_inclusive("; ");
    let clauses = clauses.flat_map(|clause| clause.split_inclusive(": "));
    let words = clauses.map(|clause| clause.split_inclusive(' ').collect());
    words.collect()
}

fn merged_clause(alike: &[&Vec<&str>]) -> Option<String> {
    let first = alike.first()?;
    if alike.iter().any(|words| words.len() != first.len()) {
        return None;
    }
    let word = |place: usize| {
        let words = alike.iter().filter_map(|words| words.get(place).copied());
        merged_word(&words.collect::<Vec<_>>())
    };
    (0..first.len()).map(word).collect()
}

fn merged_word(words: &[&str]) -> Option<String> {
    let first = words.first()?;
    if words.iter().all(|word| word == first) {
        return Some((*first).to_owned());
    }
    let number = |word: &str| {
        word.trim_end_matches([' ', ',', ';', ':'])
            .parse::<f64>()
            .ok()
    };
    let mut numbered = Vec::new();
    for word in words {
        numbered.push((number(word)?, *word));
    }
    numbered.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    let least = numbered.first()?.1;
    let greatest = numbered.last()?.1;
    Some(format!(
        "{} to {greatest}",
        least.trim_end_matches([' ', ',', ';', ':'])
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differing_numbers_become_ranges_and_other_differences_are_left_out() {
        for (texts, expected) in [
            (&["pinned"][..], Some("pinned")),
            (&["pinned", "pinned"], Some("pinned")),
            (
                &[
                    "too big: 300.5 msg/s, and 7 msg/s are left",
                    "too big: 90.1 msg/s, and 7 msg/s are left",
                    "too big: 1000.0 msg/s, and 9 msg/s are left",
                ],
                Some("too big: 90.1 to 1000.0 msg/s, and 7 to 9 msg/s are left"),
            ),
            (
                &[
                    "colder half; a:1 is the hotter",
                    "colder half; b:1 is the hotter",
                ],
                Some("colder half"),
            ),
            (&["a is hot", "b is hot"], None),
            (&["one: two", "one"], None),
        ] {
            assert_eq!(
                merged(texts.iter().copied()).as_deref(),
                expected,
                "{texts:?}"
            );
        }
    }
}
