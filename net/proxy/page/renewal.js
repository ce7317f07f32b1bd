// When the view is renewed: every second, and immediately when that is asked for.

const RENEW_MS = 1000;

let wake = () => {};
let isAsked = false;

export function renewSoon() {
  isAsked = true;
  wake();
}

/** @param {() => Promise<void>} renew No two calls of it overlap. */
export async function keepRenewing(renew) {
  for (;;) {
    isAsked = false;
    if (!document.hidden) await renew().catch(reportError);
    if (isAsked) continue;
    await new Promise((resolve) => {
      wake = () => resolve(undefined);
      setTimeout(wake, RENEW_MS);
    });
  }
}
