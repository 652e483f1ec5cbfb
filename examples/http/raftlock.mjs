// A raftlock client to copy into your project. It needs only Node.js 26.
import { randomUUID, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";

const ATTEMPT = 5_000; // until a request is sent again; a wait keeps its place
const PROBE = 2_000; // in which a member must show that it still serves
const OUTAGE = 10_000; // for how long an acquire is retried beyond its wait
const SILENT = 1_000; // in which a member must react at all, if there are others
const ROUND = 86_400_000; // the longest wait that a cluster allows by default; then a waiter queues again
const RESENDS = 10; // how many of this process's waiters send their request again in each ATTEMPT
const now = () => performance.now();

let waiters = 0; // in this process
/** Lengthens a time limit while many waiters keep this process and the members busy. @param {number} ms */
const stretch = (ms) => Math.ceil(ms * (1 + waiters / 250));

/**
 * @typedef {object} Options
 * @property {number} [ttlMs] by default 30 s, or the cluster's DefaultTTL if that is lower
 * @property {number} [waitMs] by default 60 s; 0 does not wait, and Infinity also outlasts any outage
 * @property {AbortSignal} [signal] cancels the wait, or else aborts the work's signal
 * @property {boolean} [shared] takes a read lock
 * @property {number} [permits] how many permits to take, by default one
 * @property {number} [limit] the number of all permits
 * @property {number} [priority] waiters with a higher one go first
 * @property {Record<string, string>} [metadata]
 */

/**
 * A grant.
 * @typedef {object} Held
 * @property {bigint} token send it with each write
 * @property {bigint} floor the oldest token that was valid at the grant; below token only if the lock is shared
 * @property {AbortSignal} signal aborts when the work must stop: at a loss, at the release, or with Options.signal
 * @property {AbortSignal} lost aborts only when the lock is lost
 * @property {() => void} check throws unless the lock is held; call it after code that has blocked the event loop
 */

/** @typedef {{lock?: string, wait?: string, lease?: string}} Body */
/** @typedef {{lease: string, token: string, floor?: string, ttl_ms?: number, deadline: number}} Answer */

export class LockError extends Error {
  /**
   * @param {string} detail
   * @param {number} status 409 for a held lock, 410 for a lost one, 0 without an answer
   */
  constructor(detail, status) {
    super(detail);
    this.status = status;
  }
}

/** A failure that no retry repairs. */
class TLSError extends LockError {}

/** The names of PEM files, which are read again for each request. */
export class TLSFiles {
  #paths;
  /** @type {{ca?: string, cert?: string, key?: string}} */
  #loaded = {};
  #fault = "";

  /** @param {{ca: string, cert: string, key: string}} names */
  constructor({ ca, cert, key }) {
    this.#paths = [ca, cert, key].map((name) => resolve(name));
    this.#load();
  }

  /** Returns the last usable contents of the files. */
  options() {
    try {
      this.#load();
      this.#fault = "";
    } catch (error) {
      // This also happens while the files are being replaced.
      const fault = `cannot reload ${this.#paths[1]}, its key or its CA; keeping the old ones: ${error}`;
      if (fault !== this.#fault) process.emitWarning(fault);
      this.#fault = fault;
    }
    return this.#loaded;
  }

  #load() {
    const [ca, cert, key] = this.#paths.map((path) => readFileSync(path, "utf8"));
    if (ca === this.#loaded.ca && cert === this.#loaded.cert && key === this.#loaded.key) return;
    if (!cert || !key) throw new Error("the certificate or key file is empty");
    new X509Certificate(ca); // createSecureContext checks only cert and key
    createSecureContext({ cert, key });
    this.#loaded = { ca, cert, key };
  }
}

export class Client {
  #members;
  #member = 0;

  /**
   * @param {string[]} urls the members' API addresses
   * @param {TLSFiles | import("node:tls").SecureContextOptions} tls the CA and your certificate
   */
  constructor(urls, tls = {}) {
    const parsed = Array.isArray(urls) ? urls.map(parse).filter(Boolean) : [];
    if (parsed.length === 0) {
      throw new TypeError('urls must be an array with at least one URL, such as ["http://127.0.0.1:7301"]');
    }
    this.#members = parsed.map((url) => new Member(url, tls));
  }

  /**
   * Holds a lock while work runs. If options.signal cancels the wait, it rejects with that signal's reason.
   * @template T
   * @param {string} lock
   * @param {Options} options
   * @param {(held: Held) => Promise<T>} work
   * @returns {Promise<T>}
   */
  async withLock(lock, options, work) {
    if (typeof work !== "function") throw new TypeError("withLock needs a name, options and a function");
    const { ttlMs, waitMs = 60_000, signal, shared, permits, limit, priority, metadata, ...rest } = options;
    const unknown = Object.keys(rest).join(", ");
    if (unknown) throw new TypeError(`withLock does not know these options: ${unknown}`);
    if (typeof waitMs !== "number" || !(waitMs >= 0)) throw new TypeError("waitMs must be from 0 to Infinity");
    const ttl = ttlMs === undefined ? undefined : `${ttlMs}ms`;
    const ask = { lock, ttl, shared, permits, limit, priority, metadata };
    const cancel = AbortSignal.any(signal === undefined ? [] : [signal]); // so waiters add no listeners to theirs
    return this.#hold(await this.#acquire(ask, waitMs, cancel), cancel, work);
  }

  /**
   * Renews a grant while work runs, and then releases it.
   * @template T
   * @param {Required<Answer>} grant
   * @param {AbortSignal} cancel
   * @param {(held: Held) => Promise<T>} work
   */
  async #hold(grant, cancel, work) {
    let { lease, deadline } = grant;
    const [ended, lost] = [new AbortController(), new AbortController()];
    const lose = () => {
      if (ended.signal.aborted) return;
      ended.abort(new LockError("the lock is lost", 410));
      lost.abort(ended.signal.reason);
    };
    const check = () => {
      if (now() >= deadline) lose();
      ended.signal.throwIfAborted();
    };
    const renew = async () => {
      for (;;) {
        await sleep((deadline - now()) / 3, null, { signal: ended.signal });
        const renewed = await this.#call("renew", { lease }, deadline, grant.ttl_ms / 5);
        check();
        deadline = renewed.deadline;
      }
    };
    try {
      cancel.throwIfAborted();
      check();
      renew().catch(lose);
      const signal = AbortSignal.any([ended.signal, cancel]);
      const [token, floor] = [BigInt(grant.token), BigInt(grant.floor)];
      const result = await work({ token, floor, signal, lost: lost.signal, check });
      check();
      return result;
    } finally {
      ended.abort(new DOMException("the lock was released", "AbortError"));
      await this.#release(grant);
    }
  }

  /**
   * If this fails, the TTL frees the lock.
   * @param {Required<Answer>} grant
   */
  async #release({ lease, ttl_ms }) {
    await this.#call("release", { lease }, now() + Math.min(ttl_ms, OUTAGE), ttl_ms / 5).catch(() => {});
  }

  /**
   * Queues until there is a grant, or the wait is over.
   * @param {Body} ask
   * @param {number} waitMs
   * @param {AbortSignal} cancel
   */
  async #acquire(ask, waitMs, cancel) {
    const end = now() + waitMs;
    waiters++;
    try {
      for (let round = ROUND; ;) {
        const left = Math.max(end - now(), 0);
        try {
          return await this.#queue(ask, waitMs && Math.max(Math.ceil(Math.min(left, round)), 1), cancel);
        } catch (error) {
          if (!(error instanceof LockError) || error instanceof TLSError || now() >= end) throw error;
          const { status } = error;
          const asksTooMuch = status === 400 && error.message.includes("wait_timeout") && round > SILENT;
          const goesOn = status === 409 ? left > round : status === 429 ? end === Infinity : [0, 410].includes(status);
          if (asksTooMuch) round = Math.min(left, round) / 2;
          else if (goesOn) await pause(status === 429 ? 20 : 0, end, cancel);
          else throw error;
        }
      }
    } finally {
      waiters--;
    }
  }

  /**
   * Queues once.
   * @param {Body} ask
   * @param {number} waitMs
   * @param {AbortSignal} cancel
   * @returns {Promise<Required<Answer>>}
   */
  async #queue(ask, waitMs, cancel) {
    const body = { ...ask, wait: waitMs ? `${waitMs}ms` : undefined };
    const answer = await this.#call("acquire", body, now() + waitMs + OUTAGE, ATTEMPT, cancel);
    const grant = { floor: answer.token, ttl_ms: 30_000, ...answer };
    const { lease, ttl_ms } = grant;
    // A long wait leaves little time, and a retry may find an old grant.
    if (cancel.aborted || grant.deadline - now() >= ttl_ms / 2) return grant;
    try {
      return { ...grant, deadline: (await this.#call("renew", { lease }, now() + ttl_ms, ttl_ms / 5)).deadline };
    } catch (error) {
      await this.#release(grant);
      throw error;
    }
  }

  /**
   * Asks until a member answers. It returns a grant also after cancel has aborted.
   * @param {string} verb
   * @param {Body} body
   * @param {number} until
   * @param {number} timeout of one attempt
   * @param {AbortSignal} [cancel]
   * @returns {Promise<Answer>}
   */
  async #call(verb, body, until, timeout, cancel) {
    const key = randomUUID();
    const badTLS = new Set();
    let why = "no time was left";
    let patience = this.#members.length > 1 ? SILENT : ATTEMPT;
    for (let member = this.#member, failures = 0, sent = now(); sent < until; sent = now()) {
      cancel?.throwIfAborted();
      const limits = { timeout: Math.min(timeout, ATTEMPT, until - sent), patience, until, cancel };
      const { status, answer, tls, waiting } = await this.#members[member].post(verb, body, key, limits);
      why = answer.detail;
      if (status !== 200) cancel?.throwIfAborted();
      if (status < 500 && (verb === "acquire" || ![421, 429].includes(status))) {
        this.#member = member;
        if (status !== 200) throw new LockError(why, status);
        return { ...answer, deadline: sent + answer.valid_for_ms };
      }
      if (tls && verb === "acquire" && badTLS.add(member).size === this.#members.length) throw new TLSError(why, 0);
      if (!waiting && now() - sent >= patience) patience *= 2; // the network may just be slow
      if (!waiting) member = (member + 1) % this.#members.length;
      failures = waiting ? 0 : failures + 1;
      await pause(verb === "acquire" && !waiting ? failures + waiters / 50 : 0, until, cancel);
      // A waiter that has lost its place must not start anew.
      if (body.wait) body.wait = `${Math.max(Math.ceil(until - OUTAGE - now()), 1)}ms`;
    }
    throw new LockError(`${verb} got no answer: ${why}`, 0);
  }
}

/**
 * Sleeps before a retry, for less than the 2 s for which a waiter's place is kept.
 * @param {number} spread lengthens the pause at random
 * @param {number} until
 * @param {AbortSignal} [signal] ends the pause
 */
async function pause(spread, until, signal) {
  const ms = 50 * (1 + Math.random() * Math.min(spread, 20));
  await sleep(Math.max(0, Math.min(ms, until - now())), null, { signal }).catch(() => {});
}

/**
 * Checks an item of the list of members, and returns it in its normal form. An empty item stays empty.
 * @param {string} item
 * @param {number} index
 */
function parse(item, index) {
  if (typeof item !== "string") throw new TypeError(`urls[${index}] must be a string, not ${typeof item}`);
  const typed = item.trim();
  if (!typed) return "";
  const shown = JSON.stringify(typed.replace(/[^/]*@/g, "***@")); // without a password
  const refuse = (/** @type {string} */ cause) => new TypeError(`urls[${index}] is ${shown}: ${cause}`);
  if (!/^https?:\/\//i.test(typed)) throw refuse("it must begin with http:// or https://");
  if (/[\s\p{Cc}]|:\/\/.*:\/\//u.test(typed)) throw refuse("it must be one URL, without spaces");
  if (/[?#]/.test(typed)) throw refuse("it must have no query or fragment");
  const url = URL.parse(typed);
  if (!url || !/^[\w.:[\]-]+$/.test(url.hostname) || url.port === "0") throw refuse("its host or port is invalid");
  return url.href.replace(/\/+$/, "");
}

/** One address of the API. */
class Member {
  #url;
  #tls;
  /** @type {Map<string, {status: Promise<number>, expires: number}>} */
  #checks = new Map();

  /**
   * @param {string} url
   * @param {TLSFiles | import("node:tls").SecureContextOptions} tls
   */
  constructor(url, tls) {
    this.#url = url;
    this.#tls = tls;
  }

  /**
   * Makes one attempt. waiting says that the member serves, but has not granted the lock yet.
   * @param {string} verb
   * @param {Body} body
   * @param {string} key
   * @param {{timeout: number, patience: number, until: number, cancel?: AbortSignal}} limits
   *   patience is for a sign of life, and until is the end of a wait
   */
  async post(verb, body, key, { timeout, patience, until, cancel }) {
    const headers = { "Content-Type": "application/json", "Idempotency-Key": key, "Raftlock-Fit-TTL": "1" };
    const request = this.#open(`/v1/${verb}`, { method: "POST", headers });
    const over = new AbortController();
    const after = (/** @type {number} */ ms) => sleep(Math.max(ms, 0), null, { signal: over.signal });
    let [alive, waiting] = [patience >= timeout, false];
    const onAlive = () => {
      alive = true;
    };
    request.once("socket", (socket) => request.reusedSocket || socket.once("secureConnect", onAlive));
    request.once("response", onAlive);

    const hangs = async () => {
      await after(patience / 4);
      // The answer is a 404, which needs no quorum.
      if (alive || (await this.#check("/v1/", "", patience)) || alive) await once(over.signal, "abort");
    };
    const timesOut = async () => {
      await after(timeout);
      // If all waiters sent their requests again, a thousand would be too busy to take their grants.
      for (; body.wait; await after(Math.min(ATTEMPT, until - now()))) {
        const status = await this.#check("/v1/locks", `?${new URLSearchParams({ lock: body.lock ?? "" })}`, PROBE);
        const serves = status > 0 && status < 500;
        if (!serves || now() >= until || Math.random() * waiters < RESENDS) {
          waiting = serves;
          return;
        }
      }
    };
    const isCancelled = async () => {
      await once(cancel ?? new EventTarget(), "abort", { signal: over.signal });
      if (!request.writableFinished) return;
      // The member ends the wait. A grant that is on its way still arrives, so that it can be released.
      request.socket?.end();
      await after(SILENT);
    };
    Promise.race([hangs(), timesOut(), isCancelled()]).then(
      () => over.signal.aborted || request.destroy(new Error("no answer in time")),
      () => {}, // the attempt is over
    );
    const result = await this.#send(request, body);
    over.abort("over");
    return { ...result, waiting };
  }

  /**
   * Returns the status of a GET, or 0 without an answer. All attempts share one request for a path, and its result.
   * @param {string} path
   * @param {string} query
   * @param {number} timeout
   */
  #check(path, query, timeout) {
    const last = this.#checks.get(path);
    if (last && now() < last.expires) return last.status;
    const request = this.#open(path + query, { signal: AbortSignal.timeout(stretch(timeout)) });
    const status = this.#send(request).then((result) => {
      check.expires = now() + SILENT;
      return result.code;
    });
    const check = { status, expires: Infinity };
    this.#checks.set(path, check);
    return check.status;
  }

  /**
   * @param {string} path
   * @param {http.RequestOptions} options
   */
  #open(path, options) {
    const tls = this.#tls instanceof TLSFiles ? this.#tls.options() : this.#tls;
    const request = (this.#url.startsWith("https:") ? https : http).request(this.#url + path, { ...tls, ...options });
    request.setSocketKeepAlive(true, ATTEMPT);
    return request.on("error", () => {}); // a late error also fails the read of the body
  }

  /**
   * status is 503 without an answer of the API. code is that of any response, also of a proxy, or 0.
   * @param {http.ClientRequest} request
   * @param {Body} [body]
   */
  async #send(request, body) {
    let code = 0;
    try {
      const [response] = await once(request.end(JSON.stringify(body)), "response");
      code = response.statusCode;
      return { code, status: code, answer: JSON.parse(await text(response)), tls: false };
    } catch (error) {
      const why = `${new URL(this.#url).host}: ${String(error).trim()}`;
      const advice = error instanceof SyntaxError ? "" : tlsAdvice(String(error));
      const detail = advice ? `TLS failed with ${why}: ${advice}` : why;
      return { code, status: 503, answer: { detail }, tls: !!advice };
    }
  }
}

/**
 * Says what to do about a TLS failure that no retry repairs.
 * @param {string} error
 */
function tlsAdvice(error) {
  if (error.includes(" alert ")) return "check that your certificate is given, not expired, and of this cluster";
  if (/ certificate\b/.test(error)) return "check the CA file, and that the member's certificate names this host";
  return error.includes("wrong version number") ? "check that this port uses TLS" : "";
}
