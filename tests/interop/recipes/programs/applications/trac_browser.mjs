// Chromium on Trac's permissions page. Trac's CSRF token is constant, so equal forms have equal bodies.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { once } from "node:events";
import * as recipe from "../../../common/recipe.mjs";

const { chromium } = recipe.load("playwright-core");
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM || "/usr/bin/chromium",
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const PERMISSION = "TICKET_ADMIN";
const GRANT = "#addperm input[name=add]";
const REVOKE = "#revokeform input[name=remove]";

/** A signed-in browser profile for each URL. */
const profiles = new Map();

async function signIn(url) {
  const profile = await browser.newContext({ httpCredentials: { username: "ana", password: "made-up" } });
  profile.setDefaultTimeout(120_000);
  const tab = await profile.newPage();
  await tab.goto(`${url}/login`);
  await tab.close();
  return profile;
}

/** Runs `action` in a new tab with the permissions page. */
async function inTab(url, action) {
  if (!profiles.has(url)) profiles.set(url, signIn(url));
  const tab = await (await profiles.get(url)).newPage();
  try {
    await tab.goto(`${url}/admin/general/perm`);
    return await action(tab);
  } finally {
    await tab.close();
  }
}

const box = (subject) => `input[name=sel][value="${btoa(subject)}:${btoa(PERMISSION)}"]`;
const has = async (tab, subject) => (await tab.locator(box(subject)).count()) === 1;

async function fill(tab, subject) {
  await tab.fill("#addperm input[name=subject]", subject);
  await tab.selectOption("#addperm select[name=action]", PERMISSION);
}

/** Presses a button, and fails unless the next page is the permissions page. */
async function submit(tab, press) {
  await Promise.all([tab.waitForEvent("load"), press()]);
  if (!(await tab.locator(GRANT).count())) throw new Error(await tab.innerText("body"));
}

async function grant(tab, subject) {
  await fill(tab, subject);
  await submit(tab, () => tab.click(GRANT));
  return has(tab, subject);
}

async function revoke(tab, subject) {
  await tab.check(box(subject));
  await submit(tab, () => tab.click(REVOKE));
  return has(tab, subject);
}

const send = ({ url, item }) => inTab(url, (tab) => grant(tab, item));

/** The last revocation has the same body as the first. */
const ordinary = ({ url }) =>
  inTab(url, async (tab) => {
    const seen = [];
    for (const step of [grant, revoke, grant, revoke]) seen.push(await step(tab, "ben"));
    assert.deepEqual(seen, [true, false, true, false]);
    return seen;
  });

/** Clicks again while Trac works on the first click. */
async function clickTwice(url, subject) {
  // Chromium takes no commands during a navigation, so the page waits for this server and clicks itself.
  const signal = createServer(async (request, answer) => {
    if (request.url === "/first") await recipe.reached(subject);
    else await recipe.release(subject);
    answer.end();
  }).listen(0, "127.0.0.1");
  await once(signal, "listening");
  await recipe.hold(subject);
  const twice = ([button, signal]) => {
    // Trac's script ignores a second click. Without a click event, the form is sent as with scripts turned off.
    const submitter = document.querySelector(button);
    const press = () => submitter.form.requestSubmit(submitter);
    const ask = (path) => fetch(`${signal}/${path}`, { mode: "no-cors", credentials: "omit", keepalive: true });
    // The timeout is the time for which the two requests overlap.
    ask("first").then(() => (press(), setTimeout(() => ask("second"), 1000)));
    setTimeout(press);
  };
  try {
    return await inTab(url, async (tab) => {
      await fill(tab, subject);
      await submit(tab, () => tab.evaluate(twice, [GRANT, `http://127.0.0.1:${signal.address().port}`]));
      return has(tab, subject);
    });
  } finally {
    await recipe.release(subject);
    signal.close();
  }
}

async function doubleClick({ url, direct }) {
  await clickTwice(direct, "unguarded");
  await recipe.expect("unguarded", 2);
  assert.ok(await clickTwice(url, "guarded"));
  await recipe.expect("guarded", 1);
}

await recipe.client({ ordinary, send, "double-click": doubleClick });
await browser.close();
