//! Writes a text so that a chat shows it as it is. No name or log line in it can mention anybody, or become a link or formatting.

use alloc::format;
use alloc::string::String;

const ZERO_WIDTH_SPACE: char = '\u{200b}';
/// Discord rejects more than 2,000 characters, which it counts in UTF-16.
const MAX_DISCORD_BYTES: usize = 1_980;

/// Also for Mattermost. Both read `<!channel>` and `<@user>` even in a code block.
pub fn for_slack(text: &str) -> String {
    code_block(&inert(text).replace('<', "&lt;"))
}

pub fn for_discord(text: &str) -> String {
    let text = inert(text);
    code_block(text.get(..text.floor_char_boundary(MAX_DISCORD_BYTES)).unwrap_or_default())
}

fn code_block(text: &str) -> String {
    format!("```\n{text}\n```")
}

/// Breaks up mentions, and whatever could end the code block. An `@` inside a word stays, because a fix may contain `root@host`.
fn inert(text: &str) -> String {
    let mut inert = String::with_capacity(text.len());
    let mut before = ' ';
    for character in text.chars() {
        if character == '`' && before == '`' {
            inert.push(ZERO_WIDTH_SPACE);
        }
        inert.push(character);
        if character == '@' && !before.is_ascii_alphanumeric() {
            inert.push(ZERO_WIDTH_SPACE);
        }
        before = character;
    }
    inert
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_mention_anybody_or_leave_its_code_block() {
        let text = "``` @everyone <!channel> <@U123> (@here) ssh root@h1 && true";
        for shown in [for_slack(text), for_discord(text)] {
            let inside = shown.strip_prefix("```\n").unwrap().strip_suffix("\n```").unwrap();
            assert!(
                ["``", "@everyone", "@here", "@U123"].iter().all(|bad| !inside.contains(bad)),
                "{inside}"
            );
            assert!(inside.ends_with("ssh root@h1 && true"));
        }
        assert!(!for_slack(text).contains('<'));
    }

    #[test]
    fn discord_gets_at_most_2000_characters() {
        for text in ["@ ".repeat(2_000), "😀".repeat(2_000), "x".repeat(3_000)] {
            assert!(for_discord(&text).encode_utf16().count() <= 2_000);
        }
    }
}
