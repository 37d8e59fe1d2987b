// Pages to find, show and resolve keys.

import { get, post } from "./api.js";
import { el, facts, field, notice, table, title, when } from "./page.js";
import { outcome, reason, state } from "./words.js";

const NAME = "oncegate-name";

/** The latest requests, grouped by short identity. */
async function requests() {
  const { decisions } = await get("decisions?limit=1000");
  return Map.groupBy(decisions.reverse(), (decision) => decision.identity);
}

/**
 * Keys with an unknown outcome. Listing them scans the whole store, so the page and the counter in the
 * navigation share one response.
 */
export const undecidedKeys = {
  asked: null,
  get() {
    this.asked ||= get("keys?state=unknown&limit=99");
    return this.asked;
  },
  forget() {
    this.asked = null;
  },
};

const short = (identity) => identity.slice(0, 12);
const link = (identity) => el("a", { href: `#keys/${identity}` }, el("code", {}, short(identity)));
const badge = (record) => {
  const [words, kind] = state(record);
  return el("span", { class: `badge ${kind}` }, words);
};

/** Records of earlier versions have no operation; then it is taken from the decision log. */
const operationOf = (history, record) =>
  record.operation || history.get(short(record.identity))?.[0].operation;

/** `#waiting`: all keys with an unknown outcome. */
export async function waiting() {
  const [{ keys, more }, history] = await Promise.all([undecidedKeys.get(), requests()]);
  if (!keys.length) {
    return [title("To decide"), notice("good", el("p", {}, "Nothing waits for a decision."))];
  }
  return [
    title("To decide"),
    el("p", {}, "These were sent to the service, and nobody knows whether the work was done. ",
      "None runs again until somebody has looked."),
    table("Oldest first", ["Key", "Operation", "What happened", "Since"],
      keys.toSorted((a, b) => (a.since < b.since ? -1 : 1)).map((record) => [
        link(record.identity),
        operationOf(history, record) || "–",
        reason(record),
        when(record.since),
      ])),
    more && el("p", {}, "There are more. They appear here when these are decided."),
  ].filter(Boolean);
}

/** `#keys`: the search form and the keys in flight. */
export async function keys() {
  const [status, running, history] =
    await Promise.all([get("status"), get("keys?state=in-flight"), requests()]);
  const routes = status.routes.filter((route) => route.guarded);
  return [
    title("Keys"),
    el("h2", {}, "Find a key"),
    search(routes),
    table("Running now", ["Key", "Operation", "Started"],
      running.keys.map((record) => [
        link(record.identity),
        operationOf(history, record) || "–",
        when(record.reserved_at),
      ]),
      "Nothing at the moment."),
  ];
}

/** The hint for the scope field, or null if the scope is shared. */
function whoseKey(route) {
  const scope = route?.epoch?.scope?.says;
  if (!scope || scope === "shared") return null;
  const cookie = scope.match(/(?:^| and )cookie (\S+)/)?.[1];
  const header = scope.match(/^header (\S+)/)?.[1];
  if (cookie) return `The value of this client's ${header ? `${header} header or ` : ""}${cookie} cookie.`;
  return header ? `What this client sends as ${header}.` : "The name under which this client signs in.";
}

function search(routes) {
  const operation = el("select", { id: "operation" },
    routes.map((route) => el("option", {}, route.operation)));
  const scope = el("input", { id: "scope", autocomplete: "off", spellcheck: "false" });
  const key = el("input", { id: "key", autocomplete: "off", spellcheck: "false", required: true });
  const whose = el("div");
  const result = el("div", { "aria-live": "polite" });
  const ask = () => {
    const hint = whoseKey(routes[operation.selectedIndex]);
    whose.replaceChildren(...(hint ? [field("Whose key", scope, hint)] : []));
  };
  const find = async (event) => {
    event.preventDefault();
    const asked = { operation: operation.value, key: key.value.trim() };
    if (scope.isConnected && scope.value) asked.scope = scope.value;
    try {
      location.hash = `keys/${(await post("keys/find", asked)).identity}`;
    } catch (error) {
      const words = error.status === 404
        ? "There is no such key. It never came, it was another client's, or its record has ended."
        : error.message;
      result.replaceChildren(notice("note", el("p", {}, words)));
    }
  };
  operation.addEventListener("change", ask);
  ask();
  return el("form", { onsubmit: find },
    field("Operation", operation),
    whose,
    field("Key", key, "As the client sent it."),
    el("button", { type: "submit" }, "Find"),
    result);
}

/** `#keys/IDENTITY`: one key. */
export async function one(identity) {
  const [record, history] = await Promise.all([get(`keys/${identity}`), requests()]);
  const asked = history.get(short(identity)) || [];
  const [words] = state(record);
  return [
    title(`Key ${short(identity)}`),
    el("p", {}, badge(record), record.reason && [el("br"), reason(record)]),
    record.resolvable && decide(record),
    el("h2", {}, "Record"),
    facts([
      ["Operation", operationOf(history, record)],
      ["Started", when(record.reserved_at)],
      [record.resolvable ? "Unknown since" : words, record.since !== record.reserved_at && when(record.since)],
      ["Kept until", when(record.expires_at)],
      ["Answer", answer(record.answer)],
      ["Trace", record.trace_id && el("code", {}, record.trace_id)],
      ["In the log as", el("code", {}, identity)],
    ]),
    table("Requests with this key", ["What became of it", "Answer", "When"],
      asked.map((each) => [outcome(each.outcome), each.status ?? "–", when(each.at)]),
      "None among the latest that this gateway served."),
  ].filter(Boolean);
}

function answer(kept) {
  if (!kept) return null;
  const status = kept.status ? `Status ${kept.status}` : "Status not known";
  return kept.kept ? `${status}, ${kept.body_bytes} bytes. Retries get it again.` : `${status}, not kept.`;
}

const CHOICES = {
  completed: {
    label: "It was done",
    means: "Retries are told that it is done. It does not run again.",
    question: "Mark it as done?",
    yes: "Yes, it was done",
  },
  "never-happened": {
    label: "It never happened",
    means: "The next retry runs it. If it did happen after all, or still waits somewhere, it happens twice.",
    question: "Let it run again?",
    yes: "Yes, it never happened",
  },
};

/** The form to resolve a key. It asks for confirmation before it changes anything. */
function decide(record) {
  const choice = ([name, { label, means }]) => {
    // An unreadable record can only be removed.
    const disabled = record.reason === "unreadable" && name === "completed";
    const radio = el("input", { type: "radio", name: "outcome", value: name, id: name, required: true,
      disabled, "aria-describedby": `${name}-hint` });
    return el("div", { class: "choice" }, radio, el("label", { for: name }, label),
      el("p", { class: "hint", id: `${name}-hint` }, means));
  };
  const by = el("input", { id: "by", required: true, maxlength: "128", autocomplete: "name",
    value: sessionStorage.getItem(NAME) || "" });
  const note = el("input", { id: "note", maxlength: "1024", autocomplete: "off" });
  const form = el("form", { class: "decide" },
    el("fieldset", {}, el("legend", {}, "How did it end?"),
      el("p", {}, "Look it up in the service's own books first."),
      Object.entries(CHOICES).map(choice)),
    field("Your name", by, "It is written down with your decision."),
    field("How do you know? (optional)", note, "For example: not in the ledger, ticket 12."),
    el("button", { type: "submit" }, "Continue"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    sessionStorage.setItem(NAME, by.value.trim());
    const asked = { outcome: new FormData(form).get("outcome"), by: by.value.trim() };
    if (note.value.trim()) asked.note = note.value.trim();
    if (record.fence != null) asked.fence = record.fence;
    confirm(form, record.identity, asked);
  });
  return form;
}

function confirm(form, identity, asked) {
  const { question, means, yes } = CHOICES[asked.outcome];
  const settle = async () => {
    let said;
    try {
      await post(`keys/${identity}/resolve`, asked);
      said = notice("good", el("p", {}, asked.outcome === "completed"
        ? "Written down: it was done. Retries are told so."
        : "Written down: it never happened. The next retry runs it."));
    } catch (error) {
      const moved = error.status === 404 || error.status === 409;
      said = notice("bad", el("p", {}, moved
        ? "Nothing was changed: this key has moved on since you looked."
        : error.message));
    }
    dialog.close();
    // The rest of the page is now out of date.
    const page = form.parentElement;
    const back = el("p", {}, el("a", { href: "#waiting" }, "Back to what waits for a decision"));
    page.replaceChildren(page.firstElementChild, said, back);
    said.tabIndex = -1;
    said.focus();
    dispatchEvent(new Event("settled"));
  };
  const dialog = el("dialog", { "aria-labelledby": "question", onclose: () => dialog.remove() },
    el("h2", { id: "question" }, question),
    el("p", {}, means),
    el("div", { class: "buttons" },
      el("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Go back"),
      el("button", { type: "button", class: asked.outcome === "never-happened" && "danger", onclick: settle }, yes)));
  form.append(dialog);
  dialog.showModal();
}
