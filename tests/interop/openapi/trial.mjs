// Tries `init`, `check` and `openapi` on GitHub's OpenAPI document, in JSON and in YAML. A validator
// must accept the output, and a client that is generated from it must send the key.
//
// `make openapi-trial` runs it beside its packages: node trial.mjs ONCEGATE. It talks only to 127.0.0.1.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";

import { validate } from "@readme/openapi-parser";
import YAML from "yaml";

const ONCEGATE = process.argv[2];
const SOURCE = "node_modules/@octokit/openapi/generated/api.github.com.json";
const WRITES = ["post", "put", "patch", "delete"];

/** @type {(...args: string[]) => string} */
function oncegate(...args) {
  const began = performance.now();
  const output = execFileSync(ONCEGATE, args, { encoding: "utf8", maxBuffer: 1 << 28 });
  console.log(`${((performance.now() - began) / 1000).toFixed(1)} s: oncegate ${args.join(" ")}`);
  return output;
}

/** @type {(input: string, output: string) => void} */
function assertOnlyInsertions(input, output) {
  let found = 0;
  for (let at = 0; at < output.length; at++) if (output[at] === input[found]) found++;
  assert.equal(found, input.length, "the output has every character of the input, in order");
}

/** @type {(whole: any, part: any) => void} */
function assertContains(whole, part) {
  if (part === null || typeof part !== "object") return assert.equal(whole, part);
  for (const name of Object.keys(part)) assertContains(whole[name], part[name]);
}

/** @type {(string | string[] | undefined)[]} */
const keys = [];
const mock = createServer((request, response) => {
  keys.push(request.headers["idempotency-key"]);
  response.writeHead(201, { "content-type": "application/json" }).end(JSON.stringify({ number: keys.length }));
}).listen(0, "127.0.0.1");
await once(mock, "listening");

const text = readFileSync(SOURCE, "utf8");
const original = JSON.parse(text);
const yaml = `# A comment.\n${YAML.stringify(original)}`;
writeFileSync("github.json", text);
writeFileSync("github.yaml", yaml);
const writes = Object.entries(original.paths).flatMap(([path, item]) =>
  WRITES.filter((method) => method in item).map((method) => [path, method]),
);

const upstream = `http://127.0.0.1:${mock.address().port}`;
for (const file of ["github.json", "github.yaml"]) {
  oncegate("init", "--openapi", file, "--upstream", upstream, "--caller", "authorization", "--force");
  const report = oncegate("check", "--config", "oncegate.toml", "--openapi", file);
  assert.doesNotMatch(report, /^warning/m);
  assert.ok(report.includes(`${writes.length} writing operations: 0 guarded, ${writes.length} in shadow mode`));
}

writeFileSync("oncegate.toml", readFileSync("oncegate.toml", "utf8").replaceAll('mode = "shadow"\n', ""));
const [asJson, asYaml] = ["github.json", "github.yaml"].map((file) => oncegate("openapi", file));
assertOnlyInsertions(text, asJson);
assertOnlyInsertions(yaml, asYaml);
const published = JSON.parse(asJson);
assertContains(published, original);
assert.deepEqual(YAML.parse(asYaml), published);
for (const [path, method] of writes) {
  assert.equal(published.paths[path][method].parameters.at(-1).name, "Idempotency-Key");
}
writeFileSync("published.json", asJson);
assert.ok(oncegate("openapi", "published.json") === asJson, "a second run adds nothing");

const verdict = await validate(JSON.parse(asJson), { resolve: { external: false } });
assert.ok(verdict.valid, JSON.stringify(verdict.errors?.slice(0, 5)));

// The client has one path, and a relative server, so that it cannot call GitHub.
const path = "/repos/{owner}/{repo}/issues";
writeFileSync("part.json", JSON.stringify({ ...published, servers: [{ url: "/" }], paths: { [path]: published.paths[path] } }));
execFileSync("node_modules/.bin/oazapfts", ["--argumentStyle", "object", "part.json", "client.ts"]);
const client = await import("./client.ts");

rmSync("data", { recursive: true, force: true });
const gateway = spawn(ONCEGATE, ["serve", "--config", "oncegate.toml", "--listen", "127.0.0.1:0"], {
  env: { ...process.env, ONCEGATE_ADMIN__ADDRESS: "127.0.0.1:0", RUST_LOG: "error" },
  stdio: ["ignore", "pipe", "inherit"],
  timeout: 120_000,
});
try {
  let address;
  for await (const line of createInterface(gateway.stdout)) {
    address = line.match(/^listening on .*?(127\.0\.0\.1:\d+)/)?.[1];
    if (address) break;
  }
  assert.ok(address, "the gateway listens");
  const options = { baseUrl: `http://${address}`, headers: { Authorization: "Bearer trial" } };
  /** @type {(title: string) => Promise<{ status: number, headers: Headers }>} */
  const create = (title) => client.issuesCreate({ owner: "o", repo: "r", idempotencyKey: "key-1", body: { title } }, options);
  const answers = [await create("a"), await create("a"), await create("b")];
  const outcomes = answers.map(({ status, headers }) => `${status} ${headers.get("idempotency-status")}`);
  assert.deepEqual(outcomes, ["201 fresh", "201 replayed", "422 mismatch"]);
  assert.deepEqual(keys, ["key-1"]);
} finally {
  gateway.kill();
  mock.close();
}
console.log(`openapi trial: passed, with ${writes.length} writing operations`);
