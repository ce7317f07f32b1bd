//! Finds the setting or variable that a misspelled name probably means.

/// Words that people add to a name or leave out.
const OPTIONAL: [&str; 11] =
    ["us", "ms", "s", "secs", "seconds", "days", "bytes", "max", "interval", "level", "file"];

/// The known name that differs from `typed` only by a typo, a unit, shortened words or the order of its words.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let typed = typed.to_ascii_lowercase().replace('-', "_");
    let (typos_max, typed_words) = (if typed.len() > 6 { 2 } else { 1 }, words(&typed));
    let with_typos = |name: &'a str| {
        let lower = name.to_ascii_lowercase();
        let (typos, words) = (strsim::osa_distance(&typed, &lower), words(&lower));
        let fits =
            |(word, typed): (&&str, &&str)| word == typed || typed.len() > 3 && word.starts_with(typed);
        let has_same_words = words.len() == typed_words.len() && words.iter().zip(&typed_words).all(fits);
        (typos <= typos_max || has_same_words).then_some((typos, name))
    };
    known.into_iter().filter_map(with_typos).min().map(|(_, name)| name)
}

fn words(name: &str) -> Vec<&str> {
    let mut words: Vec<&str> = name.split('_').filter(|word| !OPTIONAL.contains(word)).collect();
    words.sort_unstable();
    words
}
