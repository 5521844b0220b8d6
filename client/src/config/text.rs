//! Parses settings from text: the lines of a file, and lists of URLs. The crate `dotenvy` would expand a `$` in a password.

/// The most lines of a file that are named as ignored.
const IGNORED_MAX: usize = 10;

/// Decodes a file by its byte-order mark, or else as UTF-8. Invalid text becomes U+FFFD, and every end of a line LF.
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.replace("\r\n", "\n").replace('\r', "\n")
}

/// A value from a file, and its line number.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// Counted from one.
    pub line: usize,
    /// Without quotes and comment.
    pub value: String,
}

/// The value of the last line `NAME=value` for `name`. `None` if there is no such line, or the value is
/// empty.
///
/// A line may begin with `export` and end with a comment. A value may be quoted. It continues on the next
/// line after a backslash or inside quotes. An error gives the line number, but none of the line's text.
pub fn value_of(name: &str, text: &str) -> Result<Option<Setting>, String> {
    let mut found = None;
    let mut lines = text.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let Some((_, value)) = assignment(line).filter(|(key, _)| *key == name) else { continue };
        let mut value = value.to_owned();
        while let Some(joined) = unfinished(&value) {
            let Some((next, _)) = lines.next() else {
                return Err(format!("line {number}: a quote or a backslash has no end"));
            };
            value = joined + next.trim();
        }
        let value = unquoted(without_comment(&value)).to_owned();
        if value.contains(char::REPLACEMENT_CHARACTER) {
            return Err(format!("line {number} is not UTF-8: save the file in that encoding"));
        }
        found = Some(Setting { line: number, value }).filter(|setting| !setting.value.is_empty());
    }
    Ok(found)
}

/// The number of the first line that is neither a comment nor `NAME=value`.
pub fn odd_line(text: &str) -> Option<usize> {
    let is_odd = |line: &str| !line.is_empty() && !line.starts_with(['#', ';']) && assignment(line).is_none();
    text.lines().zip(1..).find(|(line, _)| is_odd(line.trim())).map(|(_, number)| number)
}

/// Says which lines may be meant as one of the `known` settings, and are not read as that. Each is told by its number
/// alone, because its text may hold a password.
pub(super) fn ignored_lines(text: &str, known: &[&str]) -> Vec<String> {
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let mut ignored = Vec::new();
    let mut lines = text.lines().map(str::trim).zip(1..);
    while let Some((line, number)) = lines.next() {
        if ignored.len() == IGNORED_MAX {
            ignored.push(format!(
                "from line {number} on, ignored lines are not named; check that this is a file of settings"
            ));
            break;
        }
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let Some((name, value)) = assignment(line).filter(|(name, _)| is_name(name)) else {
            ignored.push(format!("line {number} is not NAME=value, and is ignored"));
            continue;
        };
        let upper = name.to_ascii_uppercase();
        let nearest = known.iter().map(|known| (edit_distance(&upper, known), known)).min();
        match nearest {
            _ if known.contains(&name) => {}
            Some((0..=3, meant)) => {
                ignored.push(format!("line {number} is ignored; is its name meant to be {meant}?"));
            }
            _ if upper.starts_with("LEASEHOLD") => {
                ignored.push(format!("line {number} is ignored; the settings are {}", known.join(", ")));
            }
            // Other programs may share the file.
            _ => {}
        }
        let mut value = value.to_owned();
        while let Some((joined, (next, _))) =
            unfinished(&value).and_then(|joined| Some((joined, lines.next()?)))
        {
            value = joined + next;
        }
    }
    ignored
}

/// How many bytes must be added, removed or replaced to turn one text into the other. A crate for this would lengthen every user's build.
fn edit_distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for from in a.bytes() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, to) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(from != to);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
    }
    row[b.len()]
}

/// The name and value in a line, if it is an assignment.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let line = line.trim();
    let exported = line.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace));
    let (name, value) = exported.unwrap_or(line).split_once('=')?;
    Some((name.trim(), value.trim()))
}

/// The first part of a value that continues on the next line. `None` if the value is complete.
fn unfinished(value: &str) -> Option<String> {
    if let Some(before) = value.strip_suffix('\\') {
        return Some(before.trim_end().to_owned());
    }
    let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    (!value[1..].contains(quote)).then(|| format!("{value} "))
}

/// Removes a comment, which begins with a `#` after a space, outside quotes.
fn without_comment(value: &str) -> &str {
    let mut open = None;
    let mut before = ' ';
    for (at, c) in value.char_indices() {
        match (open, c) {
            (None, '#') if before.is_whitespace() => return value[..at].trim_end(),
            // A quote inside a word is part of a password.
            (None, '"' | '\'') if !before.is_alphanumeric() => open = Some(c),
            (Some(quote), c) if c == quote => open = None,
            _ => {}
        }
        before = c;
    }
    value
}

/// Removes quotes around a value. Docker passes them on to the program.
pub fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inner =
        |quote| value.strip_prefix(quote)?.strip_suffix(quote).filter(|inner: &&str| !inner.contains(quote));
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}

/// Splits a list of URLs, which may be quoted and separated by commas, semicolons or white space.
///
/// Passwords may contain these characters unescaped: a URL ends only where the next one begins, or after its
/// host.
pub fn urls(list: &str) -> Vec<String> {
    let mut urls = Vec::new();
    let mut rest = list.trim_matches(is_between);
    while !rest.is_empty() {
        let (url, next) = rest.split_at(next_url(rest));
        // After the host, a separator ends the URL, unless it may be part of a socket's path or of a password.
        let is_socket = url.split_once("://").is_some_and(|(scheme, _)| scheme.ends_with("unix"));
        let has_password = url.contains("?password=") || url.contains("&password=");
        let host = url.rfind('@').unwrap_or_default();
        let end = url[host..].find(is_between).filter(|_| !is_socket && !has_password);
        let (url, words) = url.split_at(end.map_or(url.len(), |end| host + end));
        urls.push(url.trim_matches(is_between).to_owned());
        // These have no scheme, which is refused later.
        urls.extend(words.split(is_between).filter(|word| !word.is_empty()).map(str::to_owned));
        rest = next.trim_matches(is_between);
    }
    urls
}

/// Where the second URL begins.
fn next_url(text: &str) -> usize {
    let begins_here = |at: usize| {
        let rest =
            text[at..].trim_start_matches(|c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-'));
        rest.len() < text.len() - at && rest.starts_with("://")
    };
    let mut places = text.char_indices().filter(|&(_, c)| is_between(c)).map(|(at, c)| at + c.len_utf8());
    places.find(|&at| begins_here(at)).unwrap_or(text.len())
}

fn is_between(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';' | '"' | '\'' | '\u{feff}')
}
