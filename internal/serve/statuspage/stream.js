// Reads the member's stream of views. EventSource would not tell a refusal from a dead member.

const silenceLimit = 4000; // ms without a view; the member sends two a second

/**
 * @typedef {{summary: string, text: string, retryAfter: number, needsLogin?: boolean, mayPass?: boolean}} Failure
 * mayPass: a load balancer may have another instance for the next request.
 */

/** @type {Failure} */
const noAnswer = {
  summary: "This member does not answer",
  text: "The page keeps trying. Open the page of another member. If your browser asks for a password, enter it.",
  retryAfter: 1000,
  mayPass: true,
};

/**
 * @param {Response} answer that is no stream
 * @returns {Promise<Failure>}
 */
async function refusalOf(answer) {
  const isText = answer.headers.get("Content-Type")?.startsWith("text/plain");
  const said = isText ? (await answer.text()).trim().slice(0, 500) : "";
  const text = `The answer was: ${answer.status || "a redirect"} ${said}`;
  // A login answers with its form, or with a redirect to it.
  if (answer.status === 401 || answer.type === "opaqueredirect" || answer.ok) {
    return { summary: "Log in again: your login was refused", text, retryAfter: 10_000, needsLogin: true };
  }
  if (answer.status === 403) return { summary: "Your access was refused", text, retryAfter: 5000, needsLogin: true };
  if (answer.status === 429 || (answer.status === 503 && said)) {
    return { summary: "The page was turned away", text, retryAfter: 2000, mayPass: answer.status === 503 };
  }
  return noAnswer; // from a proxy
}

/**
 * follow calls show with each view until the stream ends. It returns nothing if that is no fault:
 * behind a login, the member ends each stream after 10 s.
 * @param {string} url
 * @param {AbortSignal} stop
 * @param {(view: View) => void} show
 * @returns {Promise<Failure | undefined>}
 */
async function follow(url, stop, show) {
  const silence = new AbortController();
  const opened = performance.now();
  let timer = setTimeout(() => silence.abort(), 2 * silenceLimit);
  let hasViews = false;
  try {
    const answer = await fetch(url, { signal: AbortSignal.any([stop, silence.signal]), redirect: "manual" });
    if (!answer.body || !answer.headers.get("Content-Type")?.startsWith("text/event-stream")) {
      return await refusalOf(answer);
    }
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let part = await reader.read(); !part.done && !stop.aborted; part = await reader.read()) {
      const events = (rest + part.value).split("\n\n");
      rest = events.pop() ?? "";
      const latest = events.at(-1);
      if (!latest) continue;
      hasViews = true;
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), silenceLimit);
      show(JSON.parse(latest.slice("data: ".length)));
    }
    return hasViews && performance.now() - opened > silenceLimit ? undefined : noAnswer;
  } catch (error) {
    if (!stop.aborted && !silence.signal.aborted) console.error(error);
    return noAnswer;
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}
