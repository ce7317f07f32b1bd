//! Who is at the other end of a connection.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::name::{NAME_BYTES_MAX, Name};
use crate::explain;

/// The name of a client that shows neither a certificate nor a token.
pub const ANONYMOUS: &str = "anonymous";
/// Every other name begins with one of these.
pub const NAME_KINDS: [&str; 4] = ["uri:", "dns:", "cn:", "token:"];
/// The most names of one caller.
pub const NAMES_MAX: usize = 32;
/// The most bytes of all its names together.
pub const NAMES_BYTES_MAX: usize = 2_048;

/// A caller has more names than a log entry carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct TooManyNames;

explain!(TooManyNames {
    Self => format!("a client can have at most {NAMES_MAX} names, with {NAMES_BYTES_MAX} bytes in total")
        .hint("issue a certificate with fewer names"),
});

/// A client and its authenticated names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Never empty.
    names: Vec<Name>,
    via: Option<Name>,
    from: Option<Name>,
    is_admin: bool,
}

impl Caller {
    /// The maximum size of an encoded caller, in bytes.
    pub const BYTES_MAX: usize = 2 + 2 * NAMES_MAX + NAMES_BYTES_MAX + 2 * (2 + NAME_BYTES_MAX);

    /// Creates a caller with these names and this address. Each name includes its kind. The caller's sessions belong to
    /// the first name. A caller without names is [`ANONYMOUS`].
    ///
    /// # Errors
    /// Fails if the names exceed [`NAMES_MAX`] or [`NAMES_BYTES_MAX`].
    pub fn new(names: Vec<Name>, from: Option<Name>) -> Result<Caller, TooManyNames> {
        if names.is_empty() {
            return Ok(Caller { from, ..Caller::anonymous() });
        }
        if names.len() > NAMES_MAX || names.iter().map(|name| name.len()).sum::<usize>() > NAMES_BYTES_MAX {
            return Err(TooManyNames);
        }
        Ok(Caller { names, via: None, from, is_admin: false })
    }

    /// A caller without a name or an address.
    pub fn anonymous() -> Caller {
        let name = Name::new(ANONYMOUS).expect("it is a name");
        Caller { names: vec![name], via: None, from: None, is_admin: false }
    }

    /// Marks the caller as an administrator if one of its names is in `admins`.
    pub fn with_admins(self, admins: &[Name]) -> Caller {
        Caller { is_admin: admins.iter().any(|admin| self.holds(admin)), ..self }
    }

    /// Returns the caller on whose behalf this caller opens a session. Returns `None` unless `name` consists of one of
    /// this caller's names, a slash and a non-empty suffix.
    pub fn delegate(&self, name: &Name) -> Option<Caller> {
        let is_parent =
            |own: &&Name| name.strip_prefix(&format!("{own}/")).is_some_and(|rest| !rest.is_empty());
        let via = self.names.iter().find(is_parent).filter(|_| !self.is_anonymous())?;
        Some(Caller {
            names: vec![name.clone()],
            via: Some(via.clone()),
            from: self.from.clone(),
            is_admin: false,
        })
    }

    /// Returns a copy of the caller in which `name` comes first, if the caller has that name.
    pub fn known_as(&self, name: &Name) -> Caller {
        let mut caller = self.clone();
        caller.names.sort_by_key(|own| own != name);
        caller
    }

    /// The name under which the caller's actions are recorded.
    pub fn name(&self) -> &Name {
        &self.names[0]
    }

    /// All of the caller's names.
    pub fn names(&self) -> &[Name] {
        &self.names
    }

    /// Whether `name` is one of the caller's names.
    pub fn holds(&self, name: &Name) -> bool {
        self.names.contains(name)
    }

    /// The name that delegated to this caller, if the caller was created by [`Caller::delegate`].
    pub fn via(&self) -> Option<&Name> {
        self.via.as_ref()
    }

    /// The caller's address, as `IP:PORT`.
    pub fn address(&self) -> Option<&Name> {
        self.from.as_ref()
    }

    /// Whether the caller has no authenticated name.
    pub fn is_anonymous(&self) -> bool {
        self.name().as_str() == ANONYMOUS
    }

    /// Whether the caller may read and replace the access policy, regardless of the policy's rules.
    pub fn is_admin(&self) -> bool {
        self.is_admin
    }

    /// Appends the caller: administrator u8, the number of names u8, the names, via name?, address name?.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.bool(self.is_admin);
        w.u8(self.names.len() as u8);
        self.names.iter().for_each(|name| w.name(name));
        w.opt_name(self.via.as_deref());
        w.opt_name(self.from.as_deref());
    }

    /// Reads a caller.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<Caller, DecodeError> {
        let is_admin = r.bool("administrator")?;
        let names = match r.u8()? {
            0 => return Err(DecodeError::Unknown { what: "number of names", value: 0 }),
            count => (0..count).map(|_| r.name()).collect::<Result<_, _>>()?,
        };
        let (via, from) = (r.opt_name()?, r.opt_name()?);
        let too_long = DecodeError::TooLong { what: "the list of names", max: NAMES_BYTES_MAX };
        Ok(Caller { via, is_admin, ..Caller::new(names, from).map_err(|_| too_long)? })
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().fmt(f)
    }
}
