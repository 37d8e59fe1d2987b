// JSON with its numbers as they were written.

/**
 * Like `JSON.parse`, but keeps every digit. `JSON.parse` rounds 9007199254740993 to
 * 9007199254740992, which would give two orders the same key. `JSON.stringify` writes the numbers
 * unchanged. To calculate with one, use `Number(price.rawJSON)`.
 */
export function parse(text: string): any {
  return JSON.parse(text, (_name, value, { source }) =>
    typeof value === "number" ? JSON.rawJSON(source!) : value,
  );
}
