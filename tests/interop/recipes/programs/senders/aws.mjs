// AWS's SDK for JavaScript, with its default retries.
import assert from "node:assert/strict";

import * as recipe from "../../../common/recipe.mjs";

const { DynamoDB } = recipe.load("@aws-sdk/client-dynamodb");

const client = (endpoint, secretAccessKey = "test", more = {}) =>
  new DynamoDB({ endpoint, region: "us-east-1", credentials: { accessKeyId: "TEST", secretAccessKey }, ...more });

async function add(database, item, TableName = "orders") {
  const update = { UpdateExpression: "ADD total :one", ExpressionAttributeValues: { ":one": { N: "1" } } };
  return (await database.updateItem({ TableName, Key: { id: { S: item } }, ...update })).Attributes;
}

const nameOfError = (call) => call.then(assert.fail, (error) => error.name);

recipe.client({
  async ordinary({ url }) {
    const database = client(url);
    for (const item of ["first", "first", "second"]) await add(database, item);
    return [
      (await database.listTables({})).TableNames,
      await nameOfError(add(database, "first", "missing")),
      await nameOfError(add(client(url, "wrong"), "first")),
    ];
  },

  send: ({ url, item }) => add(client(url), item),

  /** The SDK stops waiting and tries again, while the first attempt still runs. */
  async timeout({ url }) {
    const requestHandler = { requestTimeout: 2000, throwOnRequestTimeout: true };
    const database = client(url, "test", { requestHandler, maxAttempts: 10 });
    let attempts = 0;
    const count = (next) => async (call) => {
      // The second attempt has reached the gateway, and has timed out too.
      if (++attempts === 3) await recipe.release("timeout");
      return next(call);
    };
    database.middlewareStack.add(count, { step: "deserialize" });
    await recipe.hold("timeout");
    assert.deepEqual(await add(database, "timeout"), { total: { N: "1" } });
    await recipe.expect("timeout", 1);
  },
});
