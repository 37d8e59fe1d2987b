// The JSON lines between a program and the driver. `src/protocols/library.rs` and `server.rs` describe them.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

export const PIECES = 3;

const say = (line) => console.log(JSON.stringify(line));

async function read(handle) {
  for await (const line of createInterface({ input: process.stdin })) handle(JSON.parse(line));
  process.exit();
}

export const headersOf = ({ header_key }) => ({
  authorization: "Bearer customer",
  ...(header_key && { "idempotency-key": header_key }),
});

/** An error with the code and the message that the library shows. */
export const failure = (code, message) => Object.assign(new Error(message), { code });

/** Makes each call. `make(call, got)` gives the `Idempotency-Status`, if the library shows it. */
export function runClient(name, make) {
  const { version } = JSON.parse(readFileSync(new URL(`../../../node_modules/${name}/package.json`, import.meta.url)));
  say({ name: `${name} ${version}` });
  read(({ id, ...call }) =>
    make(call, (piece) => say({ id, piece })).then(
      (outcome) => say({ id, outcome }),
      (error) => say({ id, code: String(error.code ?? error.name), message: error.message }),
    ),
  );
}

const asked = new Map();
let questions = 0;

/** Asks the driver for a piece of an answer. Piece 0 counts as an execution. */
export const piece = (order, number) =>
  new Promise((resolve) => {
    asked.set(++questions, resolve);
    say({ id: questions, order, piece: number });
  });

export function runServer(port) {
  say({ port });
  read(({ id, text }) => {
    asked.get(id)(text);
    asked.delete(id);
  });
}

/** Runs a server of `node:http`. */
export const listen = (server) => server.listen(0, "127.0.0.1", () => runServer(server.address().port));
