"use strict";
// Names come from clients. They reach the page through textContent only.

const silenceLimit = 4000; // ms without a view; the member sends two a second
const retryPause = 1000;
const longWait = 30; // seconds

const $ = (selector, within = document) => within.querySelector(selector);
const number = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 100 ? 1 : 0 });

// put changes text only if it differs, so that selections stay and screen readers keep quiet.
function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function span(seconds) {
  const s = Math.floor(seconds);
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${s % 60}s`;
  return `${Math.floor(s / 3600)}h ${Math.floor((s % 3600) / 60)}m`;
}

// list makes the children of parent show items. It keeps the elements that stay, and the focus.
function list(parent, template, items, keyOf, fill) {
  const focused = document.activeElement;
  const keys = items.map(keyOf);
  const wanted = new Set(keys);
  const old = new Map();
  for (const child of [...parent.children]) {
    if (wanted.has(child.key)) old.set(child.key, child);
    else child.remove();
  }
  items.forEach((item, i) => {
    const element = old.get(keys[i]) ?? $(template).content.firstElementChild.cloneNode(true);
    element.key = keys[i];
    fill(element, item);
    if (parent.children[i] !== element) parent.insertBefore(element, parent.children[i] ?? null);
  });
  if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true });
}

const byPlace = (_, i) => i;

function showVerdict(state, summary, findings) {
  $("#verdict").dataset.state = state;
  put($("#summary"), summary);
  list($("#findings"), "#finding", findings, byPlace, put);
  document.title = `${summary} · raftlock`;
}

function stateOf(member) {
  if (!member.answers) return ["down", "No answer"];
  if (member.problem) return ["down", "Not serving"];
  if (member.warnings) return ["warning", "Needs attention"];
  return ["ok", "Serving"];
}

function fillMember(card, member) {
  const [state, words] = stateOf(member);
  card.dataset.state = state;
  card.classList.toggle("leader", member.role === "Leader");
  put($(".name", card), member.name);
  const hasLog = member.role !== "Client";
  put($(".role", card), hasLog ? member.role : "No vote");
  $("dl", card).hidden = !hasLog;
  put($(".state", card), words);
  const lag = member.lag_entries;
  put($(".lag", card), lag === null ? "unknown" : `${number(lag)} ${lag === 1 ? "entry" : "entries"}`);
  put($(".disk", card), member.disk_seconds ? `${number(member.disk_seconds * 1000)} ms` : "unknown");
}

function fillWaiter(chip, waiter) {
  putClient($(".client", chip), waiter.client);
  put($(".waited", chip), span(waiter.waited_seconds) + (waiter.priority ? `, priority ${waiter.priority}` : ""));
}

const timeOfDay = new Intl.DateTimeFormat([], { timeStyle: "medium", hourCycle: "h23" });

function fillLock(row, lock) {
  const queue = lock.queue ?? [];
  row.classList.toggle("slow", !lock.lead && lock.held_seconds >= longWait && lock.longest_wait_seconds >= longWait);
  put($(".name", row), lock.name);
  put($(".token", row), `token ${lock.token}`);
  putClient($(".holder", row), lock.holder);
  row.classList.toggle("standbys", Boolean(lock.lead));
  put($(".caller", row), lock.caller ?? "");
  put($(".others", row), lock.holders > 1 ? `and ${number(lock.holders - 1)} more` : "");
  put($(".held", row), span(lock.held_seconds));
  put($(".since", row), `since ${timeOfDay.format(new Date(lock.since))}`);
  put($(".left", row), span(Math.ceil(lock.left_seconds)));
  list($(".queue", row), "#waiter", queue, byPlace, fillWaiter);
  const more = lock.waiters - queue.length;
  put($(".more", row), more > 0 ? `and ${number(more)} more` : lock.waiters ? "" : "nobody waits");
  const button = $("button", row);
  button.hidden = document.body.dataset.release !== "true";
  button.setAttribute("aria-label", `Release ${lock.name}`);
  button.onclick = () => release(lock);
}

const dateAndTime = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "long", hourCycle: "h23" });

/** @param {string} [time] */
const when = (time) => (time ? dateAndTime.format(new Date(time)) : "–");

const marks = new Map([["succeeded", "✓"], ["failed", "×"], ["given_up", "×"], ["interrupted", "!"], ["running", "…"]]);

/**
 * @param {HTMLElement} mark
 * @param {{due: string, instance: string, duration_ms: number, result: string, error?: string, request?: string}} attempt
 */
function fillAttempt(mark, attempt) {
  const ms = attempt.duration_ms;
  const took = ms ? ` after ${ms < 1000 ? `${ms} ms` : span(ms / 1000)}` : "";
  const result = attempt.result.replace("_", " ") + took + (attempt.error ? `: ${attempt.error}` : "");
  mark.title = `${attempt.request ? "Manual run, due" : "Due"} ${when(attempt.due)}, on ${attempt.instance}: ${result}`;
  mark.dataset.result = attempt.result;
  mark.classList.toggle("manual", Boolean(attempt.request));
  put($("span", mark), marks.get(attempt.result) ?? "?");
  $("span", mark).setAttribute("aria-label", mark.title);
}

/**
 * @param {HTMLElement} row
 * @param {{name: string, schedule: string, running_on?: string, next?: string, overdue_seconds: number,
 *   last_success?: string, last_failure?: string, last_error?: string, paused?: boolean,
 *   run_requested?: boolean, gave_up?: string, ahead_seconds?: number, history?: object[],
 *   skipped?: number, last_skipped?: string, other_schedule?: string, run_twice_by_a_client?: boolean}} job
 */
function fillJob(row, job) {
  put($(".name", row), job.name);
  put($(".schedule", row), job.schedule);
  putClient($(".holder", row), job.running_on ?? "–");
  put($(".next", row), job.paused ? "paused" : when(job.next));
  const notes = [
    job.overdue_seconds && `overdue by ${span(job.overdue_seconds)}`,
    job.ahead_seconds && `the record is ${span(job.ahead_seconds)} in the future`,
    job.gave_up && `gave up ${when(job.gave_up)}`,
    job.run_requested && "a run is requested",
    job.other_schedule && `alternates with ${job.other_schedule}`,
    job.run_twice_by_a_client && "one client runs it twice",
  ];
  put($(".overdue", row), notes.filter(Boolean).join("; "));
  list($(".history", row), "#attempt", [...(job.history ?? [])].reverse(), byPlace, fillAttempt);
  put($(".success", row), when(job.last_success));
  put($(".skipped", row), job.skipped ? `${number(job.skipped)} skipped, last ${when(job.last_skipped)}` : "");
  put($(".error", row), job.last_error ?? "–");
  put($(".failure", row), job.last_failure ? when(job.last_failure) : "");
}

/**
 * @param {HTMLElement} row
 * @param {{name: string, leader?: string, items: number, unowned: number, lists_differ?: boolean,
 *   instances: {id: string, items: number, gone?: boolean}[]}} group
 */
function fillGroup(row, group) {
  put($(".name", row), group.name);
  put($(".holder", row), group.leader ?? "–");
  put($(".items", row), number(group.items));
  const notes = [group.unowned && `${number(group.unowned)} without an owner`, group.lists_differ && "the lists differ"];
  put($(".overdue", row), notes.filter(Boolean).join("; "));
  list($(".queue", row), "#waiter", group.instances, byPlace, (chip, instance) => {
    put($(".client", chip), instance.id);
    put($(".waited", chip), number(instance.items) + (instance.gone ? ", gone" : ""));
  });
}

function show(view) {
  showHistory(view); // first, because it takes in the names of instances
  document.body.className = view.locks_error ? "stale-locks" : "";
  showVerdict(view.state, view.summary, view.findings.map((finding) => finding.text));
  const mandate = view.mandate_left_seconds ? `, the arbiter's mandate lasts ${span(view.mandate_left_seconds)}` : "";
  put($("#source"), view.member && `as seen by ${view.member}, term ${view.term}${mandate}`);
  for (const key of ["held", "waiters", "grants_per_second", "expired_last_minute"]) {
    put($("#" + key), view.counts_hidden ? "–" : number(view[key]));
  }
  put($("#members-title"), view.members_hidden ? "This member" : view.members?.some((member) => member.role === "Client") ? "Instances" : "Members");
  list($("#members"), "#member", view.members, (member) => member.name, fillMember);
  const jobs = view.jobs ?? [];
  $("#scheduled").hidden = jobs.length === 0;
  list($("#jobs"), "#job", jobs, (job) => job.name, fillJob);
  put($("#jobs-shown"), view.matching_jobs > jobs.length ? `${jobs.length} of ${number(view.matching_jobs)}. Search to find others.` : "");
  const groups = view.groups ?? [];
  $("#grouped").hidden = groups.length === 0;
  list($("#groups"), "#group", groups, (group) => group.name, fillGroup);
  put($("#groups-shown"), view.matching_groups > groups.length ? `${groups.length} of ${number(view.matching_groups)}. Search to find others.` : "");
  list($("#locks"), "#lock", view.locks, (lock) => lock.name, fillLock);
  let shown = `${number(view.matching)} held`;
  if (view.matching > view.locks.length) shown = `${view.locks.length} of ${number(view.matching)}. Search to find others.`;
  put($("#shown"), view.locks_error ? "out of date" : shown);
  $("#empty").hidden = view.locks.length > 0 || Boolean(view.locks_error);
  put($("#empty"), $("#search").value ? "No held lock matches the search." : "No lock is held.");
}

// release names the token that the operator saw, so it never ends a newer grant.
async function release(lock) {
  const reason = prompt(`Take "${lock.name}" away from ${lock.holder}? It may still be working.\n\nReason, for the log:`);
  if (reason === null) return;
  try {
    const body = new URLSearchParams({ lock: lock.name, holder: lock.holder, token: lock.token, reason });
    const answer = await fetch(location.pathname, { method: "POST", body });
    put($("#outcome"), await answer.text());
  } catch {
    put($("#outcome"), `The member did not answer. "${lock.name}" may or may not be released.`);
  }
}

let stream, timer, paused = false;

function query(params) {
  const search = $("#search").value;
  return "?" + new URLSearchParams(search ? { ...params, search } : params);
}

function disconnect() {
  stream?.close();
  clearTimeout(timer);
}

function later(action, ms) {
  clearTimeout(timer);
  timer = setTimeout(action, ms);
}

function lost() {
  disconnect();
  document.body.className = "stale";
  showVerdict("down", "This member does not answer", ["What you see is out of date. The page keeps trying. Open the page of another member."]);
  later(connect, retryPause);
}

// A paused or hidden page costs the member nothing.
function connect() {
  disconnect();
  if (paused || document.hidden) return;
  stream = new EventSource(query({ format: "events" }));
  // Behind a login, the member ends each stream after 10 s. That is no fault unless the next one fails.
  const opened = performance.now();
  let heard = opened;
  stream.onerror = () => (heard - opened > silenceLimit ? connect() : lost());
  stream.onmessage = (event) => {
    heard = performance.now();
    later(lost, silenceLimit);
    show(JSON.parse(event.data));
  };
  later(lost, 2 * silenceLimit);
}

function setPaused(on) {
  paused = on;
  put($("#pause"), paused ? "Resume" : "Pause");
  if (paused) put($("#source"), `paused at ${timeOfDay.format(new Date())}`);
  connect();
}

$("#search").value = new URLSearchParams(location.search).get("search") ?? "";
$("#json").href = query({ format: "json" });
$("#search").oninput = () => {
  history.replaceState(null, "", query({}));
  $("#json").href = query({ format: "json" });
  disconnect();
  later(() => setPaused(false), 150);
};
$("#pause").onclick = () => setPaused(!paused);
document.onvisibilitychange = connect;
connect();
