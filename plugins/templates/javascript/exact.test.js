import assert from "node:assert/strict";
import { test } from "node:test";
import { parse } from "./exact.js";

test("numbers stay what they are", () => {
  const cart = '{"id":9007199254740993,"price":0.123456789012345678,"items":[1,"1"]}';
  assert.equal(JSON.stringify(parse(cart)), cart);
});
