// One session: what it holds and awaits.

import { Problem, read } from "./api.js";
import { tag } from "./dom.js";
import { badge, causeText, command, facts, keyLink, listing, quoted, section, since, span, trouble } from "./parts.js";

/** @import { Overview, Session } from "./api.js" */

/** @param {Session} session */
function stateOf({ details, cause, quarantined }) {
  if (quarantined) return badge("bad", "ended, and its keys are in quarantine");
  if (details) return badge("good", "lives");
  return badge("plain", cause ? `ended: ${causeText(cause).replace("its session", "it")}` : "not known, or long ended");
}

/**
 * @param {Overview} cluster
 * @param {string} id
 */
export async function sessionView(cluster, id) {
  const title = tag("h2.subject", "Session ", tag("span.name", id));
  const session = await read("sessions/describe", { session_id: id });
  if (session instanceof Problem) return [title, trouble(session)];
  const { details, owner, claims, keys, quarantined } = session;
  const about = facts({
    Owner: owner && tag("span.name", owner),
    State: stateOf(session),
    Shard: cluster.shards && `${id.split("-")[0]}. Its holder may have parts of the session in others, which end with it`,
    TTL: details && !quarantined && span(details.ttl_ms),
    Incarnation: details?.incarnation && tag("span.name", details.incarnation),
  });
  if (!details) return [title, about];
  const some = (/** @type {boolean} */ held) => ({ items: claims.filter((it) => (it.epoch !== undefined) === held), more: false });
  const dead = `report-dead --session ${quoted(id)} --evidence 'how you know'`;
  const evict = `evict ${quoted(id)} --reason 'why'`;
  return [
    title,
    about,
    listing("Holds", some(true), "Nothing.", {
      Key: (claim) => keyLink(claim.key),
      Epoch: (claim) => claim.epoch,
      "Held for": (claim) => since(claim.for_ms),
    }),
    listing("Awaits", some(false), "Nothing.", {
      Key: (claim) => keyLink(claim.key),
      "Waits for": (claim) => since(claim.for_ms),
    }),
    listing("Has put", { items: keys, more: false }, "Nothing.", { "Ephemeral key": keyLink }),
    section(
      "To intervene",
      command(cluster, "If you know that its process is dead, pass on all that it holds:", dead),
      !quarantined && command(cluster, "If it may be alive, end it. Only fences then stop its writes:", evict),
    ),
  ];
}
