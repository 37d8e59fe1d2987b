// TextEncoder and TextDecoder for UTF-8, which the engine lacks. Import this file before any package,
// because many packages use them while they load.

/** A character that is not ASCII, or as many bytes of it as are valid. */
const SEQUENCE =
  /(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{0,2}|(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]?|[\x80-\xff]/g;

/** Decodes a string that has one character for each byte. `null` if it is not UTF-8. */
function fromUtf8(binary: string): string | null {
  try {
    return decodeURIComponent(escape(binary));
  } catch {
    return null;
  }
}

export class Decoder {
  encoding = "utf-8";
  fatal: boolean;
  ignoreBOM: boolean;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    if (!/^utf-?8$/i.test(label)) throw new RangeError(`TextDecoder has only UTF-8, not ${label}`);
    this.fatal = fatal;
    this.ignoreBOM = ignoreBOM;
  }

  decode(input: ArrayBuffer | ArrayBufferView = new Uint8Array(), { stream = false } = {}): string {
    if (stream) throw new RangeError("TextDecoder has no `stream`; decode all bytes at once");
    const bytes = ArrayBuffer.isView(input)
      ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength)
      : new Uint8Array(input);
    let binary = "";
    for (let at = 0; at < bytes.length; at += 4096) {
      binary += Reflect.apply(String.fromCharCode, null, bytes.subarray(at, at + 4096));
    }
    let text = fromUtf8(binary);
    if (text === null && this.fatal) throw new TypeError("the bytes are not UTF-8");
    text ??= binary.replace(SEQUENCE, (sequence) => fromUtf8(sequence) ?? "\ufffd");
    return !this.ignoreBOM && text.startsWith("\ufeff") ? text.slice(1) : text;
  }
}

export class Encoder {
  encoding = "utf-8";

  encode(text = ""): Uint8Array {
    const binary = unescape(encodeURIComponent(text.toWellFormed()));
    // In the engine, this detour is about a hundred times as fast as a loop over the characters.
    return Uint8Array.fromBase64(btoa(binary));
  }
}

if (!("TextDecoder" in globalThis)) {
  Object.assign(globalThis, { TextDecoder: Decoder, TextEncoder: Encoder });
}
