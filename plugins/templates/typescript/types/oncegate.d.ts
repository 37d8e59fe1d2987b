// The interface of the gateway as the engine presents it. Each item is documented in
// wit/plugin.wit. A function that fails throws an `Error` whose message is the error.

declare module "oncegate:plugin/request@1.0.0" {
  export function method(): string;
  export function route(): string;
  export function scheme(): string;
  export function authority(): string;
  export function path(): string;
  export function pathParam(name: string): string | null;
  export function query(): string | null;
  export function queryParam(name: string): string[];
  export function headerNames(): string[];
  export function header(name: string): string | null;
  export function headerValues(name: string): Uint8Array[];
  export function principal(): string | null;
}

declare module "oncegate:plugin/body@1.0.0" {
  export type BodyError =
    | "not-buffered"
    | "too-large"
    | "not-json"
    | "duplicate-name"
    | "bad-pointer"
    | "not-form";
  export function size(): bigint;
  export function contentType(): string | null;
  export function sha256(): Uint8Array;
  /** The whole body. */
  export function readAll(): Uint8Array;
  /** One piece of the body: never more than 64 KiB, whatever `len` says. */
  export function read(offset: bigint, len: number): Uint8Array;
  export function json(pointer: string): string | null;
  export function jsonSha256(): Uint8Array;
  export function formNames(): string[];
  export function formField(name: string): Uint8Array[];
}

declare module "oncegate:plugin/tools@1.0.0" {
  export function sha256(data: Uint8Array): Uint8Array;
  export function hmacSha256(secret: string, data: Uint8Array): Uint8Array;
  export function canonicalJson(json: string): string;
  export function jsonPointer(json: string, pointer: string): string | null;
  export function regexCaptures(pattern: string, text: string): (string | null)[] | null;
  export function hex(data: Uint8Array): string;
}

declare module "oncegate:plugin/log@1.0.0" {
  export type Level = "debug" | "info" | "warn" | "error";
  export function write(level: Level, message: string): void;
}

declare module "oncegate:plugin/types@1.0.0" {
  export type Part =
    | { tag: "text"; val: string }
    | { tag: "bytes"; val: Uint8Array }
    | { tag: "method" | "route" | "path" | "query" | "principal" | "media-type" }
    | { tag: "path-param" | "query-param" | "header"; val: string }
    | { tag: "body-bytes" | "body-json" | "body-multipart" }
    | { tag: "json-pointer"; val: string }
    | { tag: "json-without"; val: string[] }
    | { tag: "form-field"; val: string }
    | { tag: "form-without"; val: string[] }
    | { tag: "other"; val: [string, string] };
  export type KeySource = { tag: "client"; val: string } | { tag: "derived"; val: Part[] };
  export interface Tracking {
    key: KeySource;
    fingerprint: Part[];
    scope: Part[];
    retentionMs: bigint | null;
    attributes: [string, string][];
  }
  export interface Refusal {
    status: number;
    code: string;
    detail: string;
    attributes: [string, string][];
  }
  export type Decision =
    | { tag: "track"; val: Tracking }
    | { tag: "pass" }
    | { tag: "bypass"; val: string }
    | { tag: "reject"; val: Refusal };
  export interface Manifest {
    name: string;
    version: string;
    needs: { body?: boolean; principal?: boolean };
    attributes: [string, string][];
  }
  export interface Problem {
    at: string;
    message: string;
  }
}

/** A package without types can be imported. The bundler reports one that is not installed. */
declare module "*";
