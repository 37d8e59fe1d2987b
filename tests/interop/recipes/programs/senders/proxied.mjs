// A client without keys or retries, behind a proxy that repeats requests: node proxied.mjs nginx|envoy
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";

import * as recipe from "../../../common/recipe.mjs";
import { exchange } from "./http.mjs";
import { proxies } from "./proxies.mjs";

const startProxy = proxies[process.argv[2]];
const started = new Map();

async function inFrontOf(url) {
  if (!started.has(url)) started.set(url, startProxy(url));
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

  /** The proxy stops waiting and tries again, while the first attempt still runs. */
  async timeout({ url, direct }) {
    for (const [item, behind, executions] of [["timeout-without-gateway", direct, 2], ["timeout", url, 1]]) {
      const proxy = await startProxy(behind, { attemptSeconds: 4 });
      await recipe.hold(item);
      const released = proxy.timesOut().then(() => recipe.release(item));
      await Promise.all([order(proxy.url, item), released]);
      await proxy.stop();
      await recipe.expect(item, executions);
    }
  },

  /** It is above the largest `max_body`. */
  async "large-upload"({ url }) {
    const proxy = await startProxy(url);
    const answer = await exchange(`${proxy.url}/files`, { method: "PUT", body: Buffer.alloc(70_000_000) });
    await proxy.stop();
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

  /** A service in a private network passes the id of its own request on to three calls, of which two are equal. */
  async "one-trace"({ url }) {
    const headers = { "x-request-id": randomUUID(), "x-forwarded-for": "10.0.0.7" };
    for (const item of ["reserve", "charge", "reserve"]) await order(await inFrontOf(url), item, headers);
    await recipe.expect("reserve", 2);
    await recipe.expect("charge", 1);
  },
});
