// How the page writes numbers, times and clients. All times are in UTC, as in the members' own texts.

/** @param {number} n */
const number = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 100 ? 1 : 0 });

/** @param {number} seconds */
function span(seconds) {
  const s = Math.floor(seconds);
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${s % 60}s`;
  return `${Math.floor(s / 3600)}h ${Math.floor((s % 3600) / 60)}m`;
}

/** @param {number} seconds */
function duration(seconds) {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  return seconds < 60 ? `${number(seconds)}s` : span(seconds);
}

/** @param {string | number} [time] */
function when(time) {
  if (!time) return "–";
  const [day, clock] = new Date(time).toISOString().split("T");
  return `${day} ${clock.slice(0, 8)}\u00a0UTC`;
}

/** @param {number} time */
const minuteOfDay = (time) => new Date(time).toISOString().slice(11, 16);

/** @type {(shown: number, matching: number) => string} */
const partOf = (shown, matching) => (matching > shown ? `${shown} of ${number(matching)}. Search to find others.` : "");

/** @type {Map<string, string>} */
let instanceNames = new Map();

/**
 * clientName is the name of a client's instance, if it has one.
 * @param {string} clientID
 */
const clientName = (clientID) => instanceNames.get(clientID) ?? clientID;

/**
 * withCaller adds who has asked over HTTP.
 * @param {string} clientID
 * @param {string} [caller]
 */
const withCaller = (clientID, caller) => clientName(clientID) + (caller ? ` (${caller})` : "");
