//! The protection of one direction's records (RFC 8446, sections 5.2 and 5.3).

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::crypto::cipher::{InboundOpaqueMessage, InboundPlainMessage, Iv, Nonce, make_tls13_aad};
use rustls::{ConnectionTrafficSecrets as Secrets, ContentType, Error, ProtocolVersion};

use super::HEADER_BYTES;
use crate::sys::prefetch;

/// A key, and how many records it has protected.
pub(super) struct Cipher {
    key: Box<LessSafeKey>,
    iv: Iv,
    /// The number of the next record.
    pub(super) number: u64,
}

impl Cipher {
    pub(super) fn new((number, secrets): (u64, Secrets)) -> Result<Cipher, Error> {
        let unknown = || Error::General("the cipher is unknown".to_owned());
        let (algorithm, key, iv) = match secrets {
            Secrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Secrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Secrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(unknown()),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| unknown())?;
        Ok(Cipher { key: Box::new(LessSafeKey::new(key)), iv, number })
    }

    /// The tables of AES-GCM fill nine cache lines. With a thousand connections they have left the caches, and waiting
    /// for them takes as long as using them.
    #[inline]
    pub(super) fn fetch(&self) {
        prefetch(&*self.key);
    }

    /// The only source of nonces, so none serves twice.
    #[inline]
    fn next_nonce(&mut self) -> aead::Nonce {
        let nonce = Nonce::new(&self.iv, self.number);
        self.number = self.number.checked_add(1).expect("no connection lives for 2^64 records");
        aead::Nonce::assume_unique_for_key(nonce.0)
    }

    /// Appends a record with this content. After an error nothing was appended.
    pub(super) fn seal(&mut self, typ: ContentType, content: &[u8], wire: &mut Vec<u8>) -> Result<(), Error> {
        let (start, len) = (wire.len(), content.len() + 1 + self.key.algorithm().tag_len());
        let (header, nonce) = (make_tls13_aad(len), self.next_nonce());
        wire.reserve(HEADER_BYTES + len);
        wire.extend_from_slice(&header);
        wire.extend_from_slice(content);
        wire.push(typ.into());
        let body = &mut wire[start + HEADER_BYTES..];
        let Ok(tag) = self.key.seal_in_place_separate_tag(nonce, Aad::from(header), body) else {
            wire.truncate(start);
            return Err(Error::EncryptError);
        };
        wire.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts a record in place. Its content begins where its body did.
    pub(super) fn open<'a>(
        &mut self,
        header: [u8; HEADER_BYTES],
        body: &'a mut [u8],
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let nonce = self.next_nonce();
        let padded =
            self.key.open_in_place(nonce, Aad::from(header), body).map_err(|_| Error::DecryptError)?;
        InboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, padded)
            .into_tls13_unpadded_message()
    }
}
