//! The frames of an acquire and of its grant, with their checksums.

use std::hint::black_box;

use criterion::Criterion;
use palisade_types::{Class, Epoch, Fence, Mode, OnDeath, Reply, RequestId, Ticket};
use palisade_wire::{Frame, Frames, MessageError, Request, Wait, decode_reply, encode_reply};

use crate::{SESSION, key};

pub(crate) fn codec(c: &mut Criterion) {
    let acquire = Request::Acquire {
        session: SESSION,
        ticket: Ticket(1),
        key: key(1),
        class: Class::Fenced,
        resource: Some(key(1)),
        mode: Mode::Exclusive,
        wait: Wait::No,
        on_death: OnDeath::Release,
    };
    both_ways(c, "acquire", &acquire, Request::encode, Request::decode);
    let fence = Fence::new(key(1), Epoch(7), Epoch(7)).expect("a valid fence");
    let grant = Reply::Granted { session: SESSION, ticket: Ticket(1), fence };
    both_ways(c, "grant", &grant, encode_reply, decode_reply);
}

fn both_ways<T>(
    c: &mut Criterion,
    name: &str,
    message: &T,
    encode: impl Fn(&T, RequestId, &mut Vec<u8>),
    decode: impl Fn(&Frame<'_>) -> Result<T, MessageError>,
) {
    let (mut group, mut bytes) = (c.benchmark_group("wire"), Vec::new());
    encode(message, RequestId(1), &mut bytes);
    group.bench_function(format!("encode_{name}"), |b| {
        b.iter(|| {
            bytes.clear();
            encode(black_box(message), RequestId(1), black_box(&mut bytes));
        });
    });
    group.bench_function(format!("decode_{name}"), |b| {
        b.iter(|| {
            let frame = Frames::new(black_box(&bytes)).next_frame().ok().flatten().expect("a whole frame");
            decode(&frame).expect("a valid message")
        });
    });
}
