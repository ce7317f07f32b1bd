//! The bytes of commands.
//!
//! ```text
//! kind u8, then, little-endian, names with a length in two bytes (0: none):
//! 1 open session  token u128, ttl_ms u32, owner name?, incarnation name?
//! 2 end session   session, cause u8 (1 closed, 2 expired), silent_ms u64 (closed: 0), release_now u32
//! 3 sweep         releases u32
//! 4 acquire       session, ticket u64, flags u8 (1 fenced, 2 wait, 4 shared, 8 quarantine, 16 registers),
//!                 key name, resource name?
//! 5 release       session, ticket u64
//! 6 cancel        session, ticket u64, timeout u8 (0 or 1)
//! 7 operator      by name, reason name, act u8, and then: 1 report dead, 2 evict: session, release_now u32;
//!                 3 force release, 4 retire: epoch u64, key name
//! 8 downgrade     session, ticket u64, holds u64 (the ticket of the claim)
//! 9 campaign      session, ticket u64, wait u8 (0 or 1), key name, value: as of a put
//! 10 proclaim     session, ticket u64, leads u64 (the ticket of the claim), value: as of a put
//! 11 put          session, ticket u64, key name, value: its length in four bytes, and its bytes
//! 12 delete       session, ticket u64, key name
//! 13 claim resource  resource name, key name
//! 14 raise version   version u16
//! 15 members         as in `palisade_types::members`; alone in its block, which raft reads too
//! 16 heard           how many u16 (0: all), then the revision u64 at which each session was opened
//! 17 leaderships     how many u16, then of each the index u64 of its first entry, and how long ago, ms u64
//! 18 set note     session, ticket u64, holds u64, release u8 (0 or 1), value: as of a put
//! 19 once         session, ticket u64, wait u8 (0 or 1), tries u16 (not 0), key name, slot name
//! 20 finish run   session, ticket u64, holds u64, status u8
//! 21 named        as in `access/named.rs`
//! 22 once, on offer  as 19
//! 23 stop run     as 20
//! 24 acquire place   session, ticket u64, flags u8 (1, 2 and 8 of an acquire), size u16, key name, resource name?
//! 25 date         ms u64
//! 26 write        session, ticket u64, and the rest as in `palisade_types::write`
//! 27 release, overheld  as 5
//! 28 end session, after an outage  as 2, then from_ms u64, until_ms u64
//! 29 pin resource    as 13
//! 30 unpin resource  as 13
//! 31 expect offer    as 5
//! 32 withdraw offer  as 5
//! session: shard u32, opened u64
//! ```

use alloc::vec::Vec;

use palisade_types::history::Outage;
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::write::{Write, WriteRef};
use palisade_types::{
    ActRef, Cause, Class, ClusterVersion, DecodeError, LogIndex, Mode, NameError, OnDeath, PoolSize, Reader,
    SessionId, SessionToken, ShardId, Ticket, Writer,
};

use super::CommandRef;
use crate::records::roll::{HEARD_MAX, LEADERSHIPS_MAX};

const OPEN_SESSION: u8 = 1;
const END_SESSION: u8 = 2;
const SWEEP: u8 = 3;
const ACQUIRE: u8 = 4;
const RELEASE: u8 = 5;
const CANCEL: u8 = 6;
const OPERATOR: u8 = 7;
const DOWNGRADE: u8 = 8;
const CAMPAIGN: u8 = 9;
const PROCLAIM: u8 = 10;
const PUT: u8 = 11;
const DELETE: u8 = 12;
const CLAIM_RESOURCE: u8 = 13;
const RAISE_VERSION: u8 = 14;
const HEARD: u8 = 16;
const LEADERSHIPS: u8 = 17;
const SET_NOTE: u8 = 18;
const ONCE: u8 = 19;
const FINISH_RUN: u8 = 20;
const NAMED: u8 = 21;
const ONCE_ON_OFFER: u8 = 22;
const STOP_RUN: u8 = 23;
const ACQUIRE_PLACE: u8 = 24;
const DATE: u8 = 25;
const WRITE: u8 = 26;
const RELEASE_OVERHELD: u8 = 27;
const END_AFTER_OUTAGE: u8 = 28;
const PIN_RESOURCE: u8 = 29;
const UNPIN_RESOURCE: u8 = 30;
const EXPECT_OFFER: u8 = 31;
const WITHDRAW_OFFER: u8 = 32;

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
const CAMPAIGN_BYTES_MAX: usize = PUT_BYTES_MAX + 1;
pub(super) const WRITE_BYTES_MAX: usize = 1 + CLAIM_BYTES + Write::ENCODED_MAX;
const _: () = assert!(OPERATOR_BYTES_MAX > OPEN_BYTES_MAX && OPERATOR_BYTES_MAX > ACQUIRE_BYTES_MAX);
const _: () = assert!(WRITE_BYTES_MAX > CAMPAIGN_BYTES_MAX && PUT_BYTES_MAX > OPERATOR_BYTES_MAX);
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
            CommandRef::OpenSession { token, ttl_ms, owner, incarnation } => {
                w.u8(OPEN_SESSION);
                w.u128(token.0);
                w.u32(ttl_ms);
                w.opt_name(owner);
                w.opt_name(incarnation);
            }
            CommandRef::EndSession { session, cause, release_now, outage } => {
                put_end(&mut w, session, cause, release_now, outage);
            }
            CommandRef::Sweep { releases } => put_number(&mut w, SWEEP, &releases.to_le_bytes()),
            CommandRef::Acquire { .. } => put_acquire(&mut w, self),
            CommandRef::Release { session, ticket } => put_claim(&mut w, RELEASE, session, ticket),
            CommandRef::ReleaseOverheld { session, ticket } => {
                put_claim(&mut w, RELEASE_OVERHELD, session, ticket)
            }
            CommandRef::ExpectOffer { session, ticket } => put_claim(&mut w, EXPECT_OFFER, session, ticket),
            CommandRef::WithdrawOffer { session, ticket } => {
                put_claim(&mut w, WITHDRAW_OFFER, session, ticket)
            }
            CommandRef::Cancel { session, ticket, timeout } => {
                put_claim(&mut w, CANCEL, session, ticket);
                w.bool(timeout);
            }
            CommandRef::Operator { by, reason, act, release_now } => {
                w.u8(OPERATOR);
                w.name(by);
                w.name(reason);
                act.encode(&mut w);
                if act.ends().is_some() {
                    w.u32(release_now);
                }
            }
            CommandRef::Downgrade { session, ticket, holds } => {
                put_claim(&mut w, DOWNGRADE, session, ticket);
                w.u64(holds.0);
            }
            CommandRef::Campaign { session, ticket, key, value, wait } => {
                put_claim(&mut w, CAMPAIGN, session, ticket);
                w.bool(wait);
                put_bytes(&mut w, key);
                w.bytes(value);
            }
            CommandRef::Proclaim { session, ticket, leads, value } => {
                put_claim(&mut w, PROCLAIM, session, ticket);
                w.u64(leads.0);
                w.bytes(value);
            }
            CommandRef::Put { session, ticket, key, value } => {
                put_claim(&mut w, PUT, session, ticket);
                w.name(key);
                w.bytes(value);
            }
            CommandRef::Delete { session, ticket, key } => {
                put_claim(&mut w, DELETE, session, ticket);
                w.name(key);
            }
            CommandRef::ClaimResource { resource, key } => put_pair(&mut w, CLAIM_RESOURCE, resource, key),
            CommandRef::PinResource { resource, key, pinned } => {
                put_pair(&mut w, if pinned { PIN_RESOURCE } else { UNPIN_RESOURCE }, resource, key)
            }
            CommandRef::RaiseVersion { version } => {
                put_number(&mut w, RAISE_VERSION, &version.0.to_le_bytes())
            }
            CommandRef::SetNote { session, ticket, holds, value, release } => {
                put_claim(&mut w, SET_NOTE, session, ticket);
                w.u64(holds.0);
                w.bool(release);
                w.bytes(value);
            }
            CommandRef::Once { session, ticket, key, slot, tries, wait, on_offer } => {
                put_claim(&mut w, if on_offer { ONCE_ON_OFFER } else { ONCE }, session, ticket);
                w.bool(wait);
                w.u16(tries.get());
                w.name(key);
                w.name(slot);
            }
            CommandRef::FinishRun { session, ticket, holds, status, stopped } => {
                put_claim(&mut w, if stopped { STOP_RUN } else { FINISH_RUN }, session, ticket);
                w.u64(holds.0);
                w.u8(status);
            }
            CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death } => {
                put_claim(&mut w, ACQUIRE_PLACE, session, ticket);
                let flags = flags_of_acquire(class, Mode::Exclusive, wait, on_death);
                put_place(&mut w, flags, size, key, resource);
            }
            CommandRef::Write { session, ticket, write } => {
                put_claim(&mut w, WRITE, session, ticket);
                w.0.extend_from_slice(write.bytes());
            }
            CommandRef::Date { ms } => put_number(&mut w, DATE, &ms.to_le_bytes()),
            CommandRef::Named { bytes } => w.0.extend([NAMED].iter().chain(bytes)),
            CommandRef::Heard { sessions } => put_list(&mut w, HEARD, sessions),
            CommandRef::Leaderships { began } => put_list(&mut w, LEADERSHIPS, began),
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
        let command = match r.u8()? {
            OPEN_SESSION => CommandRef::OpenSession {
                token: SessionToken(r.u128()?),
                ttl_ms: r.u32()?,
                owner: r.opt_name_str()?,
                incarnation: r.opt_name_str()?,
            },
            kind @ (END_SESSION | END_AFTER_OUTAGE) => get_end(&mut r, kind == END_AFTER_OUTAGE)?,
            SWEEP => CommandRef::Sweep { releases: r.u32()? },
            RELEASE => {
                let (session, ticket) = get_claim(&mut r)?;
                CommandRef::Release { session, ticket }
            }
            kind @ (RELEASE_OVERHELD | EXPECT_OFFER | WITHDRAW_OFFER) => of_claim(kind, get_claim(&mut r)?),
            CANCEL => {
                let (session, ticket) = get_claim(&mut r)?;
                CommandRef::Cancel { session, ticket, timeout: r.bool("timeout")? }
            }
            DOWNGRADE => {
                let (session, ticket) = get_claim(&mut r)?;
                CommandRef::Downgrade { session, ticket, holds: Ticket(r.u64()?) }
            }
            CAMPAIGN => {
                let (session, ticket) = get_claim(&mut r)?;
                let wait = r.bool("wait")?;
                let key = r.name_str()?.as_bytes();
                CommandRef::Campaign { session, ticket, key, value: get_value(&mut r)?, wait }
            }
            PROCLAIM => {
                let (session, ticket) = get_claim(&mut r)?;
                let leads = Ticket(r.u64()?);
                CommandRef::Proclaim { session, ticket, leads, value: get_value(&mut r)? }
            }
            OPERATOR => {
                let (by, reason) = (r.name_str()?, r.name_str()?);
                let act = ActRef::decode(&mut r)?;
                let release_now = if act.ends().is_some() { r.u32()? } else { 0 };
                CommandRef::Operator { by, reason, act, release_now }
            }
            PUT => {
                let (session, ticket) = get_claim(&mut r)?;
                let key = r.name_str()?;
                CommandRef::Put { session, ticket, key, value: r.bytes("value", VALUE_BYTES_MAX)? }
            }
            DELETE => {
                let (session, ticket) = get_claim(&mut r)?;
                CommandRef::Delete { session, ticket, key: r.name_str()? }
            }
            SET_NOTE => {
                let (session, ticket) = get_claim(&mut r)?;
                let (holds, release) = (Ticket(r.u64()?), r.bool("release")?);
                CommandRef::SetNote { session, ticket, holds, value: get_value(&mut r)?, release }
            }
            kind @ (ONCE | ONCE_ON_OFFER) => {
                let ((session, ticket), on_offer) = (get_claim(&mut r)?, kind == ONCE_ON_OFFER);
                let (wait, tries) = (r.bool("wait")?, r.non_zero_u16("tries")?);
                CommandRef::Once {
                    session,
                    ticket,
                    key: r.name_str()?,
                    slot: r.name_str()?,
                    tries,
                    wait,
                    on_offer,
                }
            }
            kind @ (FINISH_RUN | STOP_RUN) => {
                let ((session, ticket), stopped) = (get_claim(&mut r)?, kind == STOP_RUN);
                CommandRef::FinishRun { session, ticket, holds: Ticket(r.u64()?), status: r.u8()?, stopped }
            }
            WRITE => {
                let (session, ticket) = get_claim(&mut r)?;
                CommandRef::Write { session, ticket, write: WriteRef::decode(&mut r)? }
            }
            ACQUIRE_PLACE => get_place(&mut r)?,
            kind @ (PIN_RESOURCE | UNPIN_RESOURCE) => CommandRef::PinResource {
                resource: r.name_str()?,
                key: r.name_str()?,
                pinned: kind == PIN_RESOURCE,
            },
            DATE => CommandRef::Date { ms: r.u64()? },
            CLAIM_RESOURCE => CommandRef::ClaimResource { resource: r.name_str()?, key: r.name_str()? },
            RAISE_VERSION => CommandRef::RaiseVersion { version: ClusterVersion(r.u16()?) },
            NAMED => CommandRef::Named { bytes: r.take(r.remaining())? },
            HEARD => CommandRef::Heard { sessions: get_list(&mut r, HEARD_MAX)? },
            LEADERSHIPS => CommandRef::Leaderships { began: get_list(&mut r, LEADERSHIPS_MAX)? },
            other => return Err(DecodeError::Unknown { what: "command", value: other.into() }),
        };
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

fn put_end(w: &mut Writer<'_>, session: SessionId, cause: Cause, release_now: u32, outage: Option<Outage>) {
    w.u8(if outage.is_some() { END_AFTER_OUTAGE } else { END_SESSION });
    w.session(session);
    put_cause(w, cause);
    w.u32(release_now);
    if let Some(outage) = outage {
        w.u64(outage.from_ms);
        w.u64(outage.until_ms);
    }
}

fn get_end<'a>(r: &mut Reader<'a>, has_outage: bool) -> Result<CommandRef<'a>, DecodeError> {
    let (session, cause, release_now) = (r.session()?, get_cause(r)?, r.u32()?);
    let outage = if has_outage { Some(Outage { from_ms: r.u64()?, until_ms: r.u64()? }) } else { None };
    Ok(CommandRef::EndSession { session, cause, release_now, outage })
}

#[inline]
fn put_acquire(w: &mut Writer<'_>, command: &CommandRef<'_>) {
    if let CommandRef::Acquire { session, ticket, key, class, resource, mode, wait, on_death, registers } =
        *command
    {
        put_claim(w, ACQUIRE, session, ticket);
        w.u8(flags_of_acquire(class, mode, wait, on_death) | if registers { FLAG_REGISTERS } else { 0 });
        put_bytes(w, key);
        put_bytes(w, resource.unwrap_or_default());
    }
}

fn put_bytes(w: &mut Writer<'_>, bytes: &[u8]) {
    w.u16(bytes.len() as u16);
    w.0.extend_from_slice(bytes);
}

fn put_place(w: &mut Writer<'_>, flags: u8, size: PoolSize, key: &str, resource: Option<&str>) {
    w.u8(flags);
    w.u16(size.get());
    w.name(key);
    w.opt_name(resource);
}

fn get_place<'a>(r: &mut Reader<'a>) -> Result<CommandRef<'a>, DecodeError> {
    let ((session, ticket), flags) = (get_claim(r)?, r.u8()?);
    let (class, wait, on_death) = of_flags(flags, PLACE_FLAGS)?;
    let (size, key, resource) = (PoolSize::decode(r)?, r.name_str()?, r.opt_name_str()?);
    Ok(CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death })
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

fn put_list<const N: usize>(w: &mut Writer<'_>, kind: u8, items: &[[u8; N]]) {
    w.u8(kind);
    w.u16(items.len() as u16);
    w.0.extend_from_slice(items.as_flattened());
}

fn get_list<'a, const N: usize>(r: &mut Reader<'a>, max: usize) -> Result<&'a [[u8; N]], DecodeError> {
    let len = usize::from(r.u16()?);
    if len > max {
        return Err(DecodeError::TooLong { what: "list", max });
    }
    Ok(r.take(len * N)?.as_chunks().0)
}

fn put_cause(w: &mut Writer<'_>, cause: Cause) {
    let (code, silent_ms) = match cause {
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

#[inline]
fn put_claim(w: &mut Writer<'_>, kind: u8, session: SessionId, ticket: Ticket) {
    w.u8(kind);
    w.session(session);
    w.u64(ticket.0);
}

fn get_value<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    r.bytes("value", VALUE_BYTES_MAX)
}

fn of_claim(kind: u8, (session, ticket): (SessionId, Ticket)) -> CommandRef<'static> {
    match kind {
        EXPECT_OFFER => CommandRef::ExpectOffer { session, ticket },
        WITHDRAW_OFFER => CommandRef::WithdrawOffer { session, ticket },
        _ => CommandRef::ReleaseOverheld { session, ticket },
    }
}

fn get_claim(r: &mut Reader<'_>) -> Result<(SessionId, Ticket), DecodeError> {
    Ok(claim_of(r.take(CLAIM_BYTES)?.first_chunk().ok_or(DecodeError::Short)?))
}

#[inline]
fn claim_of(bytes: &[u8; CLAIM_BYTES]) -> (SessionId, Ticket) {
    let [s0, s1, s2, s3, rest @ ..] = *bytes;
    let [o0, o1, o2, o3, o4, o5, o6, o7, t0, t1, t2, t3, t4, t5, t6, t7] = rest;
    let opened = LogIndex(u64::from_le_bytes([o0, o1, o2, o3, o4, o5, o6, o7]));
    let session = SessionId { shard: ShardId(u32::from_le_bytes([s0, s1, s2, s3])), opened };
    (session, Ticket(u64::from_le_bytes([t0, t1, t2, t3, t4, t5, t6, t7])))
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

fn put_number(w: &mut Writer<'_>, kind: u8, number: &[u8]) {
    w.u8(kind);
    w.0.extend_from_slice(number);
}

fn put_pair(w: &mut Writer<'_>, kind: u8, resource: &str, key: &str) {
    w.u8(kind);
    w.name(resource);
    w.name(key);
}
