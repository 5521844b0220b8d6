//! Patterns for the names of leases.

/// A name in which `*` stands for any text, and `\*` for a star.
#[derive(Clone, Debug)]
pub struct NamePattern {
    /// The texts around the wildcards. There is at least one.
    parts: Vec<String>,
}

impl NamePattern {
    /// Any text is a pattern.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let mut parts: Vec<String> = Vec::new();
        for part in text.split('*') {
            match parts.last_mut().filter(|last| last.ends_with('\\')) {
                Some(last) => last.replace_range(last.len() - 1.., &format!("*{part}")),
                None => parts.push(part.to_owned()),
            }
        }
        Self { parts }
    }

    /// The only name that matches, if there is no wildcard.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        if let [only] = &self.parts[..] { Some(only) } else { None }
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        let [first, inner @ .., last] = &self.parts[..] else { return self.name() == Some(name) };
        let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        middle
            .and_then(|rest| inner.iter().try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
            .is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_unless_it_is_escaped() {
        let names = ["a", "aa", "a:b", "a:b:a", "a*", "ä?["];
        let matching =
            |text| names.into_iter().filter(|name| NamePattern::new(text).matches(name)).collect::<Vec<_>>();
        assert_eq!(matching("*"), names);
        assert_eq!(matching("a:*"), ["a:b", "a:b:a"]);
        assert_eq!(matching("a*a"), ["aa", "a:b:a"]);
        assert_eq!(matching("*:*:*"), ["a:b:a"]);
        assert_eq!(matching("*?["), ["ä?["]);
        assert_eq!(matching(r"*\*"), ["a*"]);
        assert_eq!(NamePattern::new(r"a\*\b").name(), Some(r"a*\b"));
    }
}
