//! Joins the fixes of findings that are listed as one.

use crate::firewall;
use crate::listing::name_some;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of fixes that a joined one has.
const MAX_FIXES: usize = 4;

/// Fixes such as `Lower the MTU on h1: COMMAND` and the same on h2 become `Lower the MTU on h1 and h2: COMMAND`. Others are concatenated.
pub(crate) fn join_fixes(fixes: &[&str]) -> String {
    if let Some(joined) = firewall::join(fixes) {
        return joined;
    }
    let mut seen = BTreeSet::new();
    let mut unique: Vec<&str> = Vec::new();
    for fix in fixes {
        if seen.insert(*fix) {
            unique.push(*fix);
        }
    }
    if let [only] = unique.as_slice() {
        return (*only).into();
    }
    if let Some(joined) = join_same_commands(&unique) {
        return joined;
    }
    let sentences: Vec<&str> = unique.iter().take(MAX_FIXES).map(|fix| fix.trim_end_matches('.')).collect();
    sentences.join(". ")
}

/// `None` unless all fixes have the same commands after their first colon.
fn join_same_commands(fixes: &[&str]) -> Option<String> {
    let (_, commands) = fixes.first()?.split_once(": ")?;
    let mut prefixes: Vec<Vec<&str>> = Vec::new();
    for fix in fixes {
        let (prefix, own_commands) = fix.split_once(": ")?;
        if own_commands != commands {
            return None;
        }
        prefixes.push(prefix.split(' ').collect());
    }
    Some(format!("{}: {commands}", join_prefixes(&prefixes)))
}

/// Joins the beginnings of fixes. Their common first words appear only once, but each keeps at least its last word.
fn join_prefixes(prefixes: &[Vec<&str>]) -> String {
    let first = prefixes.first().map(Vec::as_slice).unwrap_or_default();
    let is_common =
        |at: &usize| prefixes.iter().all(|prefix| at + 1 < prefix.len() && prefix.get(*at) == first.get(*at));
    let common = (0..first.len()).take_while(is_common).count();
    let rest = |prefix: &Vec<&str>| prefix.get(common..).unwrap_or_default().join(" ");
    let rests: Vec<String> = prefixes.iter().map(rest).collect();
    let words = first.get(..common).unwrap_or_default().join(" ");
    let list = name_some(rests.iter().map(String::as_str), MAX_FIXES);
    format!("{words} {list}").trim_start().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fix_for_several_hosts_names_all_of_them() {
        let on = |host: &str| format!("Lower the MTU on {host}: `ip link`");
        assert_eq!(join_fixes(&[&on("h1"), &on("h1")]), on("h1"));
        assert_eq!(join_fixes(&[&on("h1"), &on("h2")]), "Lower the MTU on h1 and h2: `ip link`");
    }

    #[test]
    fn fixes_without_common_commands_follow_each_other() {
        assert_eq!(join_fixes(&["Do this: `a`.", "Do that: `b`."]), "Do this: `a`. Do that: `b`");
        assert_eq!(join_fixes(&["Do this.", "Do that."]), "Do this. Do that");
        assert_eq!(join_fixes(&[]), "");
    }
}
