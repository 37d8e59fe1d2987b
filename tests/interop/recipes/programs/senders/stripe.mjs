// Stripe's SDK for Node, with its default retries, as a service that calls a provider.
import assert from "node:assert/strict";
import { globalAgent } from "node:https";

import * as recipe from "../../../common/recipe.mjs";
import { keys } from "./keys.mjs";

const Stripe = recipe.load("stripe");
globalAgent.options.ca = keys().ca;

function client(url, apiKey = "sk_test_a") {
  const { protocol, hostname: host, port } = new URL(url);
  const httpAgent = protocol === "https:" ? globalAgent : undefined;
  return new Stripe(apiKey, { protocol: protocol.slice(0, -1), host, port, httpAgent, telemetry: false });
}

const charge = (stripe, description, options = {}, source = "tok_visa") =>
  stripe.charges.create({ amount: 500, currency: "eur", source, description }, options);

const typeOfError = (call) => call.then(assert.fail, (error) => `${error.statusCode} ${error.type}`);

recipe.client({
  async ordinary({ url }) {
    const stripe = client(url);
    const { forwarding, key } = await charge(stripe, "first", { idempotencyKey: "order-7" });
    const balance = await stripe.balance.retrieve();
    assert.deepEqual([forwarding, balance.forwarding, key], [[], [], "order-7"]);
    // The SDK makes a key for each of these calls.
    for (const item of ["second", "second"]) await charge(stripe, item);
    return [
      await typeOfError(charge(stripe, "declined", {}, "tok_chargeDeclined")),
      await typeOfError(charge(client(url, "wrong"), "refused")),
    ];
  },

  send: async ({ url, item, intent }) => (await charge(client(url), item, { idempotencyKey: intent })).id,

  /** Each API key has its own keys, and so has each account for which it acts. */
  async accounts({ url }) {
    const options = { idempotencyKey: "accounts" };
    for (const apiKey of ["sk_test_a", "sk_test_b"]) await charge(client(url, apiKey), "accounts", options);
    const accounts = ["acct_1", "acct_2"].flatMap((name) => [{ stripeAccount: name }, { stripeContext: name }]);
    for (const [at, account] of [...accounts.entries(), ...accounts.entries()]) {
      const { id, key } = await charge(client(url), "accounts", { ...options, ...account });
      assert.deepEqual([id, key], [`ch_${at + 3}`, "accounts"]);
    }
    await recipe.expect("accounts", 6);
  },

  async "key-with-spaces"({ url }) {
    const idempotencyKey = "payout of 2026-03-01 12:00, part 1";
    for (const item of ["spaces", "spaces"]) assert.equal((await charge(client(url), item, { idempotencyKey })).key, idempotencyKey);
    await recipe.expect("spaces", 1);
  },
});
