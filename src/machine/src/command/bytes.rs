//! The bytes of commands: a kind in one byte, and then the fields of its row (see [`mod@palisade_types::layout`]).

use alloc::vec::Vec;

use palisade_types::layout::{Custom, Field, Implied, Layout, Present};
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::write::Write;
use palisade_types::{
    ActRef, Cause, Class, ClusterVersion, DecodeError, Mode, NameError, OnDeath, Reader, Revision, SessionId,
    ShardId, Ticket, Writer, layout,
};

use super::CommandRef;
use crate::records::roll::{HEARD_MAX, LEADERSHIPS_MAX};

// Kind 15 is a change of the members (see `palisade_types::members`). It is alone in its block, which Raft reads too.
layout! {
    enum CommandRef<'a>: u8, "command" {
        1 => OpenSession { token, ttl_ms, owner, incarnation },
        28 => EndSession { session, cause as CAUSE, release_now, outage as Present } if outage.is_some(),
        2 => EndSession { session, cause as CAUSE, release_now, outage as Implied(None) },
        3 => Sweep { releases },
        RELEASE => Release { session, ticket },
        6 => Cancel { session, ticket, timeout },
        7 => Operator { by, reason, act, release_now as IfSessionEnds(&act) },
        8 => Downgrade { session, ticket, holds },
        9 => Campaign { session, ticket, wait, key as NameBytes, value },
        10 => Proclaim { session, ticket, leads, value },
        11 => Put { session, ticket, key, value },
        12 => Delete { session, ticket, key },
        13 => ClaimResource { resource, key },
        RAISE_VERSION => RaiseVersion { version },
        16 => Heard { sessions as Packed(HEARD_MAX) },
        17 => Leaderships { began as Packed(LEADERSHIPS_MAX) },
        18 => SetNote { session, ticket, holds, release, value },
        22 => Once { session, ticket, wait, tries, key, slot, on_offer as Implied(true) } if *on_offer,
        19 => Once { session, ticket, wait, tries, key, slot, on_offer as Implied(false) },
        23 => FinishRun { session, ticket, holds, status, stopped as Implied(true) } if *stopped,
        20 => FinishRun { session, ticket, holds, status, stopped as Implied(false) },
        // `handlers/access/named.rs` has the layout of these bytes.
        21 => Named { bytes as Rest },
        24 => AcquirePlace { session, ticket, class | wait | on_death as FLAGS_OF_PLACE, size, key, resource },
        25 => Date { ms },
        26 => Write { session, ticket, write },
        27 => ReleaseOverheld { session, ticket },
        29 => PinResource { resource, key, pinned as Implied(true) } if *pinned,
        30 => PinResource { resource, key, pinned as Implied(false) },
        31 => ExpectOffer { session, ticket },
        32 => WithdrawOffer { session, ticket },
        33 => Leap { date_ms },
        34 => SeenTtl { ttl_ms },
        35 => Register { session, ticket, registration, replace, key, value },
        36 => JoinPool { session, ticket, class as CLASS_OF_MEMBER, size, max_places, key, resource },
        40 => AcquireStep {
            session, ticket, class | mode | wait | on_death as FLAGS_OF_STEP, key, resource, reservation
        },
    }
    except Acquire;
}

/// Followed by the session, the ticket, a byte of flags, the key, and the resource or an empty name. An acquire is
/// handwritten because its decoder is the hottest, and leaves the names unchecked.
const ACQUIRE: u8 = 4;
const RELEASE: u8 = 5;
const RAISE_VERSION: u8 = 14;

const CAUSE_CLOSED: u8 = 1;
const CAUSE_EXPIRED: u8 = 2;

const FLAG_FENCED: u8 = 1;
const FLAG_WAIT: u8 = 2;
const FLAG_SHARED: u8 = 4;
const FLAG_QUARANTINE: u8 = 8;
const FLAG_REGISTERS: u8 = 16;
const PLACE_FLAGS: u8 = FLAG_FENCED | FLAG_WAIT | FLAG_QUARANTINE;
const FLAGS: u8 = PLACE_FLAGS | FLAG_SHARED | FLAG_REGISTERS;

const NAME_FIELD_MAX: usize = 2 + NAME_BYTES_MAX;
const SESSION_BYTES: usize = 12;
const CLAIM_BYTES: usize = SESSION_BYTES + 8;
const OPEN_BYTES_MAX: usize = 1 + 16 + 4 + 2 * NAME_FIELD_MAX;
const ACQUIRE_BYTES_MAX: usize = 1 + SESSION_BYTES + 8 + 1 + 2 + 2 * NAME_FIELD_MAX;
pub(super) const OPERATOR_BYTES_MAX: usize = 1 + 2 * NAME_FIELD_MAX + ActRef::BYTES_MAX;
const PUT_BYTES_MAX: usize = 1 + CLAIM_BYTES + NAME_FIELD_MAX + 4 + VALUE_BYTES_MAX;
const REGISTER_BYTES_MAX: usize = PUT_BYTES_MAX + 9;
pub(super) const WRITE_BYTES_MAX: usize = 1 + CLAIM_BYTES + Write::ENCODED_MAX;
const _: () = assert!(OPERATOR_BYTES_MAX > OPEN_BYTES_MAX && OPERATOR_BYTES_MAX > ACQUIRE_BYTES_MAX);
const _: () = assert!(OPERATOR_BYTES_MAX >= 2 + CLAIM_BYTES + 3 * NAME_FIELD_MAX, "a step fits");
const _: () = assert!(WRITE_BYTES_MAX > REGISTER_BYTES_MAX && PUT_BYTES_MAX > OPERATOR_BYTES_MAX);
pub(super) const ROLL_BYTES_MAX: usize = 3 + 16 * LEADERSHIPS_MAX;
const _: () = assert!(PUT_BYTES_MAX > ROLL_BYTES_MAX && ROLL_BYTES_MAX >= 3 + 8 * HEARD_MAX);

fn flags_of_acquire(class: Class, mode: Mode, wait: bool, on_death: OnDeath) -> u8 {
    assert!(class != Class::Election, "elections are claimed by campaigns");
    let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
    flag(class == Class::Fenced, FLAG_FENCED)
        | flag(wait, FLAG_WAIT)
        | flag(mode == Mode::Shared, FLAG_SHARED)
        | flag(on_death == OnDeath::Quarantine, FLAG_QUARANTINE)
}

impl<'a> CommandRef<'a> {
    /// Appends the bytes of the command.
    ///
    /// # Panics
    /// On [`Cause::Forgotten`]: nothing ever ends for that reason.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer(out);
        match *self {
            CommandRef::Acquire {
                session,
                ticket,
                key,
                class,
                resource,
                mode,
                wait,
                on_death,
                registers,
            } => {
                w.u8(ACQUIRE);
                (session, ticket).put(&mut w);
                w.u8(flags_of_acquire(class, mode, wait, on_death)
                    | if registers { FLAG_REGISTERS } else { 0 });
                put_bytes(&mut w, key);
                put_bytes(&mut w, resource.unwrap_or_default());
            }
            _ => self.put(&mut w),
        }
    }

    /// The command of these bytes.
    ///
    /// # Errors
    /// When they are not exactly one command. The names of an acquire are for the caller to check.
    #[inline(always)]
    pub fn decode(bytes: &'a [u8]) -> Result<CommandRef<'a>, DecodeError> {
        // Nearly all commands are of these two kinds. Inlined, their fields stay in registers; as a value
        // in memory they are written in parts and read as a whole, for which the processor waits.
        match bytes {
            [ACQUIRE, rest @ ..] => get_acquire(rest),
            [RELEASE, claim @ ..] if claim.len() == CLAIM_BYTES => {
                let (session, ticket) = claim_of(claim.first_chunk().ok_or(DecodeError::Short)?);
                Ok(CommandRef::Release { session, ticket })
            }
            _ => CommandRef::decode_rare(bytes),
        }
    }

    #[inline(never)]
    fn decode_rare(bytes: &'a [u8]) -> Result<CommandRef<'a>, DecodeError> {
        let mut r = Reader::new(bytes);
        let command = CommandRef::take(&mut r, "command")?;
        r.finish()?;
        Ok(command)
    }
}

pub(super) fn raises_to(bytes: &[u8]) -> Option<ClusterVersion> {
    match *bytes {
        [RAISE_VERSION, low, high] => Some(ClusterVersion(u16::from_le_bytes([low, high]))),
        _ => None,
    }
}

fn put_bytes(w: &mut Writer<'_>, bytes: &[u8]) {
    w.u16(bytes.len() as u16);
    w.0.extend_from_slice(bytes);
}

/// What the flags of an acquire say beside its mode.
#[inline(always)]
fn of_flags(flags: u8, known: u8) -> Result<(Class, bool, OnDeath), DecodeError> {
    if flags & !known != 0 {
        return Err(DecodeError::Unknown { what: "flags of an acquire", value: flags.into() });
    }
    let class = if flags & FLAG_FENCED != 0 { Class::Fenced } else { Class::Advisory };
    let on_death = if flags & FLAG_QUARANTINE != 0 { OnDeath::Quarantine } else { OnDeath::Release };
    Ok((class, flags & FLAG_WAIT != 0, on_death))
}

/// A code in one byte, and the silence in milliseconds, which is 0 for a closed session.
const CAUSE: Custom<Cause> = Custom(put_cause, get_cause);

fn put_cause(w: &mut Writer<'_>, cause: &Cause) {
    let (code, silent_ms) = match *cause {
        Cause::Closed => (CAUSE_CLOSED, 0),
        Cause::Expired { silent_ms } => (CAUSE_EXPIRED, silent_ms),
        Cause::Forgotten => unreachable!("no session ends by being forgotten"),
        Cause::ReportedDead { .. } | Cause::Evicted { .. } => {
            unreachable!("operators have a command of their own")
        }
    };
    w.u8(code);
    w.u64(silent_ms);
}

fn get_cause(r: &mut Reader<'_>) -> Result<Cause, DecodeError> {
    let code = r.u8()?;
    let silent_ms = r.u64()?;
    match (code, silent_ms) {
        (CAUSE_CLOSED, 0) => Ok(Cause::Closed),
        (CAUSE_CLOSED, _) => {
            Err(DecodeError::Unknown { what: "silence of a closed session", value: silent_ms })
        }
        (CAUSE_EXPIRED, _) => Ok(Cause::Expired { silent_ms }),
        _ => Err(DecodeError::Unknown { what: "cause", value: code.into() }),
    }
}

#[inline]
fn claim_of(bytes: &[u8; CLAIM_BYTES]) -> (SessionId, Ticket) {
    let [s0, s1, s2, s3, rest @ ..] = *bytes;
    let [o0, o1, o2, o3, o4, o5, o6, o7, t0, t1, t2, t3, t4, t5, t6, t7] = rest;
    let opened = Revision(u64::from_le_bytes([o0, o1, o2, o3, o4, o5, o6, o7]));
    let session = SessionId { shard: ShardId(u32::from_le_bytes([s0, s1, s2, s3])), opened };
    (session, Ticket(u64::from_le_bytes([t0, t1, t2, t3, t4, t5, t6, t7])))
}

/// An acquire, from behind its kind.
#[inline(always)]
fn get_acquire(bytes: &[u8]) -> Result<CommandRef<'_>, DecodeError> {
    let (claim, rest) = bytes.split_first_chunk().ok_or(DecodeError::Short)?;
    let (session, ticket) = claim_of(claim);
    let (&flags, rest) = rest.split_first().ok_or(DecodeError::Short)?;
    let (class, wait, on_death) = of_flags(flags, FLAGS)?;
    let mode = if flags & FLAG_SHARED != 0 { Mode::Shared } else { Mode::Exclusive };
    let (key, rest) = get_name(rest)?;
    if key.is_empty() {
        return Err(DecodeError::Name(NameError::Empty));
    }
    let (resource, rest) = get_name(rest)?;
    if !rest.is_empty() {
        return Err(DecodeError::Trailing(rest.len()));
    }
    let resource = Some(resource).filter(|name| !name.is_empty());
    let registers = flags & FLAG_REGISTERS != 0;
    Ok(CommandRef::Acquire { session, ticket, key, class, resource, mode, wait, on_death, registers })
}

#[inline]
fn get_name(bytes: &[u8]) -> Result<(&[u8], &[u8]), DecodeError> {
    let (&len, rest) = bytes.split_first_chunk().ok_or(DecodeError::Short)?;
    rest.split_at_checked(usize::from(u16::from_le_bytes(len))).ok_or(DecodeError::Short)
}

const FLAGS_OF_PLACE: Custom<(Class, bool, OnDeath)> = Custom(
    |w, &(class, wait, on_death)| w.u8(flags_of_acquire(class, Mode::Exclusive, wait, on_death)),
    |r| of_flags(r.u8()?, PLACE_FLAGS),
);

const CLASS_OF_MEMBER: Custom<Class> = Custom(
    |w, &class| w.u8(flags_of_acquire(class, Mode::Exclusive, false, OnDeath::Release)),
    |r| Ok(of_flags(r.u8()?, FLAG_FENCED)?.0),
);

const FLAGS_OF_STEP: Custom<(Class, Mode, bool, OnDeath)> = Custom(
    |w, &(class, mode, wait, on_death)| w.u8(flags_of_acquire(class, mode, wait, on_death)),
    |r| {
        let flags = r.u8()?;
        let (class, wait, on_death) = of_flags(flags, PLACE_FLAGS | FLAG_SHARED)?;
        Ok((class, if flags & FLAG_SHARED != 0 { Mode::Shared } else { Mode::Exclusive }, wait, on_death))
    },
);

/// A number that is present only if the action ends a session.
struct IfSessionEnds<'a>(&'a ActRef<'a>);

impl Layout<'_, u32> for IfSessionEnds<'_> {
    fn put(self, w: &mut Writer<'_>, number: &u32) {
        if self.0.ends().is_some() {
            w.u32(*number);
        }
    }

    fn take(self, r: &mut Reader<'_>) -> Result<u32, DecodeError> {
        if self.0.ends().is_some() { r.u32() } else { Ok(0) }
    }
}

/// A name that the command keeps as bytes.
struct NameBytes;

impl<'a> Layout<'a, &'a [u8]> for NameBytes {
    fn put(self, w: &mut Writer<'_>, name: &&[u8]) {
        put_bytes(w, name);
    }

    fn take(self, r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
        r.name_str().map(str::as_bytes)
    }
}

/// All bytes up to the end of the command.
struct Rest;

impl<'a> Layout<'a, &'a [u8]> for Rest {
    fn put(self, w: &mut Writer<'_>, bytes: &&[u8]) {
        w.0.extend_from_slice(bytes);
    }

    fn take(self, r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
        r.take(r.remaining())
    }
}

/// A count in two bytes, which can be at most this number, and then items of `N` bytes.
struct Packed(usize);

impl<'a, const N: usize> Layout<'a, &'a [[u8; N]]> for Packed {
    fn put(self, w: &mut Writer<'_>, items: &&[[u8; N]]) {
        w.u16(items.len() as u16);
        w.0.extend_from_slice(items.as_flattened());
    }

    fn take(self, r: &mut Reader<'a>) -> Result<&'a [[u8; N]], DecodeError> {
        let len = usize::from(r.u16()?);
        if len > self.0 {
            return Err(DecodeError::TooLong { what: "list", max: self.0 });
        }
        Ok(r.take(len * N)?.as_chunks().0)
    }
}
