//! The signature of a grant. It is no part of the values: a server adds it when it encodes a grant, behind the fence, and a
//! client looks for it there.

use palisade_types::layout::{Field, Layout};
use palisade_types::signature::SIGNATURE_BYTES;
use palisade_types::{DecodeError, Note, Reader, Signature, Writer};

use crate::{Frame, Kind, MessageError};

/// Appends the signature, if there is one.
pub(crate) fn put_signature(w: &mut Writer<'_>, signature: Option<&Signature>) {
    if let Some(signature) = signature {
        w.0.extend_from_slice(&signature.0);
    }
}

/// The last field of a grant. The decoder skips a signature after it, which only [`signature_of`] returns.
pub(crate) struct BeforeSignature;

impl<'a, T: Field<'a>> Layout<'a, T> for BeforeSignature {
    #[inline]
    fn put(self, w: &mut Writer<'_>, value: &T) {
        value.put(w);
    }

    #[inline]
    fn take(self, r: &mut Reader<'a>) -> Result<T, DecodeError> {
        let value = T::take(r, "grant")?;
        signature(r)?;
        Ok(value)
    }
}

/// Takes the signature that follows a fence, if one does.
fn signature(r: &mut Reader<'_>) -> Result<Option<Signature>, DecodeError> {
    // Fewer bytes are none: whoever ends the body complains.
    if r.remaining() < SIGNATURE_BYTES {
        return Ok(None);
    }
    let mut bytes = [0; SIGNATURE_BYTES];
    bytes.copy_from_slice(r.take(SIGNATURE_BYTES)?);
    Ok(Some(Signature(bytes)))
}

/// The signature that a grant carries, as the answer to a request or as a push; `None` for one without, and for whatever
/// is no grant.
///
/// # Errors
/// When the frame is malformed.
pub fn signature_of(frame: &Frame<'_>) -> Result<Option<Signature>, MessageError> {
    let has_note = matches!(frame.kind, Kind::GrantedWithNote | Kind::PushGrantedWithNote);
    if !has_note && !matches!(frame.kind, Kind::Granted | Kind::PushGranted) {
        return Ok(None);
    }
    let mut r = Reader::new(frame.body);
    let read = || {
        if has_note {
            Note::decode(&mut r)?;
        }
        r.session()?;
        // The ticket, the key, epoch and barrier.
        r.take(8)?;
        let len = usize::from(r.u16()?);
        r.take(len + 16)?;
        let signature = signature(&mut r)?;
        r.finish()?;
        Ok(signature)
    };
    read().map_err(|error| MessageError::Body { kind: frame.kind, error })
}
