// One of Node's HTTP clients, or a web page, as a client program: client.js fetch|axios|got|stripe|browser
//
// `src/program.rs` says what it reads and prints. All requests go through one client with its default
// settings; where a setting is needed, a comment says why.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";

const PIECE = 64 * 1024;

const headersOf = ({ key }) => ({
  Authorization: "Bearer customer",
  "Idempotency-Key": key,
  "Content-Type": "application/json",
});

function* piecesOf(whole) {
  for (let at = 0; at < whole.length; at += PIECE) yield whole.subarray(at, at + PIECE);
}

const bodyOf = ({ amount, size, framing }) => {
  const whole = Buffer.from(`{"amount":${amount}}`.padEnd(size));
  return framing === "chunked" ? Readable.from(piecesOf(whole)) : whole;
};

const versionOf = (name) =>
  JSON.parse(readFileSync(new URL(`../../../node_modules/${name}/package.json`, import.meta.url))).version;

const isSecure = ({ url }) => url.startsWith("https:");

/** The answer, also where a library throws it. Without one its error stays an error. */
const answerOf = (sent) =>
  sent.catch((error) => {
    if (error.response) return error.response;
    throw error;
  });

/** Each gives status, outcome and text of an answer. */
const CLIENTS = {
  async fetch() {
    const send = async (request) => {
      const options = { method: "POST", headers: headersOf(request), body: bodyOf(request), duplex: "half" };
      const answer = await fetch(request.url, options);
      return [answer.status, answer.headers.get("idempotency-status"), await answer.text()];
    };
    return { name: `Node's fetch ${process.versions.node}`, send };
  },

  async axios() {
    const { default: axios } = await import("axios");
    const { default: axiosRetry } = await import("axios-retry");
    axiosRetry(axios);
    const send = async (request) => {
      const options = { headers: headersOf(request), httpVersion: isSecure(request) ? 2 : 1 };
      const answer = await answerOf(axios.post(request.url, bodyOf(request), options));
      return [answer.status, answer.headers["idempotency-status"], JSON.stringify(answer.data)];
    };
    return { name: `axios ${versionOf("axios")} with axios-retry ${versionOf("axios-retry")}`, send };
  },

  async got() {
    const { default: got } = await import("got");
    const send = async (request) => {
      const options = {
        headers: headersOf(request),
        body: bodyOf(request),
        http2: isSecure(request),
        // It repeats no POST unless it is told that this is safe. With a key it is.
        retry: { methods: ["POST"] },
      };
      const answer = await answerOf(got.post(request.url, options));
      return [answer.statusCode, answer.headers["idempotency-status"], answer.body];
    };
    return { name: `got ${versionOf("got")}`, send };
  },

  async stripe() {
    const { default: Stripe } = await import("stripe");
    const clients = {};
    const send = async ({ url, key, amount, size }) => {
      const { protocol, host, hostname, port } = new URL(url);
      clients[host] ??= new Stripe("customer", { protocol: protocol.slice(0, -1), host: hostname, port });
      const charge = { amount, currency: "eur", description: "x".repeat(size) };
      try {
        const made = await clients[host].charges.create(charge, { idempotencyKey: key });
        // Its user takes whatever is returned for a charge, whatever the status was.
        return [200, made.lastResponse.headers["idempotency-status"], JSON.stringify(made)];
      } catch (error) {
        if (!error.statusCode) throw error;
        return [error.statusCode, error.headers?.["idempotency-status"], `${error.type}: ${error.message}`];
      }
    };
    return { name: `stripe-node ${versionOf("stripe")}`, send };
  },

  browser: async () => (await import("./browser.js")).open(),
};

const say = (...words) =>
  process.stdout.write(`${words.map((word) => String(word).replace(/\s+/g, " ")).join("\t")}\n`);

const { name, send, end } = await CLIENTS[process.argv[2]]();
say(name);
const lines = createInterface({ input: process.stdin });
lines.on("line", async (line) => {
  const [id, url, key, amount, size, framing] = line.split("\t");
  try {
    const [status, outcome, text] = await send({ url, key, amount: +amount, size: +size, framing });
    say(id, status, outcome ?? "", text);
  } catch (error) {
    say(id, 0, "", [error, error.cause].filter(Boolean).join("; "));
  }
});
lines.on("close", () => end?.());
