// Queues that push. senders.mjs says what each member means. They are hosted services, so each follows the
// pages that its comment names, and the vendor's library verifies what it sends.
import { createHash, createHmac, randomUUID, sign } from "node:crypto";
import { createServer, globalAgent } from "node:https";

import { load } from "../../../common/recipe.mjs";
import { listen } from "./http.mjs";
import { keys } from "./keys.mjs";

const PUBLISHED = "2026-03-01T12:00:00.000Z";
const SITE = "https://app.example.com";
const itemOfBody = ({ body }) => JSON.parse(body).item;

function jwt(header, claims, signature) {
  const iat = Math.floor(Date.now() / 1000);
  const parts = [header, { ...claims, iat, exp: iat + 300, jti: randomUUID() }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${signature(signed).toString("base64url")}`;
}

/** https://cloud.google.com/pubsub/docs/authenticate-push-subscriptions. Cloud Tasks sends the same token. */
function google() {
  const { key, cert } = keys();
  const claims = { iss: "https://accounts.google.com", aud: SITE, sub: "1137", email: "push@example.com" };
  const verifier = new (load("google-auth-library").OAuth2Client)();
  return {
    authorization: () => `Bearer ${jwt({ alg: "RS256", kid: "k" }, claims, (text) => sign("sha256", Buffer.from(text), key))}`,
    // With the certificates as an argument, the library fetches nothing.
    verify: ({ headers }) => verifier.verifySignedJwtWithCertsAsync(headers.authorization.slice(7), { k: cert }, SITE, [claims.iss]),
  };
}

/** https://cloud.google.com/pubsub/docs/push: five statuses acknowledge, and any other one is retried. */
function pubsub(item, request) {
  const { authorization, verify } = google();
  return {
    path: "/pubsub",
    accepts: (status) => [102, 200, 201, 202, 204].includes(status),
    // Ids are unique only within a topic. A new query is how the guide lets a seek through.
    otherEndpoints: [{ subscription: "of-another-topic" }, { query: "?seek=1" }],
    request({ subscription = "orders", ...delivery }) {
      const { headers, body } = request(delivery, `projects/shop/subscriptions/${subscription}`);
      return { body, headers: { ...headers, authorization: authorization() } };
    },
    verify,
    item,
  };
}

/**
 * https://docs.aws.amazon.com/sns/latest/dg/SendMessageToHttp.prepare.html has the messages, and
 * sns-message-delivery-retries.html the retries: three, and only after 429, 5xx or a timeout.
 */
function sns() {
  const { ca, cert, key } = keys();
  const TopicArn = "arn:aws:sns:us-east-1:000000000000:orders";
  let port;
  async function signed(fields, headers) {
    port ??= listen(createServer({ cert, key }, (_, response) => response.end(cert)).unref());
    const message = { ...fields, TopicArn, Timestamp: PUBLISHED };
    const text = Object.keys(message).sort().map((name) => `${name}\n${message[name]}\n`).join("");
    const Signature = sign("sha256", Buffer.from(text), key).toString("base64");
    const SigningCertURL = `https://127.0.0.1:${await port}/sns.pem`;
    return {
      body: JSON.stringify({ ...message, SignatureVersion: "2", Signature, SigningCertURL }, null, 2),
      headers: {
        ...headers,
        "content-type": "text/plain; charset=UTF-8",
        "x-amz-sns-message-type": fields.Type,
        "x-amz-sns-message-id": fields.MessageId,
        "x-amz-sns-topic-arn": TopicArn,
      },
    };
  }
  // The validator fetches the certificate, and may do so only from this machine.
  const validator = new (load("sns-validator"))(/^127\.0\.0\.1:\d+$/);
  globalAgent.options.ca = ca;
  return {
    path: "/sns",
    isRetried: (status) => status === 429 || status >= 500,
    otherEndpoints: [{ subscription: "b" }],
    request: ({ id, item, subscription = "a" }) =>
      signed({ Type: "Notification", MessageId: id, Message: item }, { "x-amz-sns-subscription-arn": `${TopicArn}:${subscription}` }),
    handshake: () =>
      signed({ Type: "SubscriptionConfirmation", MessageId: "c", Message: "Confirm.", Token: "2336", SubscribeURL: `${SITE}/confirm` }),
    verify: ({ body }) => new Promise((resolve) => validator.validate(body, (error) => resolve(!error))),
    item: ({ headers, body }) => (headers["x-amz-sns-message-type"] === "Notification" ? JSON.parse(body).Message : undefined),
  };
}

export const queues = {
  pubsub: () =>
    pubsub(
      ({ body }) => atob(JSON.parse(body).message.data),
      ({ id, item, attempt }, subscription) => {
        const message = { data: btoa(item), messageId: id, message_id: id, publishTime: PUBLISHED, publish_time: PUBLISHED };
        return { body: JSON.stringify({ deliveryAttempt: attempt + 1, message, subscription }) };
      },
    ),

  "pubsub-unwrapped": () =>
    pubsub(itemOfBody, ({ id, item }, subscription) => ({
      body: JSON.stringify({ item }),
      headers: { "x-goog-pubsub-subscription-name": subscription, "x-goog-pubsub-message-id": id, "x-goog-pubsub-publish-time": PUBLISHED },
    })),

  sns,

  /** With raw message delivery, SNS signs nothing. The URL has a secret instead. */
  "sns-raw"() {
    const wrapped = sns();
    return {
      ...wrapped,
      path: "/sns?token=secret",
      async request(delivery) {
        const { headers } = await wrapped.request(delivery);
        return { body: delivery.item, headers: { ...headers, "x-amz-sns-rawdelivery": "true" } };
      },
      verify: ({ url }) => url === "/sns?token=secret",
      item: ({ headers, body }) => (headers["x-amz-sns-rawdelivery"] ? body : undefined),
    };
  },

  /**
   * https://cloud.google.com/tasks/docs/reference/rest/v2/projects.locations.queues.tasks: anything but 2xx is
   * retried, at a new schedule time. Its method `create` says that a name becomes free again.
   */
  "cloud-tasks"() {
    const { authorization, verify } = google();
    return {
      path: "/tasks/send-mail",
      otherEndpoints: [{ subscription: "another-queue" }],
      request: ({ id, item, attempt, subscription = "mails" }) => ({
        body: JSON.stringify({ item }),
        headers: {
          authorization: authorization(),
          "x-cloudtasks-queuename": subscription,
          "x-cloudtasks-taskname": id,
          "x-cloudtasks-taskretrycount": attempt,
          "x-cloudtasks-taskexecutioncount": attempt,
          "x-cloudtasks-tasketa": 1772366400.5 + attempt,
        },
      }),
      verify,
      item: itemOfBody,
    };
  },

  /** https://upstash.com/docs/qstash: howto/receiving, features/security and features/retry. */
  qstash() {
    const [currentSigningKey, url] = ["sig_current", `${SITE}/qstash/send-mail`];
    const receiver = new (load("@upstash/qstash").Receiver)({ currentSigningKey, nextSigningKey: "sig_next", devMode: false });
    return {
      path: "/qstash/send-mail",
      otherEndpoints: [{ query: "?to=b" }],
      request({ id, item, attempt }) {
        const body = JSON.stringify({ item });
        const claims = { iss: "Upstash", sub: url, body: createHash("sha256").update(body).digest("base64url") };
        const signature = jwt({ alg: "HS256", typ: "JWT" }, claims, (text) => createHmac("sha256", currentSigningKey).update(text).digest());
        // A publisher may add headers of its own.
        return { body, headers: { "upstash-message-id": id, "upstash-retried": attempt, "upstash-signature": signature, "idempotency-key": "own" } };
      },
      verify: ({ headers, body }) => receiver.verify({ signature: headers["upstash-signature"], body, url }),
      item: itemOfBody,
    };
  },

  /**
   * https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-api-destinations.html. It signs nothing, and
   * sends the credential of its connection.
   */
  eventbridge: () => ({
    path: "/eventbridge",
    isRetried: (status) => [401, 407, 409, 429].includes(status) || status >= 500,
    // A replay from an archive is meant to run.
    otherEndpoints: [{ query: "?to=b" }, { host: "b.example.com" }, { replay: "after-the-bug" }],
    request: ({ id, item, replay }) => ({
      body: JSON.stringify({ version: "0", id, "detail-type": "Order placed", source: "shop", time: PUBLISHED, "replay-name": replay, detail: { item } }),
      headers: { "content-type": "application/json; charset=utf-8", range: "bytes=0-1048575", "x-api-key": "secret" },
    }),
    verify: ({ headers }) => headers["x-api-key"] === "secret",
    item: ({ body }) => JSON.parse(body).detail.item,
  }),
};
