// The places and members of a pool, and how to take a place out of service.

import { listing, sliced } from "./pages.js";
import { byKey, command, count, holderOf, keyLink, keyWords, outOfService, since, who } from "./parts.js";

/** @import { Lock, Pool, PoolMember } from "./api.js" */

const ROWS = 25;
/** So many drained places have their command on the page of the pool. Each has it on its own page. */
const COMMANDS = 3;

/**
 * The places that are held or drained. A drained place can still be held: its holder finishes.
 * @param {Pool} pool
 * @param {Lock[]} places
 */
export function placesOf({ key: name, drained = [] }, places) {
  const held = new Map(places.map(({ key, holder }) => [key, holder]));
  const out = new Map(drained.map((it) => [`${name}#${it.place}`, it]));
  const rows = [...new Set([...held.keys(), ...out.keys()])].map((key) => ({ key, holder: held.get(key), out: out.get(key) }));
  return listing("Places", sliced("Places", ROWS, rows.sort(byKey)), "All places are free.", {
    Place: (place) => keyLink(place.key),
    Holder: (place) => holderOf(place.holder, 1),
    "Held for": ({ holder }) => holder && since(holder.held_ms),
    ...(out.size > 0 && { Status: (/** @type {(typeof rows)[number]} */ it) => it.out && outOfService("drained", it.out) }),
  });
}

/** @param {PoolMember[]} members */
export function membersOf(members) {
  return listing("Members", sliced("Members", ROWS, members), "The pool has no members.", {
    Member: (member) => who(member),
    Holds: (member) => count(member.held),
    Share: ({ share, max_places }) => `${count(share)}${share === max_places ? " (its ceiling)" : ""}`,
    "Member for": (member) => since(member.joined_ms),
  });
}

/**
 * The command that drains a place, or returns it to service.
 * @param {Pool} pool
 * @param {number} place
 */
export function placeCommand({ key, drained }, place) {
  return drained?.some((it) => it.place === place)
    ? command(`Return place ${place} to service:`, `pool undrain ${keyWords(key)} ${place}`)
    : command(`Take place ${place} out of service. The current holder can finish:`, `pool drain --reason 'why' ${keyWords(key)} ${place}`);
}

/** @param {Pool} pool */
export function poolCommands(pool) {
  const drained = new Set(pool.drained?.map((it) => it.place));
  const serving = Array.from({ length: pool.size }, (_, place) => place).find((place) => !drained.has(place));
  const places = [...[...drained].slice(0, COMMANDS), ...(serving === undefined ? [] : [serving])];
  return [
    ...places.map((place) => placeCommand(pool, place)),
    command("Add a place to the pool:", `pool resize ${keyWords(pool.key)} ${pool.size + 1}`),
  ];
}
