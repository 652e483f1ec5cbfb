// Shows the scheduled jobs and the groups.

const marks = new Map([
  ["succeeded", "✓"],
  ["failed", "×"],
  ["given_up", "×"],
  ["interrupted", "!"],
  ["running", "…"],
]);

/** @param {Attempt} attempt */
function describeAttempt(attempt) {
  const took = attempt.duration_ms ? ` after ${duration(attempt.duration_ms / 1000)}` : "";
  const result = attempt.result.replace("_", " ") + took + (attempt.error ? `: ${attempt.error}` : "");
  const due = `${attempt.request ? "Manual run, due" : "Due"} ${when(attempt.due)}`;
  return `${due}, on ${clientName(attempt.instance)}: ${result}`;
}

/**
 * @param {HTMLElement} mark
 * @param {Attempt} attempt
 */
function fillMark(mark, attempt) {
  mark.dataset.result = attempt.result;
  mark.classList.toggle("manual", Boolean(attempt.request));
  put(mark, marks.get(attempt.result) ?? "?");
}

/**
 * @param {HTMLElement} row
 * @param {Job} job
 */
function fillJob(row, job) {
  const attempts = job.history ?? [];
  row.id = rowID("job", job.name);
  put($(".name", row), job.name);
  put($(".schedule", row), job.schedule);
  put($(".holder", row), clientName(job.running_on ?? "–"));
  const repeat = job.attempt ? `attempt ${number(job.attempt)}, ` : "";
  put($(".running", row), job.running_on ? `${repeat}for ${span(job.running_seconds ?? 0)}` : "");
  put($(".next", row), job.paused ? "paused" : when(job.next));
  const notes = [
    job.overdue_seconds && `overdue by ${span(job.overdue_seconds)}`,
    job.failures_in_a_row && `${number(job.failures_in_a_row)} failed in a row`,
    job.ahead_seconds && `the record is ${span(job.ahead_seconds)} in the future`,
    job.gave_up && `gave up ${when(job.gave_up)}`,
    job.run_requested && "a run is requested",
    job.other_schedule && `alternates with ${job.other_schedule}`,
    job.run_twice_by_a_client && "one client runs it twice",
  ];
  put($(".overdue", row), notes.filter(Boolean).join("; "));
  list($(".history", row), "#line", [...attempts].reverse(), byPlace, fillMark);
  $("details", row).hidden = attempts.length === 0;
  list($(".attempts", row), "#line", attempts.map(describeAttempt), byPlace, put);
  put($(".success", row), when(job.last_success));
  put($(".skipped", row), job.skipped ? `${number(job.skipped)} skipped, last ${when(job.last_skipped)}` : "");
  put($(".error", row), job.last_error ?? "–");
  put($(".failure", row), job.last_failure ? when(job.last_failure) : "");
}

/**
 * @param {HTMLElement} row
 * @param {Group} group
 */
function fillGroup(row, group) {
  put($(".name", row), group.name);
  put($(".holder", row), group.leader ?? "–");
  put($(".items", row), number(group.items));
  const notes = [
    group.unowned && `${number(group.unowned)} without an owner`,
    group.lists_differ && "the lists differ",
  ];
  put($(".overdue", row), notes.filter(Boolean).join("; "));
  list($(".queue", row), "#waiter", group.instances, byPlace, (chip, instance) => {
    put($(".client", chip), instance.id);
    put($(".waited", chip), number(instance.items) + (instance.gone ? ", gone" : ""));
  });
}

/** @param {Table} table */
function showJobsAndGroups({ jobs = [], matching_jobs = 0, groups = [], matching_groups = 0 }) {
  showSection("scheduled", jobs.length > 0);
  list($("#jobs"), "#job", jobs, byName, fillJob);
  put($("#jobs-shown"), partOf(jobs.length, matching_jobs));
  showSection("grouped", groups.length > 0);
  list($("#groups"), "#group", groups, byName, fillGroup);
  put($("#groups-shown"), partOf(groups.length, matching_groups));
}
