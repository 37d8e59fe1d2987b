// Chromium on a page with the forms .save and .publish, which a script sends. Each has a field `item`, and adds
// its answer to the list #answers, such as "save 2". The page /?keys has the lines of the guide.
//
// Each [data-list=KIND] has two more such forms, .KIND-a and .KIND-b. They are rows with one action, and the kind is
// the way in which a request names its row. Saving an item that begins with "moves-" changes the page's URL.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import * as recipe from "../../../common/recipe.mjs";

/** Browsers send `Sec-Fetch-Mode` to the first, and over plain HTTP not to the second. */
const HOSTS = ["127.0.0.1", "shop.test"];
/** Longer than the guide's time of a double click. */
const PAUSE_MS = 600;

const { chromium } = recipe.load("playwright-core");
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM || "/usr/bin/chromium",
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP shop.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});

/** Calls `use` for each host, with a new visitor's tab and a new item. */
async function visit(address, use) {
  for (const host of HOSTS) {
    const [url, profile] = [address.replace("127.0.0.1", host), await browser.newContext()];
    try {
      await profile.addCookies([{ name: "browser", value: randomUUID(), url }]);
      const tab = await profile.newPage();
      tab.on("pageerror", console.error);
      await tab.goto(url, { timeout: 0 });
      await use(tab, `${host}-${randomUUID()}`);
    } finally {
      await profile.close();
    }
  }
}

/** Clicks the form's button. Where Turbo has disabled that, it submits the form as a script would. */
const press = (tab, action, item) =>
  tab.locator(`.${action}`).evaluate((form, item) => {
    form.querySelector("input").value = item;
    const button = form.querySelector("button");
    if (button.disabled) form.requestSubmit();
    else button.click();
  }, item);

const shows = (tab, answer) => tab.locator("#answers li", { hasText: answer }).first().waitFor();

/** Calls `again` while "save" runs, and returns the answer to the request that this causes. */
async function duringSave(tab, item, again) {
  let posts = 0;
  const second = tab.waitForRequest((request) => request.method() === "POST" && ++posts === 2);
  await recipe.hold(`save ${item}`);
  await press(tab, "save", item);
  await recipe.reached(`save ${item}`);
  await sleep(PAUSE_MS);
  await again();
  await recipe.release(`save ${item}`);
  return (await second).response();
}

/** From now on, the page's clock moves only at a click, so a busy machine does not matter. */
const clicksAre = (tab, apartMs) =>
  tab.evaluate((apartMs) => {
    let now = performance.now();
    performance.now = () => now;
    const times = new WeakMap();
    Object.defineProperty(Event.prototype, "timeStamp", { get() { return times.get(this) ?? now; } });
    addEventListener("submit", (event) => times.set(event, (now += apartMs)), true);
  }, apartMs);

/** Calls `use` with the two rows of each list, and with a function that waits for so many more answers. */
const eachList = (url, use) =>
  visit(`${url}/?keys`, async (tab, item) => {
    const lists = tab.locator("[data-list]");
    await lists.first().waitFor();
    await clicksAre(tab, 100);
    let shown = 0;
    const answers = (more) => tab.locator("#answers li").nth((shown += more) - 1).waitFor();
    for (const kind of await lists.evaluateAll((all) => all.map((list) => list.dataset.list))) {
      await use({ tab, item, answers, a: `${kind}-a`, b: `${kind}-b` });
    }
  });

async function oneAfterTheOther(tab, item) {
  for (const answer of ["save 1", "save 2", "publish 1", "save 3"]) {
    await press(tab, answer.split(" ")[0], item);
    await shows(tab, answer);
    await sleep(PAUSE_MS);
  }
  await recipe.expect(`save ${item}`, 3);
  await recipe.expect(`publish ${item}`, 1);
}

await recipe.client({
  /** Without the guide's lines, no call is taken for a duplicate. */
  "without-keys": ({ url }) => visit(`${url}/`, oneAfterTheOther),

  async "double-click"({ url, direct }) {
    for (const [site, executions, outcome] of [[direct, 2, undefined], [url, 1, "replayed"]]) {
      await visit(`${site}/?keys`, async (tab, item) => {
        await recipe.expect(`save ${item}`, executions);
        const answer = await duringSave(tab, item, () => press(tab, "save", item));
        assert.deepEqual([answer.status(), answer.headers()["idempotency-status"]], [200, outcome]);
        await shows(tab, `save ${executions}`);
      });
    }
  },

  /** The answer comes between the two clicks. */
  "fast-answer": ({ url }) =>
    visit(`${url}/?keys`, async (tab, item) => {
      await clicksAre(tab, 200);
      for (const click of [0, 1]) {
        await press(tab, "save", item);
        await tab.locator("#answers li").nth(click).waitFor();
      }
      await recipe.expect(`save ${item}`, 1);
    }),

  "second-click": ({ url }) => visit(`${url}/?keys`, oneAfterTheOther),

  /** Another button, or a changed field, before the first answer. */
  async "other-action"({ url }) {
    for (const [action, change] of [["publish", ""], ["save", "-changed"]]) {
      await visit(`${url}/?keys`, async (tab, item) => {
        const answer = await duringSave(tab, item, () => press(tab, action, item + change));
        assert.equal(answer.status(), 200);
        await recipe.expect(`save ${item}`, 1);
        await recipe.expect(`${action} ${item}${change}`, 1);
      });
    }
  },

  /** The second row is pressed before the first one has its answer. */
  "two-rows": ({ url }) =>
    eachList(url, async ({ tab, item, a, b }) => {
      await recipe.hold(`${a} ${item}`);
      await press(tab, a, item);
      await recipe.reached(`${a} ${item}`);
      await press(tab, b, item);
      await recipe.release(`${a} ${item}`);
      await shows(tab, `${b} 1`);
      for (const row of [a, b]) await recipe.expect(`${row} ${item}`, 1);
    }),

  /** Two double clicks, and then the first row again, all within the time of one double click. */
  "rows-in-turn": ({ url }) =>
    eachList(url, async ({ tab, item, answers, a, b }) => {
      for (const row of [a, a, b, b, a]) {
        await press(tab, row, item);
        await answers(1);
      }
      await recipe.expect(`${a} ${item}`, 2);
      await recipe.expect(`${b} ${item}`, 1);
    }),

  /** The second click on a row is held back. htmx sends a later click on the next row before it. */
  "double-click-and-next-row": ({ url }) =>
    eachList(url, async ({ tab, item, answers, a, b }) => {
      await recipe.hold(`${a} ${item}`);
      await press(tab, a, item);
      await recipe.reached(`${a} ${item}`);
      await press(tab, a, item);
      await press(tab, b, item);
      await recipe.release(`${a} ${item}`);
      await answers(3);
      for (const row of [a, b]) await recipe.expect(`${row} ${item}`, 1);
    }),

  /** The first answer changes the page's URL while the second click is held back. */
  "double-click-and-new-url": ({ url }) =>
    visit(`${url}/?keys`, async (tab, name) => {
      const item = `moves-${name}`;
      const answer = await duringSave(tab, item, () => press(tab, "save", item));
      assert.equal(answer.headers()["idempotency-status"], "replayed", `status ${answer.status()}`);
      await tab.waitForURL("**/moved");
      await recipe.expect(`save ${item}`, 1);
    }),
});
await browser.close();
