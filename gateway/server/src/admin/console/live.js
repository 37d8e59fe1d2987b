// Keeps pages current. A path is polled once, however many parts of the page show it, and only while
// the tab is visible. No path here makes the gateway scan its store.

import { ApiError, get } from "./api.js";
import { el, notice, render } from "./page.js";

/** The pause between two calls, by the first word of the path. */
const PAUSE_MS = { activity: 2000, unknown: 3000, fleet: 3000, ledger: 30_000, shadow: 60_000 };
const PAUSE_DEFAULT_MS = 10_000;
/** A slow call is repeated less often: it takes at most a tenth of the time. */
const PAUSE_PER_CALL = 10;
const PAUSE_MAX_MS = 120_000;

const feeds = new Map();

/** Fires `denied` when the token is refused, and `polled` after each call. */
export const events = new EventTarget();

class Feed {
  listeners = new Set();
  /** `data` outlives a lost connection, which the header reports. After any other error it is null. */
  state = { data: null, error: null };
  answeredAt = null;
  #timer = 0;
  #calls = 0;

  constructor(path) {
    this.path = path;
  }

  async poll() {
    this.stop();
    const [call, began] = [this.#calls, performance.now()];
    let state;
    try {
      state = { data: await get(this.path), error: null };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      state = { data: error.isUnreachable ? this.state.data : null, error };
    }
    if (call !== this.#calls) return;
    if (state.error?.isDenied) return events.dispatchEvent(new Event("denied"));
    this.state = state;
    if (!state.error) this.answeredAt = Date.now();
    const usual = PAUSE_MS[this.path.match(/^\w+/)[0]] ?? PAUSE_DEFAULT_MS;
    const pause = state.error
      ? Math.min(usual, PAUSE_DEFAULT_MS)
      : Math.min(Math.max(usual, PAUSE_PER_CALL * (performance.now() - began)), PAUSE_MAX_MS);
    this.#timer = setTimeout(() => document.hidden || this.poll(), pause);
    for (const listener of [...this.listeners]) if (this.listeners.has(listener)) listener();
    events.dispatchEvent(new Event("polled"));
  }

  /** Also drops the response of a running call. */
  stop() {
    clearTimeout(this.#timer);
    this.#calls += 1;
  }
}

/** Calls `listener` with `{ data, error }` of each path: now, and after each call until `signal` aborts. */
export function watch(signal, paths, listener) {
  if (signal.aborted) return;
  const own = paths.map((path) => {
    if (!feeds.has(path)) feeds.set(path, new Feed(path)).get(path).poll();
    return feeds.get(path);
  });
  const notify = () => listener(...own.map((feed) => feed.state));
  for (const feed of own) feed.listeners.add(notify);
  signal.addEventListener("abort", () => {
    for (const feed of own) {
      feed.listeners.delete(notify);
      if (feed.listeners.size) continue;
      feed.stop();
      feeds.delete(feed.path);
    }
  });
  notify();
}

/** An element that shows `draw(data)`, or why there is no data. */
export function region(signal, path, draw) {
  const element = el("div", { class: "stack" });
  watch(signal, [path], ({ data, error }) => render(element, data ? draw(data) : missing(error)));
  return element;
}

/** What stands in the place of data that is loading or cannot be read. */
export function missing(error) {
  if (!error) return el("p", { class: "empty", role: "status" }, "Loading…");
  const text = error.code === "store-unavailable"
    ? "The store does not respond, so this cannot be shown. The console keeps trying."
    : error.message;
  return notice("bad", el("p", {}, text));
}

/**
 * Gives out signals of which only the latest is active, for a part of a page whose path changes.
 * `signal` aborts them all.
 */
export function latestOnly(signal) {
  let current = new AbortController();
  signal.addEventListener("abort", () => current.abort());
  return () => {
    current.abort();
    if (!signal.aborted) current = new AbortController();
    return current.signal;
  };
}

/** Polls one path at once, or all. */
export function pollNow(path) {
  for (const feed of feeds.values()) if (!path || feed.path === path) feed.poll();
}

/** Null while the gateway answers. Else `since`, the time of its last answer, if there was one. */
export function outage() {
  const all = [...feeds.values()];
  if (!all.some((feed) => feed.state.error?.isUnreachable)) return null;
  return { since: Math.max(...all.map((feed) => feed.answeredAt ?? 0)) || null };
}

document.addEventListener("visibilitychange", () => document.hidden || pollNow());
