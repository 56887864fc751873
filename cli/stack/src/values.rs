//! Parses the durations, sizes, build contexts and shell commands of Compose files.

use swarm_model::typed::decimal;

/// `1m30s` in nanoseconds.
pub fn duration(text: &str) -> Option<u64> {
    u64::try_from(swarm_model::duration::parse(text)?.as_nanos()).ok()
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
    decimal(number, 1 << shift)
}

/// A CPU count in nano-CPUs.
pub fn cpus(text: &str) -> Option<u64> {
    decimal(text.strip_prefix('+').unwrap_or(text), 1_000_000_000)
}

/// True if a build context is a directory, and not a URL or another service.
pub fn is_local_context(context: &str) -> bool {
    !context.contains("://")
        && !["git@", "github.com/", "service:"].iter().any(|prefix| context.starts_with(prefix))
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
    let (mut words, mut word, mut in_word, mut quote) = (Vec::new(), String::new(), false, None);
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
                // Compose reads `\n` and `\t` as control characters.
                has_unportable_escape |= matches!(next, 'n' | 't');
                word.push(next);
                in_word = true;
            }
            (None, '\'' | '"') => {
                quote = Some(character);
                in_word = true;
            }
            (None, _) if character.is_whitespace() => {
                if in_word {
                    words.push(std::mem::take(&mut word));
                }
                in_word = false;
            }
            _ => {
                has_shell_syntax |= quote.is_none()
                    && (";&|<>`".contains(character) || (character == '$' && rest.peek() == Some(&'(')));
                word.push(character);
                in_word = true;
            }
        }
    }
    if in_word {
        words.push(word);
    }
    quote.is_none().then_some(Words { words, has_shell_syntax, has_unportable_escape })
}

/// True for an unquoted YAML scalar that Compose would parse and then spell differently, such as `022`, `3.10` or `True`.
pub fn is_respelled_by_compose(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let has_leading_zero = |digits: &str| digits.len() > 1 && digits.starts_with('0');
    let is_respelled_number = match text.split_once('.') {
        Some((integer, fraction)) => {
            is_digits(integer)
                && is_digits(fraction)
                && (fraction.ends_with('0') || has_leading_zero(integer))
        }
        None if is_digits(text) => has_leading_zero(text),
        None => {
            let has_exponent =
                text.split_once(['e', 'E']).is_some_and(|(base, power)| is_digits(base) && is_digits(power));
            let has_underscores = text.split('_').all(is_digits);
            let is_date = text.split('-').map(str::len).eq([4, 2, 2]) && text.split('-').all(is_digits);
            has_exponent || has_underscores || is_date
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
