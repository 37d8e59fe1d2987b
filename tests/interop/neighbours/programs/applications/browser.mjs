// A page in Chromium that reaches 127.0.0.1 alone, and clicks on its forms.
import { chromium } from "playwright-core";

/** Runs `scenario` with a new page. */
export async function withPage(scenario) {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM || "/usr/bin/chromium",
    args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    await scenario(page);
  } finally {
    await browser.close();
  }
}

/** Clicks, and waits for the next page. */
export async function click(page, button) {
  await Promise.all([page.waitForEvent("load"), page.click(button)]);
}

/**
 * Clicks, clicks again when the URL `signal` answers, and waits for the next page. The page does this itself,
 * because Chromium takes no commands during a navigation.
 */
export async function doubleClick(page, button, signal) {
  const twice = ([button, signal]) => {
    const press = () => document.querySelector(button).click();
    fetch(signal, { mode: "no-cors", credentials: "omit" }).then(press);
    setTimeout(press);
  };
  await Promise.all([page.waitForEvent("load"), page.evaluate(twice, [button, signal])]);
}

export const path = (page) => new URL(page.url()).pathname;
