//! The text of a session handle. `tests/fuzz` compiles this file too, so it imports nothing from the proxy.

use std::fmt;

use palisade_types::{Diagnostic, Explain, Revision, SHARDS_MAX, SessionId, SessionToken, ShardId};

pub(crate) fn digits<T: std::str::FromStr>(text: &str, max: usize) -> Option<T> {
    (text.len() <= max && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

pub(crate) fn session_id(text: &str) -> Option<SessionId> {
    let (shard, opened) = text.split_once('-')?;
    let (shard, opened) = (digits(shard, 9)?, digits(opened, 19)?);
    Some(SessionId { shard: ShardId(shard), opened: Revision(opened) })
}

pub(crate) fn token(text: &str) -> Option<SessionToken> {
    // A table, because a branch on whether a random digit is a letter cannot be predicted.
    static VALUES: [u8; 256] = {
        let (mut values, mut byte) = ([u8::MAX; 256], 0);
        while byte < values.len() {
            if let Some(value) = (byte as u8 as char).to_digit(16) {
                values[byte] = value as u8;
            }
            byte += 1;
        }
        values
    };
    let mut values =
        <&[u8; 32]>::try_from(text.as_bytes()).ok()?.iter().map(|byte| VALUES[usize::from(*byte)]);
    values.try_fold(0, |token, value| (value < 16).then(|| token << 4 | u128::from(value))).map(SessionToken)
}

/// What each further part adds to the text of a [`Session`].
pub(crate) const PART_BYTES_MAX: usize = 20;

/// The token, the first part, and of a whole session when those in the shards from 1 on were opened: `0-17-9-12.TOKEN`.
#[derive(Clone)]
pub(crate) struct Session(pub(crate) (SessionToken, SessionId, Vec<Revision>));

pub(crate) fn session(text: &str) -> Result<(SessionToken, SessionId, Vec<Revision>), Diagnostic> {
    let read = || {
        let (ids, secret) = text.split_once('.')?;
        let (first, rest) = ids.split_at(ids.match_indices('-').nth(1).map_or(ids.len(), |(at, _)| at));
        let further = rest.split('-').skip(1).map(|opened| digits(opened, 19).map(Revision));
        let further: Vec<_> = further.collect::<Option<_>>()?;
        let fits = further.is_empty() || (first.starts_with("0-") && further.len() < SHARDS_MAX as usize);
        fits.then_some((token(secret)?, session_id(first)?, further))
    };
    read().ok_or_else(|| {
        "invalid session handle".hint(
            "send the full `session` value from the response that opened the session, not the `session_id`",
        )
    })
}

impl Session {
    /// `further` are the parts in the shards 1, 2 and so on, if `first` is in shard 0.
    pub(crate) fn new(token: SessionToken, first: SessionId, further: &[SessionId]) -> Session {
        Session((token, first, further.iter().map(|part| part.opened).collect()))
    }

    pub(crate) fn token(&self) -> SessionToken {
        self.0.0
    }

    /// That of its first part.
    pub(crate) fn id(&self) -> SessionId {
        self.0.1
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = SessionId> {
        let further =
            (1..).zip(&self.0.2).map(|(shard, &opened)| SessionId { shard: ShardId(shard), opened });
        [self.id()].into_iter().chain(further)
    }

    pub(crate) fn part_in(&self, shard: ShardId) -> Option<SessionId> {
        self.parts().find(|part| part.shard == shard)
    }

    /// The handle, with its secret. It is not `Display`, so that nobody logs it by mistake.
    pub(crate) fn text(&self) -> impl fmt::Display {
        let (token, id, further) = &self.0;
        let further = fmt::from_fn(|f| further.iter().try_for_each(|opened| write!(f, "-{}", opened.0)));
        fmt::from_fn(move |f| write!(f, "{id}{further}.{token}"))
    }
}
