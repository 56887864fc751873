//! Parses the durations, sizes and shell commands of Compose files.

use alloc::string::String;
use alloc::vec::Vec;

const NS_PER_S: u64 = 1_000_000_000;

/// `1m30s` in nanoseconds. A number alone is not a duration.
pub fn duration(text: &str) -> Option<u64> {
    let (mut total, mut rest) = (0_u64, text);
    if text == "0" {
        return Some(0);
    }
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let (number, after) = rest.split_at_checked(digits)?;
        let letters = after.bytes().take_while(u8::is_ascii_alphabetic).count();
        let (unit, next) = after.split_at_checked(letters)?;
        let unit = match unit {
            "ns" => 1,
            "us" => 1_000,
            "ms" => 1_000_000,
            "s" => NS_PER_S,
            "m" => 60 * NS_PER_S,
            "h" => 3_600 * NS_PER_S,
            "d" => 86_400 * NS_PER_S,
            _ => return None,
        };
        total = total.checked_add(times(number, unit)?)?;
        rest = next;
    }
    (!text.is_empty()).then_some(total)
}

/// `64M`, `1.5gb` or `1024` in bytes.
pub fn bytes(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let digits = lower.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
    let (number, unit) = lower.split_at_checked(digits)?;
    let unit = unit.trim();
    let shift = match unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b')).unwrap_or(unit) {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        _ => return None,
    };
    times(number, 1 << shift)
}

/// A CPU count in nano-CPUs.
pub fn cpus(text: &str) -> Option<u64> {
    times(text, NS_PER_S)
}

/// A decimal number times `unit`, without rounding errors of floating point.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let has_no_digits = whole.is_empty() && fraction.is_empty();
    if has_no_digits || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // Nine digits are enough for nanoseconds and for nano-CPUs.
    let digits: String = fraction.chars().take(9).collect();
    let denominator = 10_u64.pow(u32::try_from(digits.len()).ok()?);
    let fraction: u64 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
    let fraction = u64::try_from(u128::from(fraction) * u128::from(unit) / u128::from(denominator)).ok()?;
    whole.checked_mul(unit)?.checked_add(fraction)
}

/// A command line, split into words.
pub struct Words {
    pub words: Vec<String>,
    /// It has an operator or a substitution outside quotes, which only a shell would apply.
    pub has_shell_syntax: bool,
    /// It has a backslash that Compose would remove or turn into a control character.
    pub has_unportable_escape: bool,
}

/// Splits a command into words as a shell does. `None` if a quote is not closed.
pub fn words(text: &str) -> Option<Words> {
    let (mut has_shell_syntax, mut has_unportable_escape) = (false, false);
    let (mut words, mut word, mut is_word, mut quote) = (Vec::new(), String::new(), false, None);
    let mut rest = text.chars().peekable();
    while let Some(character) = rest.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None | Some('"'), '\\') => {
                let next = rest.next()?;
                // Between double quotes a backslash has a meaning only before these.
                if quote.is_some() && !matches!(next, '"' | '\\' | '$' | '`') {
                    word.push('\\');
                    has_unportable_escape = true;
                }
                has_unportable_escape |= matches!(next, 'n' | 't');
                word.push(next);
                is_word = true;
            }
            (None, '\'' | '"') => (quote, is_word) = (Some(character), true),
            (None, _) if character.is_whitespace() => {
                if is_word {
                    words.push(core::mem::take(&mut word));
                }
                is_word = false;
            }
            _ => {
                has_shell_syntax |= quote.is_none()
                    && (";&|<>`".contains(character) || (character == '$' && rest.peek() == Some(&'(')));
                word.push(character);
                is_word = true;
            }
        }
    }
    if is_word {
        words.push(word);
    }
    quote.is_none().then_some(Words { words, has_shell_syntax, has_unportable_escape })
}

/// True for an unquoted YAML scalar that Compose would parse and then spell differently, such as `022`, `3.10` or `True`.
pub fn is_respelled_by_compose(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let has_leading_zero = |digits: &str| digits.len() > 1 && digits.starts_with('0');
    let is_respelled_number = match text.split_once('.') {
        Some((whole, fraction)) => {
            is_digits(whole) && is_digits(fraction) && (fraction.ends_with('0') || has_leading_zero(whole))
        }
        None if is_digits(text) => has_leading_zero(text),
        // For example, `1e3`, `1_000` and `2001-01-31`.
        None => {
            let is_number =
                text.split_once(['e', 'E']).is_some_and(|(base, power)| is_digits(base) && is_digits(power))
                    || text.split('_').all(is_digits);
            is_number || (text.split('-').map(str::len).eq([4, 2, 2]) && text.split('-').all(is_digits))
        }
    };
    let has_radix = [("0x", 16), ("0o", 8)].into_iter().any(|(prefix, radix)| {
        text.strip_prefix(prefix).is_some_and(|digits| u64::from_str_radix(digits, radix).is_ok())
    });
    is_respelled_number || has_radix || matches!(text, "True" | "TRUE" | "False" | "FALSE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_sizes_and_cpus_are_parsed_exactly() {
        for (text, expected) in
            [("1m30s", Some(90)), ("10s", Some(10)), ("0", Some(0)), ("10", None), ("", None), ("1y", None)]
        {
            assert_eq!(duration(text), expected.map(|seconds: u64| seconds * NS_PER_S), "{text}");
        }
        assert_eq!(duration("1.5s"), Some(1_500_000_000));
        for (text, expected) in [
            ("64M", Some(64 << 20)),
            ("1.5gb", Some(3 << 29)),
            ("1024", Some(1024)),
            ("16MiB", Some(16 << 20)),
            ("x", None),
            ("1e3", None),
        ] {
            assert_eq!(bytes(text), expected, "{text}");
        }
        assert_eq!(
            [cpus("0.1"), cpus(".5"), cpus("2")],
            [Some(100_000_000), Some(500_000_000), Some(2_000_000_000)]
        );
    }

    #[test]
    fn commands_are_split_as_in_a_shell() {
        let split = |text| words(text).map(|split| split.words.join("|"));
        assert_eq!(
            split(r#"sh -c 'a "b"  c' "d \"e\" \n" f\ g ''"#).as_deref(),
            Some(r#"sh|-c|a "b"  c|d "e" \n|f g|"#)
        );
        assert_eq!(split("sh -c 'open"), None);
        assert_eq!(split("  ").as_deref(), Some(""));
    }
}
