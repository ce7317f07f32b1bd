//! The body of a request: received within limits, and read as JSON with errors that name the field.

use std::pin::pin;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::future::poll_immediate;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use palisade_types::{Explain, SHARDS_MAX};
use palisade_wire::RENEW_SESSIONS_MAX;
use serde::Deserialize;
use serde_json::error::Category;

use crate::fields::{Object, PART_BYTES_MAX, with_hints_of_field};
use crate::problem::{Code, Problem};

/// The longest value fits even if each of its bytes is escaped, and so does the longest list of renewals in one shard.
pub(crate) const BODY_BYTES_MAX: usize = 128 << 10;
const BODY_WITHIN: Duration = Duration::from_secs(10);

/// A list of renewals may name each session in every shard. A proxy that knows no number yet must not turn it away.
pub(crate) fn list_bytes_max(shards: Option<u32>) -> usize {
    BODY_BYTES_MAX + (shards.unwrap_or(SHARDS_MAX) as usize - 1) * RENEW_SESSIONS_MAX * PART_BYTES_MAX
}

pub(crate) async fn receive(body: Body, bytes_max: usize) -> Result<Bytes, Problem> {
    // The pieces are copied, because each would keep the listener's whole buffer alive. Room that is never
    // written costs no memory, while growing would leave each smaller copy behind.
    let length = body.size_hint().exact().map_or(bytes_max, |length| length.min(bytes_max as u64) as usize);
    let mut whole = Vec::with_capacity(length);
    read(body, bytes_max, |piece| whole.extend_from_slice(piece)).await?;
    Ok(whole.into())
}

/// Reads the body of a request that is refused, so that the connection can carry the next one. If that fails, the
/// listener closes the connection.
pub(crate) async fn discard(body: Body) {
    let _ = read(body, BODY_BYTES_MAX, |_| {}).await;
}

async fn read(body: Body, bytes_max: usize, mut take: impl FnMut(&[u8])) -> Result<(), Problem> {
    let too_large =
        || Problem::new(Code::TooLarge, format!("the request body can be at most {bytes_max} bytes"));
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }
    let mut body = Limited::new(body, bytes_max);
    let mut reading = pin!(async {
        while let Some(frame) = body.frame().await {
            match frame {
                Ok(frame) => frame.data_ref().into_iter().for_each(|piece| take(piece)),
                Err(error) if error.is::<LengthLimitError>() => return Err(too_large()),
                Err(_) => {
                    let why = "the request body is incomplete".hint("retry the request");
                    return Err(Problem::new(Code::BadRequest, why));
                }
            }
        }
        Ok(())
    });
    // Most bodies arrive with their headers, and need no timer.
    if let Some(result) = poll_immediate(&mut reading).await {
        return result;
    }
    let too_slow = |_| {
        Problem::new(
            Code::TooSlow,
            format!("the request body did not arrive within {BODY_WITHIN:?} of the headers"),
        )
    };
    Box::pin(tokio::time::timeout(BODY_WITHIN, reading)).await.map_err(too_slow)?
}

/// Reads a JSON object. No body is an object without fields.
pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    // Text is faster to parse than bytes, whose strings are validated one by one. Keeping track of the path costs
    // allocations, so only a bad body is read that way.
    match str::from_utf8(body).map(serde_json::from_str) {
        Ok(Ok(Object(request))) => Ok(request),
        _ => parse_with_path(body),
    }
}

#[cold]
fn parse_with_path<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    let mut json = serde_json::Deserializer::from_slice(body);
    let Object(request) = serde_path_to_error::deserialize(&mut json)
        .map_err(|error| explain(error.inner(), error.path().to_string().trim_end_matches(['.', '?'])))?;
    json.end().map_err(|error| explain(&error, ""))?;
    Ok(request)
}

fn explain(error: &serde_json::Error, path: &str) -> Problem {
    let text = error.to_string();
    let (field, detail) = if error.classify() == Category::Data {
        let why = text.rsplit_once(" at line ").map_or(&*text, |(why, _)| why);
        let within =
            |rest: &str| [path, rest.trim_end_matches('`')].join(".").trim_start_matches('.').to_owned();
        match (why.strip_prefix("missing field `"), why.strip_prefix("duplicate field `")) {
            (Some(name), _) => (within(name), "this required field is missing".into()),
            (_, Some(name)) => (within(name), "this field appears twice".hint("remove the duplicate")),
            _ => (path.to_owned(), with_hints_of_field(why)),
        }
    } else {
        (
            path.to_owned(),
            format!("the body is not JSON ({text})")
                .hint(r#"send a UTF-8 JSON object, such as {"key": "a"}"#),
        )
    };
    if field.is_empty() { Problem::new(Code::BadRequest, detail) } else { Problem::bad_field(&field, detail) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::{Name, Session, Whole};

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Outer {
        key: Name,
        inner: Option<Object<Inner>>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Inner {
        count: Whole<1, 9>,
    }

    #[test]
    fn json_is_taken_as_editors_and_languages_write_it() {
        let Outer { key, inner } =
            parse("\u{feff} {\"key\": \"ä\", \"inner\": {\"count\": 3.0}}\r\n".as_bytes()).unwrap();
        assert_eq!((key.0.as_str(), inner.unwrap().0.count.0), ("ä", 3));
        assert!(parse::<Outer>(br#"{"key": "k", "inner": null}"#).unwrap().inner.is_none());
    }

    #[test]
    fn a_body_that_is_not_utf8_is_refused_with_its_field() {
        let problem = serde_json::to_value(parse::<Outer>(b"{\"key\": \"\xe4\"}").err().unwrap()).unwrap();
        assert_eq!(problem["field"], "key");
        assert!(problem["detail"].as_str().unwrap().contains("UTF-8"), "{problem}");
    }

    #[tokio::test]
    async fn a_body_in_many_pieces_keeps_none_of_the_buffers_that_they_came_in() {
        let buffer = Bytes::from(vec![b' '; 1_000]);
        let (mut sender, body) = http_body_util::channel::Channel::<Bytes>::new(1);
        let receiving = tokio::spawn(receive(Body::new(body), BODY_BYTES_MAX));
        for at in 0..buffer.len() {
            sender.send_data(buffer.slice(at..=at)).await.unwrap();
        }
        // The channel has room for this one only when the last piece has been taken.
        sender.send_data(Bytes::new()).await.unwrap();
        assert!(buffer.is_unique());
        drop(sender);
        assert_eq!(receiving.await.unwrap().unwrap(), buffer);
    }

    #[test]
    fn the_longest_list_of_the_longest_sessions_fits() {
        for shards in [1, 4, SHARDS_MAX] {
            let session = format!("0{}.{:032x}", "-9999999999999999999".repeat(shards as usize), 1);
            let read: Session = serde_json::from_value(session.clone().into()).unwrap();
            assert_eq!(read.parts().count(), shards as usize);
            let body = format!("{:#}", serde_json::json!({"sessions": vec![session; RENEW_SESSIONS_MAX]}));
            assert!(body.len() <= list_bytes_max(Some(shards)).min(list_bytes_max(None)), "{shards}");
        }
        assert_eq!(list_bytes_max(Some(1)), BODY_BYTES_MAX);
    }

    #[test]
    fn every_fault_names_its_field_and_what_is_expected() {
        for (body, field, said) in [
            ("", Some("key"), "missing"),
            (r#"{"key": "k", "inner": {}}"#, Some("inner.count"), "missing"),
            (r#"{"key": "k", "key": "k"}"#, Some("key"), "twice"),
            (r#"{"kye": "k"}"#, Some("kye"), "`key` or `inner`"),
            (r#"{"inner": {"cuont": 1}}"#, Some("inner.cuont"), "`count`"),
            (r#"{"key": 5}"#, Some("key"), "a string"),
            (r#"{"key": ""}"#, Some("key"), "cannot be empty"),
            (r#"{"inner": {"count": 10}}"#, Some("inner.count"), "from 1 to 9"),
            (r#"{"inner": {"count": 1.5}}"#, Some("inner.count"), "from 1 to 9"),
            (r#"{"inner": [1]}"#, Some("inner"), "an object"),
            (r#"{"key": k}"#, Some("key"), "not JSON"),
            (r#"{key: "k"}"#, None, "not JSON"),
            (r#"{"key": "k"} x"#, None, "not JSON"),
            (r#"["k"]"#, None, "an object"),
        ] {
            let problem = serde_json::to_value(parse::<Outer>(body.as_bytes()).err().unwrap()).unwrap();
            assert_eq!(problem["field"].as_str(), field, "{body}: {problem}");
            assert!(problem["detail"].as_str().unwrap().contains(said), "{body}: {problem}");
        }
    }
}
