// The world `plugin` of `wit/plugin.wit`, for AssemblyScript. That file documents each item. There
// is no bindings generator for this language, so this file spells out the memory layout of each
// value, following the component model's canonical ABI. The layout cannot change within 1.x.
//
// Memory is never freed, because an instance is discarded after one request.

// ---- What a plugin returns ------------------------------------------------------------------

export class Pair {
  constructor(public name: string, public value: string) {}
}

export class Part {
  private constructor(
    private tag: u8,
    private texts: string[] = [],
    private isList: bool = false,
    private data: Uint8Array | null = null,
  ) {}

  static text(value: string): Part { return new Part(0, [value]); }
  static bytes(value: Uint8Array): Part { return new Part(1, [], false, value); }
  static method(): Part { return new Part(2); }
  static route(): Part { return new Part(3); }
  static path(): Part { return new Part(4); }
  static query(): Part { return new Part(5); }
  static principal(): Part { return new Part(6); }
  static pathParam(name: string): Part { return new Part(7, [name]); }
  static queryParam(name: string): Part { return new Part(8, [name]); }
  static header(name: string): Part { return new Part(9, [name]); }
  static mediaType(): Part { return new Part(10); }
  static bodyBytes(): Part { return new Part(11); }
  static bodyJson(): Part { return new Part(12); }
  static jsonPointer(pointer: string): Part { return new Part(13, [pointer]); }
  static jsonWithout(pointers: string[]): Part { return new Part(14, pointers, true); }
  static bodyMultipart(): Part { return new Part(15); }
  static formField(name: string): Part { return new Part(16, [name]); }
  static formWithout(names: string[]): Part { return new Part(17, names, true); }
  static other(kind: string, argument: string): Part { return new Part(18, [kind, argument]); }

  /** Writes the 20 bytes of this part. */
  write(at: usize): void {
    store<u8>(at, this.tag);
    const data = this.data;
    if (data) {
      store<usize>(at, data.dataStart, 4);
      store<i32>(at, data.byteLength, 8);
    } else if (this.isList) {
      writeTexts(at + 4, this.texts);
    } else {
      for (let i = 0; i < this.texts.length; i++) writeText(at + 4 + 8 * i, this.texts[i]);
    }
  }
}

export class Key {
  private constructor(public text: string, public parts: Part[] | null) {}

  static client(key: string): Key { return new Key(key, null); }
  static derived(parts: Part[]): Key { return new Key("", parts); }
}

export class Tracking {
  fingerprint: Part[] = [];
  scope: Part[] = [];
  /** With zero, the route's retention applies. */
  retentionMs: u64 = 0;
  attributes: Pair[] = [];

  constructor(public key: Key) {}
}

/** The result of `derive`. */
export class Decision {
  private constructor(
    private tag: u8,
    private tracking: Tracking | null = null,
    private first: string = "",
    private second: string = "",
    private status: u16 = 0,
  ) {}

  static track(tracking: Tracking): Decision { return new Decision(0, tracking); }
  static pass(): Decision { return new Decision(1); }
  static bypass(reason: string): Decision { return new Decision(2, null, reason); }
  static reject(status: u16, code: string, detail: string): Decision {
    return new Decision(3, null, code, detail, status);
  }
  /** A failure of the plugin; the operator reads the message. */
  static fail(message: string): Decision { return new Decision(255, null, message); }

  /** Writes `result<decision, string>` and returns its address. */
  write(): usize {
    const at = zeroed(72);
    if (this.tag == 255) {
      store<u8>(at, 1);
      writeText(at + 8, this.first);
      return at;
    }
    store<u8>(at, this.tag, 8);
    const tracking = this.tracking;
    if (tracking) {
      const parts = tracking.key.parts;
      if (parts) {
        store<u8>(at, 1, 16);
        writeParts(at + 20, parts);
      } else {
        writeText(at + 20, tracking.key.text);
      }
      writeParts(at + 28, tracking.fingerprint);
      writeParts(at + 36, tracking.scope);
      store<u8>(at, tracking.retentionMs > 0 ? 1 : 0, 48);
      store<u64>(at, tracking.retentionMs, 56);
      writePairs(at + 64, tracking.attributes);
    } else if (this.tag == 2) {
      writeText(at + 16, this.first);
    } else if (this.tag == 3) {
      store<u16>(at, this.status, 16);
      writeText(at + 20, this.first);
      writeText(at + 28, this.second);
    }
    return at;
  }
}

export enum Needs { Nothing = 0, Body = 1, Principal = 2 }

/** The result of `configure`: the plugin's manifest, or all configuration errors. */
export class Manifest {
  attributes: Pair[] = [];
  /** Each error has a JSON pointer to its location, and a message. */
  problems: Pair[] = [];

  constructor(public name: string, public version: string, public needs: Needs) {}

  /** Writes `result<manifest, list<problem>>` and returns its address. */
  write(): usize {
    const at = zeroed(32);
    if (this.problems.length > 0) {
      store<u8>(at, 1);
      writePairs(at + 4, this.problems);
      return at;
    }
    writeText(at + 4, this.name);
    writeText(at + 12, this.version);
    store<u8>(at, <u8>this.needs, 20);
    writePairs(at + 24, this.attributes);
    return at;
  }
}

// ---- What a plugin may ask ------------------------------------------------------------------

/** There are no exceptions here: look at `isOk` before `value`. */
export class Result<T, E> {
  constructor(public isOk: bool, public value: T, public error: E) {}
}

export enum BodyError { NotBuffered, TooLarge, NotJson, DuplicateName, BadPointer, NotForm }

export namespace request {
  export function method(): string { requestMethod(area); return readText(area); }
  export function route(): string { requestRoute(area); return readText(area); }
  export function scheme(): string { requestScheme(area); return readText(area); }
  export function authority(): string { requestAuthority(area); return readText(area); }
  export function path(): string { requestPath(area); return readText(area); }
  export function query(): string | null { requestQuery(area); return readOption(area); }
  export function principal(): string | null { requestPrincipal(area); return readOption(area); }
  export function pathParam(name: string): string | null {
    const given = utf8(name);
    requestPathParam(start(given), given.byteLength, area);
    return readOption(area);
  }
  export function queryParam(name: string): string[] {
    const given = utf8(name);
    requestQueryParam(start(given), given.byteLength, area);
    return readTexts(area);
  }
  export function headerNames(): string[] { requestHeaderNames(area); return readTexts(area); }
  export function header(name: string): string | null {
    const given = utf8(name);
    requestHeader(start(given), given.byteLength, area);
    return readOption(area);
  }
  export function headerValues(name: string): Uint8Array[] {
    const given = utf8(name);
    requestHeaderValues(start(given), given.byteLength, area);
    return readLists(area);
  }
}

export namespace body {
  export function size(): Result<u64, BodyError> {
    bodySize(area);
    const isOk = load<u8>(area) == 0;
    return new Result(isOk, isOk ? load<u64>(area, 8) : 0, load<u8>(area, 8));
  }
  export function contentType(): string | null { bodyContentType(area); return readOption(area); }
  export function sha256(): Result<Uint8Array, BodyError> { bodySha256(area); return bytesOrWhy(); }
  /** The whole body. */
  export function readAll(): Result<Uint8Array, BodyError> { bodyReadAll(area); return bytesOrWhy(); }
  /** One piece of the body: never more than 64 KiB, whatever `len` says. */
  export function read(offset: u64, len: u32): Result<Uint8Array, BodyError> {
    bodyRead(offset, len, area);
    return bytesOrWhy();
  }
  export function json(pointer: string): Result<string | null, BodyError> {
    const given = utf8(pointer);
    bodyJson(start(given), given.byteLength, area);
    const isOk = load<u8>(area) == 0;
    return new Result<string | null, BodyError>(
      isOk, isOk ? readOption(area + 4) : null, load<u8>(area, 4));
  }
  export function jsonSha256(): Result<Uint8Array, BodyError> {
    bodyJsonSha256(area);
    return bytesOrWhy();
  }
  export function formNames(): Result<string[], BodyError> {
    bodyFormNames(area);
    const isOk = load<u8>(area) == 0;
    return new Result(isOk, isOk ? readTexts(area + 4) : [], load<u8>(area, 4));
  }
  export function formField(name: string): Result<Uint8Array[], BodyError> {
    const given = utf8(name);
    bodyFormField(start(given), given.byteLength, area);
    const isOk = load<u8>(area) == 0;
    return new Result(isOk, isOk ? readLists(area + 4) : [], load<u8>(area, 4));
  }

  function bytesOrWhy(): Result<Uint8Array, BodyError> {
    const isOk = load<u8>(area) == 0;
    return new Result(isOk, isOk ? readBytes(area + 4) : new Uint8Array(0), load<u8>(area, 4));
  }
}

export namespace tools {
  export function sha256(data: Uint8Array): Uint8Array {
    toolsSha256(data.dataStart, data.byteLength, area);
    return readBytes(area);
  }
  export function hmacSha256(secret: string, data: Uint8Array): Result<Uint8Array, string> {
    const given = utf8(secret);
    toolsHmacSha256(start(given), given.byteLength, data.dataStart, data.byteLength, area);
    const isOk = load<u8>(area) == 0;
    return new Result(isOk, readBytes(area + 4), isOk ? "" : readText(area + 4));
  }
  export function canonicalJson(json: string): Result<string, string> {
    const given = utf8(json);
    toolsCanonicalJson(start(given), given.byteLength, area);
    const text = readText(area + 4);
    return new Result(load<u8>(area) == 0, text, text);
  }
  export function jsonPointer(json: string, pointer: string): Result<string | null, string> {
    const given = utf8(json), place = utf8(pointer);
    toolsJsonPointer(start(given), given.byteLength, start(place), place.byteLength, area);
    const isOk = load<u8>(area) == 0;
    return new Result<string | null, string>(
      isOk, isOk ? readOption(area + 4) : null, isOk ? "" : readText(area + 4));
  }
  /** Groups of the first match; empty when there is none. */
  export function regexCaptures(pattern: string, text: string): Result<(string | null)[], string> {
    const given = utf8(pattern), searched = utf8(text);
    toolsRegexCaptures(start(given), given.byteLength, start(searched), searched.byteLength, area);
    const isOk = load<u8>(area) == 0;
    const groups: (string | null)[] = [];
    if (isOk && load<u8>(area, 4) == 1) {
      const list = load<usize>(area, 8), length = load<i32>(area, 12);
      for (let i = 0; i < length; i++) groups.push(readOption(list + 12 * i));
    }
    return new Result(isOk, groups, isOk ? "" : readText(area + 4));
  }
  export function hex(data: Uint8Array): string {
    toolsHex(data.dataStart, data.byteLength, area);
    return readText(area);
  }
}

export namespace log {
  export enum Level { Debug, Info, Warn, Error }
  export function write(level: Level, message: string): void {
    const given = utf8(message);
    logWrite(level, start(given), given.byteLength);
  }
}

/** A failure is a trap, which has no message. The gateway shows the last logged error instead. */
export function abort(message: string | null, file: string | null, line: u32, _column: u32): void {
  const why = message === null ? "abort" : message;
  const at = file === null ? "" : ", in " + file + ", line " + line.toString();
  log.write(log.Level.Error, why + at);
  unreachable();
}

// ---- Memory ---------------------------------------------------------------------------------

/** The buffer for the results of the gateway's functions. The largest has 16 bytes. */
const area: usize = heap.alloc(16);

/** The gateway calls this to allocate memory for the values that it passes in. */
export function cabi_realloc(_old: usize, _oldSize: usize, _align: usize, size: usize): usize {
  return heap.alloc(size);
}

/** The UTF-8 text of a string, as bytes. */
export function utf8(text: string): Uint8Array {
  return Uint8Array.wrap(String.UTF8.encode(text));
}

/** The text of UTF-8 bytes. */
export function fromUtf8(bytes: Uint8Array): string {
  return String.UTF8.decodeUnsafe(bytes.dataStart, bytes.byteLength);
}

export function takeText(at: usize, length: usize): string {
  return String.UTF8.decodeUnsafe(at, length);
}

function start(bytes: Uint8Array): usize { return bytes.dataStart; }

function zeroed(size: i32): usize {
  const at = heap.alloc(size);
  memory.fill(at, 0, size);
  return at;
}

function readText(at: usize): string { return takeText(load<usize>(at), load<usize>(at, 4)); }

function readOption(at: usize): string | null {
  return load<u8>(at) == 1 ? readText(at + 4) : null;
}

function readTexts(at: usize): string[] {
  const list = load<usize>(at), texts = new Array<string>(load<i32>(at, 4));
  for (let i = 0; i < texts.length; i++) texts[i] = readText(list + 8 * i);
  return texts;
}

function readBytes(at: usize): Uint8Array {
  const bytes = new Uint8Array(load<i32>(at, 4));
  memory.copy(bytes.dataStart, load<usize>(at), bytes.byteLength);
  return bytes;
}

function readLists(at: usize): Uint8Array[] {
  const list = load<usize>(at), lists = new Array<Uint8Array>(load<i32>(at, 4));
  for (let i = 0; i < lists.length; i++) lists[i] = readBytes(list + 8 * i);
  return lists;
}

function writeText(at: usize, text: string): void {
  const bytes = utf8(text);
  store<usize>(at, bytes.dataStart);
  store<i32>(at, bytes.byteLength, 4);
}

/** Allocates a list and writes its address. */
function writeList(at: usize, length: i32, size: i32): usize {
  const list = zeroed(length * size);
  store<usize>(at, list);
  store<i32>(at, length, 4);
  return list;
}

function writeTexts(at: usize, texts: string[]): void {
  const list = writeList(at, texts.length, 8);
  for (let i = 0; i < texts.length; i++) writeText(list + 8 * i, texts[i]);
}

function writePairs(at: usize, pairs: Pair[]): void {
  const list = writeList(at, pairs.length, 16);
  for (let i = 0; i < pairs.length; i++) {
    writeText(list + 16 * i, pairs[i].name);
    writeText(list + 16 * i + 8, pairs[i].value);
  }
}

function writeParts(at: usize, parts: Part[]): void {
  const list = writeList(at, parts.length, 20);
  for (let i = 0; i < parts.length; i++) parts[i].write(list + 20 * i);
}

// ---- The gateway's functions, as they are imported ------------------------------------------

@external("oncegate:plugin/request@1.0.0", "method")
declare function requestMethod(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "route")
declare function requestRoute(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "scheme")
declare function requestScheme(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "authority")
declare function requestAuthority(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "path")
declare function requestPath(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "path-param")
declare function requestPathParam(name: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "query")
declare function requestQuery(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "query-param")
declare function requestQueryParam(name: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "header-names")
declare function requestHeaderNames(answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "header")
declare function requestHeader(name: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "header-values")
declare function requestHeaderValues(name: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/request@1.0.0", "principal")
declare function requestPrincipal(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "size")
declare function bodySize(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "content-type")
declare function bodyContentType(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "sha256")
declare function bodySha256(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "read-all")
declare function bodyReadAll(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "read")
declare function bodyRead(offset: u64, length: u32, answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "json")
declare function bodyJson(pointer: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "json-sha256")
declare function bodyJsonSha256(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "form-names")
declare function bodyFormNames(answer: usize): void;
@external("oncegate:plugin/body@1.0.0", "form-field")
declare function bodyFormField(name: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "sha256")
declare function toolsSha256(data: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "hmac-sha256")
declare function toolsHmacSha256(
  secret: usize, secretLength: i32, data: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "canonical-json")
declare function toolsCanonicalJson(json: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "json-pointer")
declare function toolsJsonPointer(
  json: usize, jsonLength: i32, pointer: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "regex-captures")
declare function toolsRegexCaptures(
  pattern: usize, patternLength: i32, text: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/tools@1.0.0", "hex")
declare function toolsHex(data: usize, length: i32, answer: usize): void;
@external("oncegate:plugin/log@1.0.0", "write")
declare function logWrite(level: i32, message: usize, length: i32): void;
