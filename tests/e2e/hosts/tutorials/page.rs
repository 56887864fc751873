//! Finds the commands of a Markdown page, and compares their output with the one that the page shows.
//!
//! In a code block, a line that starts with a prompt such as `laptop$` or `host1#` is a command. It continues after a `\`, and to the
//! end of a here-document. The lines up to the next prompt are its output. They must appear in the real output, in this order, and the
//! real output may have more lines. Within a line, everything must be equal except for these:
//!
//! - `…` stands for any text.
//! - An ID, which is a word of eight or more characters with both letters and digits, stands for any word of its length.
//! - A duration or a size stands for any other, and so does an age such as `just now`.
//! - The amount of white space does not matter.

const PROMPTS: [&str; 4] = ["laptop$ ", "host1# ", "host2# ", "host3# "];
const UNITS: &str = "ms s m min h second seconds minute minutes hour hours day days B KiB MiB GiB";
const AMOUNT: &str = "<amount>";
pub const ELLIPSIS: &str = "…";

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Command(Command),
    /// The words of `<!-- test: … -->`, for what the reader does without a command.
    Action(String),
}

#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    pub machine: String,
    pub script: String,
    pub shown: Vec<String>,
}

impl Command {
    /// The first line on the page that the output lacks.
    pub fn missing_line(&self, output: &str) -> Option<&String> {
        let mut lines = output.lines().map(tokens);
        self.shown.iter().filter(|shown| !["", ELLIPSIS].contains(&shown.trim())).find(|shown| {
            let pattern = tokens(shown);
            !lines.any(|line| matches(&pattern, &line))
        })
    }

    pub fn shows(&self, text: &str) -> bool {
        self.shown.iter().any(|line| line.contains(text))
    }

    fn is_incomplete(&self) -> bool {
        self.script.ends_with('\\') || self.script.contains("<<EOF") && !self.script.ends_with("\nEOF")
    }
}

pub fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    for (position, part) in page.split("```").enumerate() {
        if position % 2 == 0 {
            steps.extend(part.lines().filter_map(action));
        } else {
            steps.extend(commands(part).into_iter().map(Step::Command));
        }
    }
    steps
}

fn action(line: &str) -> Option<Step> {
    Some(Step::Action(line.strip_prefix("<!-- test: ")?.strip_suffix(" -->")?.to_owned()))
}

fn commands(block: &str) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    for line in block.lines() {
        let typed = PROMPTS.iter().find_map(|prompt| Some((prompt, line.trim_start().strip_prefix(prompt)?)));
        match (typed, commands.last_mut()) {
            (Some((prompt, script)), _) => commands.push(Command {
                machine: prompt.trim_end_matches(['$', '#', ' ']).to_owned(),
                script: script.to_owned(),
                shown: Vec::new(),
            }),
            (None, Some(last)) if last.is_incomplete() => last.script = format!("{}\n{line}", last.script),
            (None, Some(last)) => last.shown.push(line.to_owned()),
            (None, None) => {}
        }
    }
    commands
}

/// Words, numbers and single other characters. An amount such as `1.5MiB` or `1 min 3 s` is one token.
fn tokens(line: &str) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    for word in words(&line.replace("just now", "0 seconds ago")) {
        let is_unit_of_last = is_unit(&word) && tokens.last().is_some_and(|last| last.parse::<f64>().is_ok());
        if is_unit_of_last {
            tokens.pop();
        }
        tokens.push(if is_unit_of_last || is_amount(&word) { AMOUNT.to_owned() } else { word });
    }
    tokens.dedup_by(|next, previous| next == AMOUNT && previous == AMOUNT);
    tokens
}

fn words(line: &str) -> Vec<String> {
    let characters: Vec<char> = line.chars().collect();
    let is_digit = |position: usize| characters.get(position).is_some_and(char::is_ascii_digit);
    let mut spaced = String::new();
    for (position, character) in characters.iter().enumerate() {
        let is_decimal_point =
            *character == '.' && position > 0 && is_digit(position - 1) && is_digit(position + 1);
        if character.is_alphanumeric() || is_decimal_point {
            spaced.push(*character);
        } else {
            spaced.extend([' ', *character, ' ']);
        }
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

fn is_unit(word: &str) -> bool {
    UNITS.split(' ').any(|unit| unit == word)
}

fn is_amount(word: &str) -> bool {
    let mut units = word.split(|c: char| c.is_ascii_digit() || c == '.').filter(|unit| !unit.is_empty());
    word.starts_with(|c: char| c.is_ascii_digit())
        && word.ends_with(char::is_alphabetic)
        && units.all(is_unit)
}

fn is_id(word: &str) -> bool {
    word.len() >= 8 && word.contains(char::is_numeric) && word.contains(char::is_alphabetic)
}

fn matches(pattern: &[String], line: &[String]) -> bool {
    match (pattern, line) {
        ([], _) => line.is_empty(),
        ([first, rest @ ..], _) if first == ELLIPSIS => {
            (0..=line.len()).any(|skipped| matches(rest, &line[skipped..]))
        }
        ([first, rest @ ..], [word, others @ ..]) => {
            (first == word || is_id(first) && first.len() == word.len()) && matches(rest, others)
        }
        (_, []) => false,
    }
}

#[test]
fn only_ids_amounts_spaces_and_elided_text_may_differ() {
    let page = "```\nhost1# ls \\\n  -l\n4f1c9a07  host2  3/3  1.5MiB, 2 minutes ago\n…\nat … done\n```";
    let steps = steps(page);
    let [Step::Command(command)] = steps.as_slice() else { panic!("{steps:?}") };
    assert_eq!((command.machine.as_str(), command.script.as_str()), ("host1", "ls \\\n  -l"));
    let real = "note\n12345678 host2 3/3 900KiB, 1 min 3 s ago\nat 10:15 done\nmore";
    assert_eq!(command.missing_line(real), None);
    for (from, to) in
        [("host2", "host3"), ("3/3", "2/3"), ("12345678", "1234"), ("ago", "ago!"), ("done", "")]
    {
        assert!(command.missing_line(&real.replace(from, to)).is_some(), "{to}");
    }
    let reversed: Vec<&str> = real.lines().rev().collect();
    assert!(command.missing_line(&reversed.join("\n")).is_some());
}
