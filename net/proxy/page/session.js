// One session: what it holds and awaits, in all shards.

import { Problem, cluster, read, refusals } from "./api.js";
import { element, tag } from "./dom.js";
import { listing, sliced } from "./pages.js";
import { address, badge, byKey, causeText, command, facts, keyLink, named, quoted, section, since, span, trouble, who } from "./parts.js";
import { canReadWaits } from "./waits.js";

/** @import { Part, Unread } from "./api.js" */

const ROWS = 25;

/** @param {Part} part */
function stateOf({ lives, cause, quarantined }) {
  if (quarantined) return badge("bad", "ended, with keys in quarantine");
  if (lives) return badge("good", "active");
  return badge("plain", cause ? `ended: ${causeText(cause).replace("session ", "").replace("ended", "cause unknown")}` : "unknown, or ended long ago");
}

/** @param {Part} part */
function shardOf({ session_id }) {
  return session_id.split("-")[0];
}

/**
 * Says which shards could not be asked, and why.
 * @param {Unread[]} unknown
 * @param {string | undefined} owner
 */
function omission(unknown, owner) {
  return unknown.length > 0 && tag(
    "p.problem",
    `The session's keys in ${named("shard", unknown.map(({ shard }) => shard))} are not shown: `,
    `${[...new Set(unknown.map(({ why }) => why))].join("; ")}. `,
    owner !== undefined && element("a", { href: address("find", owner) }, "Search by owner"),
  );
}

/** @param {Part[]} parts The commands that run under their locks each have a session of their own. */
function nestedWaits(parts) {
  const title = "Nested commands waiting";
  // A command that runs under locks in two shards is listed by both parts.
  const waits = new Map(parts.flatMap((part) => part.nested_waits ?? []).map((wait) => [`${wait.session_id} ${wait.key}`, wait]));
  return waits.size > 0 && listing(title, sliced(title, ROWS, [...waits.values()]), "", {
    Key: (wait) => keyLink(wait.key),
    Waiter: who,
    "Wait time": (wait) => span(wait.waited_ms),
  });
}

/** @param {string} id */
export async function sessionView(id) {
  const title = tag("h2.subject", "Session ", tag("span.name", id));
  const session = await read("sessions/describe", { session_id: id, parts: cluster.shards && !refusals.has("parts"), nested: canReadWaits() });
  if (session instanceof Problem) return [title, trouble(session)];
  const { details, owner, quarantined } = session;
  const own = { ...session, session_id: id, lives: details !== undefined && !quarantined };
  const parts = [own, ...(session.other_parts?.items ?? [])];
  const partOf = (/** @type {Part} */ part) =>
    tag("div", element("a.name", { href: address("session", part.session_id) }, part.session_id), " ", stateOf(part));
  const about = facts({
    Owner: owner && tag("span.name", owner),
    State: stateOf(own),
    Shard: cluster.shards && shardOf(own),
    TTL: details && !quarantined && span(details.ttl_ms),
    Incarnation: details?.incarnation && tag("span.name", details.incarnation),
    "Parts in other shards": parts.length > 1 && tag("div", parts.slice(1).map(partOf)),
  });
  const /** @type {Unread[]} */ unknown = refusals.get("parts") ?? session.other_parts?.unknown ?? [];
  if (unknown.some(({ code }) => code === "not_allowed")) refusals.set("parts", unknown);
  const omitted = omission(unknown, owner);
  if (!parts.some((part) => part.lives || part.quarantined)) return [title, about, omitted];

  const claims = parts.flatMap((part) => part.claims.map((claim) => ({ ...claim, shard: shardOf(part) }))).sort(byKey);
  const keys = parts.flatMap((part) => part.keys.map((key) => ({ key, shard: shardOf(part) }))).sort(byKey);
  const nested = nestedWaits(parts);
  const nothing = omitted ? "None in the shards that could be read." : "None.";
  /** @type {import("./parts.js").Columns<{ shard?: string }>} */
  const where = cluster.shards ? { Shard: (row) => row.shard } : {};
  const dead = `report-dead --session ${quoted(id)} --evidence 'how you know'`;
  const evict = `evict ${quoted(id)} --reason 'why'`;
  return [
    title,
    about,
    omitted,
    listing("Waiting for", sliced("Waiting for", ROWS, claims.filter((it) => it.epoch === undefined)), nested && !omitted ? "None in this session. See the nested commands below." : nothing, {
      Key: (claim) => keyLink(claim.key),
      "Wait time": (claim) => since(claim.for_ms),
      ...where,
    }),
    nested,
    listing("Held locks", sliced("Held locks", ROWS, claims.filter((it) => it.epoch !== undefined)), nothing, {
      Key: (claim) => keyLink(claim.key),
      Epoch: (claim) => claim.epoch,
      "Held for": (claim) => since(claim.for_ms),
      ...where,
    }),
    listing("Ephemeral keys", sliced("Ephemeral keys", ROWS, keys), nothing, { Key: ({ key }) => keyLink(key), ...where }),
    section(
      "Operator commands",
      command("If you know that the session's process is dead, release all its locks:", dead),
      parts.some((part) => part.lives) && command("If the process may still be running, evict the session. Only fencing tokens then stop the process's writes:", evict),
    ),
  ];
}
