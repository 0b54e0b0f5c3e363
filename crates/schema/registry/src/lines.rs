//! Schemas as lines for people to read, and the difference between two of them.

/// Pairs of lines that are compared; beyond it the whole changed part is shown as replaced.
const PAIRS_MAX: usize = 16_000_000;

/// A registry's compact JSON on several lines; Protobuf as it is. Only white space is added, as the spelling of a number is part of
/// a schema's identity.
pub fn indented(text: &str) -> String {
    if !text.starts_with(['{', '[']) {
        return text.trim_end().to_owned();
    }
    let (mut out, mut depth, mut in_string, mut is_escaped) = (String::new(), 0usize, false, false);
    for c in text.chars() {
        if in_string {
            (in_string, is_escaped) = (is_escaped || c != '"', !is_escaped && c == '\\');
            out.push(c);
        } else if !c.is_whitespace() {
            let (opened, closes) = (out.ends_with(['{', '[']), matches!(c, '}' | ']'));
            depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
            if opened != closes || out.ends_with(',') {
                out.extend(["\n", &"  ".repeat(depth)]);
            }
            out.push(c);
            out.extend((c == ':').then_some(' '));
            in_string = c == '"';
        }
    }
    out
}

/// All lines of both texts, each after `-`, `+` or a space, by their longest common subsequence.
pub fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let (removed, added) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let mut out: Vec<_> = old[..head].iter().map(|line| (' ', *line)).collect();
    let (mut i, mut j) = (0, 0);
    if removed.len().saturating_mul(added.len()) <= PAIRS_MAX {
        let mut common = vec![vec![0u16; added.len() + 1]; removed.len() + 1];
        for (i, a) in removed.iter().enumerate().rev() {
            for (j, b) in added.iter().enumerate().rev() {
                common[i][j] = if a == b { common[i + 1][j + 1] + 1 } else { common[i + 1][j].max(common[i][j + 1]) };
            }
        }
        while let (Some(a), Some(b)) = (removed.get(i), added.get(j)) {
            let edit = if a == b {
                (' ', *a)
            } else if common[i + 1][j] >= common[i][j + 1] {
                ('-', *a)
            } else {
                ('+', *b)
            };
            (i, j) = (i + usize::from(edit.0 != '+'), j + usize::from(edit.0 != '-'));
            out.push(edit);
        }
    }
    for (sign, lines) in [('-', &removed[i..]), ('+', &added[j..]), (' ', &old[old.len() - tail..])] {
        out.extend(lines.iter().map(|line| (sign, *line)));
    }
    out
}
