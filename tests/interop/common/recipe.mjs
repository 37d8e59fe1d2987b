// The Node side of `make recipes`: the journal's commands, and the loop of a client program. recipe.py explains them.
import { once } from "node:events";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { createInterface } from "node:readline";

export const PORT = Number(process.env.PORT);

/** A `require` for the packages of tests/interop/package.json. */
export const load = createRequire(import.meta.url);

/** The same for those in target/recipes/FOLDER. */
export const installed = (folder) => createRequire(`${process.env.INSTALLED}/${folder}/`);

async function ask(line) {
  const journal = connect(Number(process.env.JOURNAL), "127.0.0.1");
  journal.write(`${line}\n`);
  const [reply] = await once(createInterface({ input: journal }), "line");
  journal.destroy();
  if (!/^\d+$/.test(reply)) throw new Error(`the journal refused "${line}"`);
  return Number(reply);
}

export const work = (item) => ask(`work ${item}`);
export const count = (item) => ask(`count ${item}`);
export const expect = (item, executions) => ask(`expect ${executions} ${item}`);
export const overload = (item) => ask(`overload ${item}`);
export const hold = (item) => ask(`hold ${item}`);
export const reached = (item) => ask(`reached ${item}`);
export const release = (item) => ask(`release ${item}`);
export const cut = () => ask("cut");

/** Runs each call of the suite, until the input ends. A function gets its arguments as one object. */
export async function client(functions) {
  for await (const line of createInterface({ input: process.stdin })) {
    const { id, call, arguments: given } = JSON.parse(line);
    Promise.resolve()
      .then(() => functions[call](given))
      .then(
        (ok) => ({ ok: ok ?? null }),
        (error) => (console.error(error), { error: String(error) }),
      )
      .then((outcome) => console.log(JSON.stringify({ id, ...outcome })));
  }
}
