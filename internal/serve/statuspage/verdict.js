// Shows the banner and the members.

/**
 * copy also selects the command, because a page without HTTPS has no access to the clipboard.
 * @param {HTMLElement} code
 * @param {HTMLElement} button
 */
async function copy(code, button) {
  getSelection()?.selectAllChildren(code);
  try {
    await navigator.clipboard.writeText(code.textContent ?? "");
    put(button, "Copied");
  } catch {
    put(button, "Selected: copy it with your keyboard");
  }
  setTimeout(() => put(button, "Copy"), 3000);
}

/**
 * @param {HTMLElement} item
 * @param {Finding} finding
 */
function fillFinding(item, finding) {
  item.dataset.level = finding.level ?? "";
  put($(".text", item), finding.text);
  const link = $("a", item);
  link.hidden = !finding.lock && !finding.job;
  link.setAttribute("href", `#${finding.lock ? rowID("lock", finding.lock) : rowID("job", finding.job ?? "")}`);
  put(link, finding.lock ? "Show the lock" : "Show the job");
  list($(".advice", item), "#line", finding.advice ?? [], byPlace, put);
  $(".command", item).hidden = !finding.command;
  put($("code", item), finding.command ?? "");
  $(".copy", item).onclick = () => copy($("code", item), $(".copy", item));
  put($(".risk", item), finding.risk ?? "");
}

/**
 * @param {string} state
 * @param {string} summary
 * @param {Finding[]} findings
 */
function showVerdict(state, summary, findings) {
  $("#verdict").dataset.state = state;
  put($("#summary"), summary);
  // An element keeps its command for life, so a focused button never copies another one.
  list($("#findings"), "#finding", findings, (finding, place) => finding.command ?? place, fillFinding);
  document.title = `${summary} · raftlock`;
}

/** @param {Member} member */
function stateOf(member) {
  if (member.transition) return ["unknown", member.transition === "joining" ? "Joining" : "Leaving"];
  if (!member.answers) return ["down", "No answer"];
  if (member.problem) return ["down", "Not serving"];
  if (member.warnings) return ["warning", "Needs attention"];
  return ["ok", "Serving"];
}

/**
 * @param {HTMLElement} card
 * @param {Member} member
 */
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

/** @param {View} view */
function showMembers(view) {
  const mandate = view.mandate_left_seconds ? `, the arbiter's mandate lasts ${span(view.mandate_left_seconds)}` : "";
  put($("#source"), view.member && `as seen by ${view.member}, term ${view.term}${mandate}`);
  const all = view.members.some((member) => member.role === "Client") ? "Instances" : "Members";
  put($("#members-title"), view.members_hidden ? "This member" : all);
  put($('nav a[href="#cluster"]'), all);
  list($("#members"), "#member", view.members, byName, fillMember);
}
