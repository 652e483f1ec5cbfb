// Decides what is live and what is old, and handles the controls. It is the last of the scripts.

const searchBox = /** @type {HTMLInputElement} */ ($("#search"));
const counts = /** @type {const} */ (["held", "waiters", "grants_per_second", "expired_last_minute"]);

// The page keeps these itself, because a stream does not outlast a pause, or 10 s behind a login.
/** @type {{view: View, search: string} | undefined} the last view with a current list of locks */
let lastListed;
/** @type {View | undefined} the last view with a history */
let lastWithHistory;
/** @type {View | undefined} */
let lastView;
let lastHeard = 0;
let staleTimer = 0;

/**
 * markOld greys a part of the page, and says why. An empty text makes it live.
 * @param {"table" | "history" | "cluster"} part
 * @param {string} text
 */
function markOld(part, text) {
  for (const section of document.querySelectorAll(`[data-part=${part}]`)) {
    section.classList.toggle("old", text !== "");
    put($(".age", section), text);
  }
}

/** @param {string | number} [time] */
const outOfDate = (time) => (time ? `Out of date: ${when(time)}` : "");

/**
 * @param {View} view
 * @param {string} search
 */
function show(view, search) {
  [lastView, lastHeard] = [view, Date.now()];
  clearTimeout(staleTimer);
  staleTimer = setTimeout(() => showStopped("Reconnecting: this page is not live"), silenceLimit);
  if (!view.locks_error) lastListed = { view, search };
  if (view.history.until) lastWithHistory = view;
  const listed = lastListed ?? { view, search };
  const past = lastWithHistory ?? view;
  instanceNames = new Map([listed.view, past, view].flatMap((from) => Object.entries(from.instance_names ?? {})));
  document.body.className = "";
  $("#login").hidden = true;
  showVerdict(view.state, view.summary, view.findings);
  showMembers(view);
  for (const key of counts) put($(`#${key}`), listed.view.counts_hidden ? "–" : number(listed.view[key]));
  showLocks(listed.view, listed.search);
  showJobsAndGroups(listed.view);
  showHistory({ ...past.history, notes: view.history.notes }, search);
  const otherSearch = listed.search === search ? "" : ", before your search";
  markOld("table", listed.view === view ? "" : outOfDate(listed.view.read_at) + otherSearch);
  markOld("history", past === view ? "" : outOfDate(past.history.until));
  markOld("cluster", "");
}

/**
 * showNotLive keeps all that the page has, but as old data.
 * @param {string} state
 * @param {string} summary
 * @param {Finding[]} findings
 */
function showNotLive(state, summary, findings) {
  clearTimeout(staleTimer);
  document.body.className = "stale";
  showVerdict(state, summary, findings);
  markOld("table", outOfDate(lastListed?.view.read_at));
  markOld("history", outOfDate(lastWithHistory?.history.until));
  markOld("cluster", outOfDate(lastHeard));
}

/** @param {string} summary */
function showStopped(summary) {
  const before = lastView && [{ text: `As of ${when(lastHeard)}: ${lastView.summary}` }, ...lastView.findings];
  showNotLive("unknown", summary, before ?? []);
}

const quickRetry = 200; // ms

let reading = new AbortController();
let timer = 0;
let paused = false;

/** @param {Record<string, string>} params */
function query(params) {
  return `?${new URLSearchParams(searchBox.value ? { ...params, search: searchBox.value } : params)}`;
}

function disconnect() {
  reading.abort();
  clearTimeout(timer);
}

// A paused or hidden page costs the member nothing. It looks old until the next view has come.
async function connect() {
  disconnect();
  if (paused || document.hidden) return showStopped(paused ? "Paused: this page is not live" : "Not live");
  reading = new AbortController();
  const [stop, search, heardBefore] = [reading.signal, searchBox.value, lastHeard];
  const failure = await follow(query({ format: "events" }), stop, (view) => show(view, search));
  if (stop.aborted) return;
  // The end of a stream is no outage until the retries have failed, too. Meanwhile staleTimer marks old data.
  if (failure?.mayPass && (lastHeard !== heardBefore || Date.now() - lastHeard < silenceLimit)) {
    timer = setTimeout(connect, quickRetry);
    return;
  }
  if (failure) {
    const age = lastView ? [{ text: "What you see is out of date." }] : [];
    showNotLive(failure.needsLogin ? "warning" : "down", failure.summary, [...age, failure]);
    $("#login").hidden = !failure.needsLogin;
  }
  timer = setTimeout(connect, failure?.retryAfter ?? 0);
}

/** @param {boolean} on */
function setPaused(on) {
  if (paused && !on) showStopped("Connecting…");
  paused = on;
  put($("#pause"), paused ? "Resume" : "Pause");
  connect();
}

searchBox.value = new URLSearchParams(location.search).get("search") ?? "";
$("#json").setAttribute("href", query({ format: "json" }));
searchBox.oninput = () => {
  history.replaceState(null, "", query({}));
  $("#json").setAttribute("href", query({ format: "json" }));
  disconnect();
  timer = setTimeout(() => setPaused(false), 150);
};
$("#pause").onclick = () => setPaused(!paused);
$("#login").onclick = () => location.reload();
document.onvisibilitychange = connect;
connect();
