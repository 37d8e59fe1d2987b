// The template's TextDecoder and TextEncoder give the same results as Node's.

import assert from "node:assert/strict";
import test from "node:test";
import { Decoder, Encoder } from "./text.js";

const EDGES = [0x25, 0x41, 0x80, 0x8f, 0x90, 0xa0, 0xbb, 0xbf, 0xc0, 0xc2, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];

test("valid and invalid bytes are decoded as the standard says", () => {
  for (let number = 0; number < 16 ** 4; number++) {
    const bytes = Uint8Array.from([12, 8, 4, 0], (shift) => EDGES[(number >> shift) & 15]);
    assert.equal(new Decoder().decode(bytes), new TextDecoder().decode(bytes), String(bytes));
  }
  assert.throws(() => new Decoder("utf-8", { fatal: true }).decode(Uint8Array.of(0xff)), TypeError);
});

test("text is encoded as the standard says", () => {
  const text = "a%ü€🛒\ud83d";
  assert.deepEqual(new Encoder().encode(text), new TextEncoder().encode(text));
});
