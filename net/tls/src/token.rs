//! Bearer tokens: a client's secret, and a node's list of their hashes.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use palisade_types::Name;
use ring::digest::{SHA256, digest};

use crate::files::Secrecy;
use crate::text::{NOT_TEXT, decode_lossy};
use crate::{FileError, Files, Problem, decode_text};

/// The longest token: what a hello carries.
pub const TOKEN_BYTES_MAX: usize = 8 << 10;

/// How a token begins that was made to be stored in the access policy. A node that is behind can then tell that the
/// token may be newer than its policy.
pub const POLICY_TOKEN_PREFIX: &str = "palisade_policy_";

/// A client's token. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    /// The token in this text, without surrounding white space. `None` unless that is one line of at most
    /// [`TOKEN_BYTES_MAX`] bytes.
    pub fn new(text: &str) -> Option<Token> {
        let text = text.trim_ascii();
        let is_token = (1..=TOKEN_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
        is_token.then(|| Token(text.to_owned()))
    }

    /// The secret itself.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// What nodes keep of it.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(self.0.as_bytes())
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// The hash of a token. It prints as `sha256:HEX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// The hash of what a client has shown, without surrounding white space.
    pub fn of(shown: &[u8]) -> TokenHash {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, shown.trim_ascii()).as_ref());
        TokenHash(hash)
    }

    /// The bytes of the hash, as the access policy stores them.
    pub fn to_bytes(self) -> [u8; 32] {
        self.0
    }

    /// The hash with these bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> TokenHash {
        TokenHash(bytes)
    }

    fn parse(text: &str) -> Option<TokenHash> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.strip_prefix("sha256:")?.as_bytes()).ok()?;
        // An unset variable in a script yields the hash of nothing, which anybody could show.
        bytes.try_into().ok().map(TokenHash).filter(|hash| *hash != TokenHash::of(b""))
    }
}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", HEXLOWER.encode(&self.0))
    }
}

/// `token:NAME`, if NAME can stand in a list of tokens: it is one word without `#`. It may have its kind already.
pub fn token_name(name: &str) -> Option<Name> {
    let name = name.strip_prefix("token:").filter(|rest| !rest.is_empty()).unwrap_or(name);
    let is_word = !name.is_empty() && !name.contains(|c: char| c == '#' || c.is_whitespace());
    Name::new(&format!("token:{name}")).ok().filter(|_| is_word)
}

/// The tokens that a node accepts. A name may have several, so that one can replace another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens(BTreeMap<TokenHash, Name>);

impl Tokens {
    /// The name of a token, as `token:NAME`. The time that this takes tells only of hashes, which open nothing.
    pub fn name_of(&self, hash: &TokenHash) -> Option<&Name> {
        self.0.get(hash)
    }

    /// The hash and the name of each token, in the order of the hashes.
    pub fn entries(&self) -> impl Iterator<Item = (&TokenHash, &Name)> {
        self.0.iter()
    }

    /// The tokens of the valid lines, and the first problem with another line.
    fn parse(text: &str) -> (Tokens, Option<Problem>) {
        let (mut tokens, mut ambiguous, mut problem) = (BTreeMap::new(), Vec::new(), None);
        for (line, number) in text.lines().zip(1..) {
            let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
            let entry = match words[..] {
                [] => continue,
                _ if words.iter().any(|word| word.contains(NOT_TEXT)) => {
                    problem.get_or_insert(Problem::NotText(number));
                    continue;
                }
                [name, hash] => token_name(name).zip(TokenHash::parse(hash)),
                _ => None,
            };
            let Some((name, hash)) = entry else {
                problem.get_or_insert(Problem::TokenLine(number));
                continue;
            };
            if tokens.insert(hash, name.clone()).is_some_and(|other| other != name) {
                problem.get_or_insert(Problem::TokenTwice(number));
                ambiguous.push(hash);
            }
        }
        // Either line may be the wrong one.
        for hash in &ambiguous {
            tokens.remove(hash);
        }
        (Tokens(tokens), problem)
    }
}

impl Files {
    /// Reads a client's token.
    ///
    /// # Errors
    /// When the file holds anything else, or others may read it.
    pub fn token(&mut self, file: &Path) -> Result<Token, FileError> {
        let text = self.bytes(file, Secrecy::Secret).and_then(|bytes| decode_text(&bytes));
        text.and_then(|text| Token::new(&text).ok_or(Problem::NoToken)).map_err(|problem| problem.of(file))
    }

    /// Reads a node's list: lines `NAME sha256:HEX`, and comments from `#` on. A malformed line is
    /// [ignored](Files::ignore), and so is a file that cannot be used. No message quotes a line, which may hold a token.
    ///
    /// # Errors
    /// When the system fails.
    pub fn tokens(&mut self, file: &Path) -> Result<Tokens, FileError> {
        let (tokens, problem) = match self.bytes(file, Secrecy::Public) {
            // One bad byte must not revoke the tokens of the other lines.
            Ok(bytes) => Tokens::parse(&decode_lossy(&bytes).0),
            Err(problem) => (Tokens::default(), Some(problem)),
        };
        problem.map_or(Ok(()), |problem| self.ignore(problem.of(file))).map(|()| tokens)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ABC: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn a_listed_token_has_its_name_and_no_other_has_one() {
        assert_eq!(Token::new(" abc\r\n").unwrap().hash().to_string(), ABC);
        let tokens = Tokens::parse(&format!("# jobs\r\n\n nightly\t{ABC} # since May\n")).0;
        assert_eq!(tokens.name_of(&TokenHash::of(b"abc\n")).unwrap().as_str(), "token:nightly");
        assert_eq!(tokens.name_of(&TokenHash::of(ABC.as_bytes())), None);
        assert_eq!(Tokens::parse(&format!("token:nightly {ABC}")), (tokens, None));
    }

    #[test]
    fn a_byte_that_is_not_text_costs_only_its_line_and_nothing_in_a_comment() {
        let parse = |first: &[u8]| Tokens::parse(&decode_lossy(&[first, b"\na ", ABC.as_bytes()].concat()).0);
        assert_eq!(parse(b"# zo\xeb"), (parse(b"").0, None));
        assert_eq!(parse(&[b"zo\xeb ", ABC.as_bytes()].concat()), (parse(b"").0, Some(Problem::NotText(1))));
    }

    #[test]
    fn a_bad_line_grants_nothing_and_the_other_lines_count() {
        let of_nothing = format!("b {}", TokenHash::of(b""));
        for bad in ["b", "b abc", ABC, &format!("b {}", &ABC[..69]), &format!("b {ABC} c"), &of_nothing] {
            let expected = (Tokens::parse(&format!("a {ABC}")).0, Some(Problem::TokenLine(1)));
            assert_eq!(Tokens::parse(&format!("{bad}\na {ABC}")), expected, "{bad}");
        }
        let twice = Tokens::parse(&format!("a {ABC}\nb {ABC}\nb {ABC}"));
        assert_eq!(twice, (Tokens::default(), Some(Problem::TokenTwice(2))));
    }
}
