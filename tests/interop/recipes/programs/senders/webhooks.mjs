// Senders of webhooks. senders.mjs says what each member means. A sender's library signs if it can; those of
// Shopify, Slack and Square only verify. The retries are those in docs/guide/webhooks.md.
import { createHmac, sign, verify } from "node:crypto";
import { crc32 } from "node:zlib";

import { load } from "../../../common/recipe.mjs";
import { keys } from "./keys.mjs";

const SECRET = process.env.ONCEGATE_SECRETS__WEBHOOKS ?? "whsec_dGhlIHNlY3JldCBvZiB0aGUgc2VuZGVy";
const hmac = (text, encoding) => createHmac("sha256", SECRET).update(text).digest(encoding);
const now = () => Math.floor(Date.now() / 1000);
const json = (value) => JSON.stringify(value, null, 2);

const WEBHOOK = { path: "/webhooks", item: ({ body }) => JSON.parse(body).item, otherEndpoints: [{ query: "?to=b" }] };

/** The specification of Standard Webhooks: the id stays, and time and signature are new for each attempt. */
function standard(library, prefix) {
  const webhook = new (load(library).Webhook)(SECRET);
  return {
    ...WEBHOOK,
    request({ id, item }) {
      const [body, time] = [json({ type: "invoice.paid", item }), now()];
      const signature = webhook.sign(id, new Date(time * 1000), body);
      return { body, headers: { [`${prefix}-id`]: id, [`${prefix}-timestamp`]: time, [`${prefix}-signature`]: signature } };
    },
    verify({ headers, body }) {
      // This throws if the signature is wrong. Svix returns nothing otherwise.
      webhook.verify(body, headers);
      return true;
    },
  };
}

export const webhooks = {
  standard: () => standard("standardwebhooks", "webhook"),
  svix: () => standard("svix", "svix"),

  stripe() {
    const { webhooks } = load("stripe");
    return {
      ...WEBHOOK,
      request({ id, item, attempt }) {
        // The count falls when another endpoint confirms the event.
        const body = json({ id, object: "event", pending_webhooks: 1000 - attempt, item });
        return { body, headers: { "stripe-signature": webhooks.generateTestHeaderString({ secret: SECRET, payload: body }) } };
      },
      verify: ({ headers, body }) => webhooks.constructEvent(body, headers["stripe-signature"], SECRET),
    };
  },

  async github() {
    const octokit = await import("@octokit/webhooks-methods");
    async function signed(event, id, hook, value) {
      const body = json(value);
      const headers = { "x-github-event": event, "x-github-delivery": id, "x-github-hook-id": hook };
      return { body, headers: { ...headers, "x-hub-signature-256": await octokit.sign(SECRET, body) } };
    }
    return {
      ...WEBHOOK,
      // The suite's next attempt stands for a person who presses "Redeliver".
      retries: 0,
      otherEndpoints: [{ subscription: "2" }],
      request: ({ id, item, subscription = "1" }) => signed("issues", id, subscription, { action: "opened", item }),
      verify: ({ headers, body }) => octokit.verify(SECRET, body, headers["x-hub-signature-256"]),
      handshake: () => signed("ping", "ping", "1", { hook_id: 1 }),
    };
  },

  shopify() {
    load("@shopify/shopify-api/adapters/node");
    const { shopifyApi, ApiVersion, LogSeverity } = load("@shopify/shopify-api");
    const [apiVersion] = Object.values(ApiVersion);
    const app = { apiKey: "app", apiSecretKey: SECRET, hostName: "hooks.example.com", apiVersion };
    const { webhooks } = shopifyApi({ ...app, logger: { level: LogSeverity.Error } });
    return {
      ...WEBHOOK,
      request({ id, item }) {
        const body = json({ item });
        const shop = { "x-shopify-topic": "orders/paid", "x-shopify-shop-domain": "shop.example.com", "x-shopify-api-version": apiVersion };
        return { body, headers: { ...shop, "x-shopify-webhook-id": id, "x-shopify-event-id": id, "x-shopify-hmac-sha256": hmac(body, "base64") } };
      },
      verify: async ({ body, ...rawRequest }) => (await webhooks.validate({ rawBody: body, rawRequest })).valid,
    };
  },

  slack() {
    const { isValidSlackRequest } = load("@slack/bolt");
    const signed = (body, headers) => {
      const time = now();
      const signature = `v0=${hmac(`v0:${time}:${body}`, "hex")}`;
      return { body, headers: { ...headers, "x-slack-request-timestamp": time, "x-slack-signature": signature } };
    };
    return {
      ...WEBHOOK,
      request: ({ id, item, attempt }) =>
        signed(json({ type: "event_callback", event_id: id, item }), attempt ? { "x-slack-retry-num": attempt } : {}),
      verify: ({ headers, body }) => isValidSlackRequest({ signingSecret: SECRET, headers, body }),
      handshake: () => signed(json({ type: "url_verification", challenge: "3eZbrw1a" })),
    };
  },

  square() {
    const { WebhooksHelper } = load("square");
    const [notificationUrl, header] = ["https://hooks.example.com/webhooks", "x-square-hmacsha256-signature"];
    return {
      ...WEBHOOK,
      request({ id, item, attempt }) {
        const body = json({ type: "payment.created", event_id: id, item });
        return { body, headers: { [header]: hmac(notificationUrl + body, "base64"), ...(attempt && { "square-retry-number": attempt }) } };
      },
      verify: ({ headers, body }) =>
        WebhooksHelper.verifySignature({ requestBody: body, signatureHeader: headers[header], signatureKey: SECRET, notificationUrl }),
    };
  },

  /** PayPal's SDKs verify by calling PayPal, so this signs and verifies the documented text itself. */
  paypal() {
    const { key, cert } = keys();
    const signed = (headers, body) =>
      Buffer.from([headers["paypal-transmission-id"], headers["paypal-transmission-time"], "WEBHOOK-1", crc32(body)].join("|"));
    return {
      ...WEBHOOK,
      request({ id, item, attempt }) {
        const body = json({ id, event_type: "PAYMENT.CAPTURE.COMPLETED", item });
        const headers = { "paypal-transmission-id": `${id}-${attempt}`, "paypal-transmission-time": new Date().toISOString() };
        return { body, headers: { ...headers, "paypal-transmission-sig": sign("sha256", signed(headers, body), key).toString("base64") } };
      },
      verify: ({ headers, body }) =>
        verify("sha256", signed(headers, body), cert, Buffer.from(headers["paypal-transmission-sig"], "base64")),
    };
  },

  /** Any sender that counts its attempts in the body, and whose URL has a secret. */
  counting: () => ({
    ...WEBHOOK,
    path: "/webhooks?token=secret",
    otherEndpoints: [{ query: "&to=b" }, { host: "b.example.com" }],
    request: ({ id, item, attempt }) => ({ body: json({ id, item, attempt, sent_at: new Date() }), headers: {} }),
    verify: ({ url }) => url.startsWith("/webhooks?token=secret"),
    handshake: () => ({ body: json({ test: true }), headers: {} }),
  }),

  /** GitLab has the id in a header, and sends its secret as it is. */
  gitlab: () => ({
    ...WEBHOOK,
    request: ({ id, item }) => ({ body: json({ object_kind: "push", item }), headers: { "idempotency-key": id, "x-gitlab-token": SECRET } }),
    verify: ({ headers }) => headers["x-gitlab-token"] === SECRET && "idempotency-key" in headers,
  }),
};
