// A client without keys or retries, behind an nginx that repeats requests. nginx has the lines of the guide.
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

import * as recipe from "../../../common/recipe.mjs";
import { exchange } from "./http.mjs";
import { freePort, start } from "./processes.mjs";

const MAIN = new URL("../../../../support/nginx.conf", import.meta.url);
const GUIDE = new URL("../../../../../docs/guide/retries.md", import.meta.url);

async function startNginx(url, more = "") {
  const port = await freePort();
  const [, lines] = /```nginx\n(.*?)```/s.exec(readFileSync(GUIDE, "utf8"));
  const site = lines.replaceAll("127.0.0.1:8080", new URL(url).host).replace("listen 80;", `listen 127.0.0.1:${port};`);
  assert.notEqual(site.indexOf(`listen 127.0.0.1:${port};`), -1);
  const folder = resolve(`nginx-${port}`);
  mkdirSync(folder);
  copyFileSync(MAIN, `${folder}/nginx.conf`);
  writeFileSync(`${folder}/http.conf`, `access_log off; ${more}\n${site}`);
  const nginx = start(["nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf", "-g", "error_log stderr notice;"]);
  // It writes this line after it has opened its ports.
  await nginx.says(/getrlimit/);
  return { ...nginx, url: `http://127.0.0.1:${port}` };
}

const started = new Map();

async function inFrontOf(url) {
  if (!started.has(url)) started.set(url, startNginx(url));
  return (await started.get(url)).url;
}

async function order(url, item, headers) {
  const answer = await exchange(`${url}/orders`, { headers, body: item });
  assert.equal(answer.status, 201, answer.body);
  return JSON.parse(answer.body);
}

recipe.client({
  async ordinary({ url }) {
    const site = await inFrontOf(url);
    const [cookie] = (await exchange(`${site}/sign-in`, {})).headers["set-cookie"];
    const page = await exchange(`${site}/account`, { method: "GET", headers: { cookie } });
    const { ownKey, hasId } = await order(site, "first", { cookie, "idempotency-key": "own" });
    return { page: page.body, ownKey, hasId };
  },

  send: async ({ url, item }) => order(await inFrontOf(url), item),

  /** nginx stops waiting and tries again, while the first attempt still runs. */
  async timeout({ url, direct }) {
    for (const [item, behind, executions] of [["timeout-without-gateway", direct, 2], ["timeout", url, 1]]) {
      const nginx = await startNginx(behind, "proxy_read_timeout 4s;");
      await recipe.hold(item);
      const released = nginx.says(/upstream timed out/).then(() => recipe.release(item));
      await Promise.all([order(nginx.url, item), released]);
      await nginx.stop();
      await recipe.expect(item, executions);
    }
  },

  /** It is above the largest `max_body`. */
  async "large-upload"({ url }) {
    const nginx = await startNginx(url, "client_max_body_size 0;");
    const answer = await exchange(`${nginx.url}/files`, { method: "PUT", body: Buffer.alloc(70_000_000) });
    await nginx.stop();
    assert.equal(answer.status, 201, answer.body);
    await recipe.expect("upload of 70000000", 1);
  },

  /** The client gets the first piece before the application sends the last. */
  async "streamed-text"({ url }) {
    await recipe.hold("chat");
    const answer = await fetch(`${await inFrontOf(url)}/chat`, { method: "POST", body: "chat" });
    let text = "";
    for await (const piece of answer.body) {
      text += Buffer.from(piece);
      await recipe.release("chat");
    }
    assert.equal(text, "thinking, done 1");
    await recipe.expect("chat", 1);
  },

  /** A client cannot choose the id, so it cannot get the answer of another request. */
  async "chosen-id"({ url }) {
    const site = await inFrontOf(url);
    for (const executions of [1, 2]) {
      assert.equal((await order(site, "chosen-id", { "x-request-id": "chosen" })).executions, executions);
    }
    await recipe.expect("chosen-id", 2);
  },
});
