// The current request. Each value is fetched from the gateway only when it is asked for.

import * as body from "oncegate:plugin/body@1.0.0";
import * as head from "oncegate:plugin/request@1.0.0";
import { Decoder } from "../text.js";

const UTF8 = new Decoder("utf-8", { fatal: true });

/** @type {{ reject: string } | undefined} */
let refusal;
let hasPrincipal = false;

/** A value that is missing is `undefined`. One that is repeated or not UTF-8 ends the request with 400. */
export const request = {
  get method() {
    return head.method();
  },

  /** Still percent-encoded, and without the query. */
  get path() {
    return head.path();
  },

  /** The verified user. Needs the option `principal: true`. */
  get principal() {
    if (!hasPrincipal) throw new TypeError("request.principal needs plugin(…, { principal: true })");
    return head.principal() ?? undefined;
  },

  /** @param {string} name */
  header(name) {
    const count = head.headerValues(checked(name)).length;
    if (count === 0) return undefined;
    return (count === 1 ? head.header(name) : null) ?? refuse(`Send the header ${name} once, as UTF-8.`);
  },

  /**
   * A query parameter, decoded.
   * @param {string} name
   */
  query(name) {
    const values = head.queryParam(checked(name));
    // The gateway has replaced invalid bytes, so two different values could look the same.
    if (values.length > 1 || values[0]?.includes("\ufffd")) refuse(`Send the query parameter ${name} once, as UTF-8.`);
    return values.at(0);
  },

  /**
   * The value of `{name}` in the route's path, still percent-encoded.
   * @param {string} name
   */
  param(name) {
    return head.pathParam(checked(name)) ?? undefined;
  },

  /**
   * A field of a URL-encoded or multipart form, of at most 64 KiB.
   * @param {string} name
   */
  form(name) {
    checked(name);
    try {
      const values = body.formField(name);
      if (values.length < 2) return values.length ? UTF8.decode(values[0]) : undefined;
    } catch (error) {
      if (codeOf(error) === "not-form") return undefined;
      if (codeOf(error) === "too-large") refuse(`Send at most 64 KiB in the form field ${name}.`);
    }
    return refuse(`Send the form field ${name} once, as UTF-8.`);
  },

  /**
   * The JSON body, or its value at a pointer such as "/order/id". `undefined` if the body is not JSON.
   * No number is rounded: a large integer is a `bigint`, and any other long number is a string.
   * @returns {any}
   */
  json(pointer = "") {
    let text;
    try {
      text = body.json(checked(pointer));
    } catch (error) {
      const code = codeOf(error);
      if (code === "not-json") return undefined;
      if (code === "duplicate-name") refuse("Send each JSON field once.");
      if (code === "bad-pointer") throw new TypeError(`"${pointer}" is not a JSON pointer, such as "/order"`);
      if (code !== "too-large") throw error;
      // The gateway has checked that the value exists, and has no repeated field.
      const names = pointer.split("/").slice(1).map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
      return names.reduce((value, name) => value[name], parseExactly(request.text()));
    }
    return text === null ? undefined : parseExactly(text);
  },

  /** The whole body as text, without a byte order mark. */
  text() {
    const bytes = body.readAll();
    try {
      return UTF8.decode(bytes);
    } catch {
      return refuse("Send the body as UTF-8.");
    }
  },

  /** The whole body. */
  body() {
    return body.readAll();
  },
};

export function allowPrincipal() {
  hasPrincipal = true;
}

/** The refusal that a function of `request` has caused during this call. */
export function takeRefusal() {
  const taken = refusal;
  if (taken) refusal = undefined;
  return taken;
}

/** @param {string} text */
export function parseExactly(text) {
  // A double holds any 15 digits, and parsing without a reviver is much faster.
  if (text === "{}" || !/[\d.]{16}|\de/i.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_name, value, { source = "" }) => {
    if (typeof value !== "number") return value;
    const isExact = String(value) === source || /^-?[\d.]{1,15}$/.test(source);
    if (isExact && Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
    return /^-?\d+$/.test(source) ? BigInt(source) : source;
  });
}

/**
 * @param {string} detail
 * @returns {never}
 */
function refuse(detail) {
  refusal ??= { reject: detail };
  throw new Error(detail);
}

/**
 * The engine would trap on another type, without a message.
 * @param {unknown} name
 */
function checked(name) {
  if (typeof name === "string") return name;
  throw new TypeError(`the name must be a string, not ${typeof name}`);
}

/** @param {unknown} error */
function codeOf(error) {
  return error instanceof Error ? error.message : undefined;
}
