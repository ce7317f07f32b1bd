// What a slot means: a period of the host's calendar, or a name. Both are as in `palisade once`.

const DAY_MS = 86_400_000;

/** Words that look like a period. As names they would run the job once and never again. */
const NEAR_MISSES = new Set(
  `second sec minute min minutely hour hourly hr h day daily d date today yesterday now night nightly midnight
   weekday week weekly w month monthly quarter quarterly year yearly annually`.split(/\s+/),
);

export function resolveSlot(given: string, at: Date): string {
  if (given === "day") return day(at);
  if (given === "hour") return hour(at);
  if (given === "week") return week(at);
  if (typeof given !== "string" || given.trim() === "") {
    throw new TypeError("slot must be day, hour, week or a name. Is a variable not set?");
  }
  const refuse = (advice: string): never => {
    throw new TypeError(`the slot "${given}" would run the job once and never again: ${advice}`);
  };
  if (/[%$`]/.test(given)) refuse("nothing has expanded it. Use day, hour or week, or compute the name");
  if (looksLikePeriod(given)) refuse("the periods are day, hour and week. For others, give a name that changes");
  return given;
}

/** Also finds `Day`, `@daily`, `days` and `24h`. More than two digits are a date or a commit's hash. */
function looksLikePeriod(given: string): boolean {
  const unit = given
    .trim()
    .toLowerCase()
    .replace(/^\d{0,2}/, "");
  return unit === "m" || NEAR_MISSES.has(unit.replace(/^[@ ]+|s$/g, ""));
}

function two(number: number): string {
  return String(number).padStart(2, "0");
}

function day(at: Date): string {
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
}

/** With its offset, because an hour repeats at the end of summer time. */
function hour(at: Date): string {
  const [sign, minutes] = [at.getTimezoneOffset() > 0 ? "-" : "+", Math.abs(at.getTimezoneOffset())];
  return `${day(at)}T${two(at.getHours())}${sign}${two(Math.floor(minutes / 60))}${two(minutes % 60)}`;
}

/** An ISO week begins on Monday, and belongs to the year of its Thursday. */
function week(at: Date): string {
  const thursday = Date.UTC(at.getFullYear(), at.getMonth(), at.getDate() + 3 - ((at.getDay() + 6) % 7));
  const year = new Date(thursday).getUTCFullYear();
  return `${year}-W${two(Math.floor((thursday - Date.UTC(year, 0, 1)) / DAY_MS / 7) + 1)}`;
}
