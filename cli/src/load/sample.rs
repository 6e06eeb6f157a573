//! One line of the Prometheus or `OpenMetrics` text format.

use std::borrow::Cow;

/// Timestamps below this are seconds, as in `OpenMetrics`. As milliseconds they would be in 1973.
const SECONDS_MAX: f64 = 1e11;

/// One sample of a Prometheus scrape: a metric's name, labels, value and optional timestamp.
#[derive(Debug, PartialEq)]
pub(super) struct Sample<'a> {
    pub(super) name: Cow<'a, str>,
    labels: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    pub(super) value: f64,
    pub(super) time_ms: Option<u64>,
}

impl<'a> Sample<'a> {
    /// Parses a line; `None` if it is not a sample.
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let mut rest = line;
        let mut name = word(&mut rest);
        let mut labels = Vec::new();
        if skip(&mut rest, '{') {
            while !skip(&mut rest, '}') {
                let label = quoted(&mut rest).or_else(|| word(&mut rest))?;
                if skip(&mut rest, '=') {
                    labels.push((label, quoted(&mut rest)?));
                } else if name.replace(label).is_some() {
                    // The name may be among the labels instead, but not in both places.
                    return None;
                }
                if !skip(&mut rest, ',') && !rest.trim_start().starts_with('}') {
                    return None;
                }
            }
        }
        // An exemplar may follow.
        let mut numbers = rest.split('#').next()?.split_whitespace();
        let value = numbers.next()?.parse().ok()?;
        let time: Option<f64> = numbers.next().map(str::parse).transpose().ok()?;
        let time_ms = time.map(|time| if time < SECONDS_MAX { time * 1e3 } else { time });
        numbers.next().is_none().then_some(Self {
            name: name?,
            labels,
            value,
            time_ms: time_ms.map(|time| time as u64),
        })
    }

    /// The value of a label. An empty label counts as missing.
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        let (_, value) = self.labels.iter().find(|(label, _)| label == name)?;
        (!value.is_empty()).then_some(value)
    }
}

/// Returns the name of the metric in a line. Parses the whole line only if the name is inside the
/// braces with the labels.
pub(super) fn metric_name(line: &str) -> Option<Cow<'_, str>> {
    word(&mut &*line).or_else(|| Some(Sample::parse(line)?.name))
}

/// Skips blanks and this character; returns whether it was there.
fn skip(rest: &mut &str, expected: char) -> bool {
    let after = rest.trim_start().strip_prefix(expected);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

fn word<'a>(rest: &mut &'a str) -> Option<Cow<'a, str>> {
    let text = rest.trim_start();
    let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':';
    let (word, after) = text.split_at(text.find(is_end).unwrap_or(text.len()));
    *rest = after;
    (!word.is_empty()).then_some(word.into())
}

fn quoted<'a>(rest: &mut &'a str) -> Option<Cow<'a, str>> {
    let text = rest.trim_start().strip_prefix('"')?;
    let (plain, after) = text.split_at(text.find(['"', '\\'])?);
    let mut value = Cow::Borrowed(plain);
    let mut chars = after.chars();
    loop {
        let next = match chars.next()? {
            '"' => break,
            '\\' => match chars.next()? {
                'n' => '\n',
                escaped => escaped,
            },
            other => other,
        };
        value.to_mut().push(next);
    }
    *rest = chars.as_str();
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_is_the_same_in_every_allowed_form() {
        let expected = Sample::parse(r#"up{a="x",b="y"} 1.5 1700000000500"#).unwrap();
        assert_eq!(expected.label("b"), Some("y"));
        assert_eq!(expected.time_ms, Some(1_700_000_000_500));
        for line in [
            r#"up{a="x", b="y"} 1.5 1700000000500"#,
            "\tup { a = \"x\" ,\tb = \"y\" , }\t15e-1\t1700000000500 ",
            r#"up{a="x",b="y",}1.5 1700000000.5"#,
            r#"{"up", "a"="x", b="y"} +1.5 1700000000500"#,
            r#"{a="x",b="y","up"} 1.5 1700000000.5 # {trace="1"} 1 2"#,
        ] {
            assert_eq!(Sample::parse(line).as_ref(), Some(&expected), "{line}");
            assert_eq!(metric_name(line).as_deref(), Some("up"), "{line}");
        }
    }

    #[test]
    fn label_values_keep_separators_and_escapes() {
        let sample = Sample::parse(r#"up{a="} 1, # \"\\\n",b=""} 2"#).unwrap();
        assert_eq!(sample.label("a"), Some("} 1, # \"\\\n"));
        assert_eq!((sample.label("b"), sample.value), (None, 2.0));
    }

    #[test]
    fn malformed_lines_are_rejected() {
        for line in [
            "up{a=\"x\"}",
            "up{a=\"x\" b=\"y\"} 1",
            "up{a=x} 1",
            "up{a=\"x} 1",
            "up{\"down\"} 1",
            "up 1,5",
            "up 1 2 3",
            "{} 1",
        ] {
            assert_eq!(Sample::parse(line), None, "{line}");
        }
    }
}
