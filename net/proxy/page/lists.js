// The list of locks, which several views have.

import { count, holderOf, keyLink, since } from "./parts.js";

/** @import { Lock } from "./api.js" */
/** @import { Columns } from "./parts.js" */

/** The rows of a list that shares its view with others. */
export const ROWS = 10;

/** @satisfies {Columns<Lock>} */
export const HELD = {
  Key: (lock) => keyLink(lock.key),
  Holder: (lock) => holderOf(lock.holder, lock.holding),
  "Held for": ({ holder }) => holder && since(holder.held_ms),
  Waiters: (lock) => count(lock.waiting),
};
