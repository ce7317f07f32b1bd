//! What the responses to reads share.

use palisade_types::reply::ReadMark;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::Json;
use crate::fields::{Consistency, Digits, Name, Prefix};
use crate::objects::list_requests;
use crate::problem::Problem;
use crate::reader::Reader;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OfKey {
    /// The key.
    pub(super) key: Name,
    pub(super) consistency: Option<Consistency>,
}

list_requests! {
    pub(super) struct ListPrefix {
        /// Return only keys that start with this prefix.
        prefix: Option<Prefix>,
        /// To get the next page, set this to the `key` of the last item of the previous page.
        after: Option<Name>,
    }
}

impl ListPrefix {
    pub(super) fn range(self, reader: Reader) -> (Reader, palisade_client::views::Range) {
        let (reader, rows) = self.scope(reader);
        (reader, (self.prefix.and_then(|prefix| prefix.0), self.after.map(|key| key.0), rows))
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}")]
pub(super) struct Read<T> {
    #[serde(flatten)]
    found: T,
    /// The consistency level at which the read was served.
    consistency: Consistency,
    /// The revision of the state that the response describes.
    revision: Digits,
}

pub(super) type Found<T> = Result<Json<Read<T>>, Problem>;

pub(super) fn found<T>(mark: ReadMark, found: T) -> Found<T> {
    Ok(Json(Read { found, consistency: Consistency(mark.consistency), revision: Digits(mark.revision.0) }))
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub(super) struct Page<T> {
    /// The items of this page.
    items: Vec<T>,
    /// Whether there may be more items than this page has.
    more: bool,
}

pub(super) fn page<R, T>(page: palisade_client::Page<R>, item: fn(R) -> T) -> Found<Page<T>> {
    found(page.read, Page { items: page.rows.into_iter().map(item).collect(), more: page.more })
}
