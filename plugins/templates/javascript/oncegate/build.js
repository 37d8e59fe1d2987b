// Builds the component in Node: `node build.js SOURCE COMPONENT`.
//
// The plugin is bundled first, because the engine loads only ES modules, and would keep the unused
// code of every package in memory.

import { mkdirSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { fileURLToPath } from "node:url";
import { componentize } from "componentize-qjs";
import { build, transform } from "esbuild";

const BUNDLE = "out/bundle.js";
const URL_GLOBALS = "out/url-globals.js";
const [source, component] = process.argv.slice(2);

/** @param {string[]} globals Modules that run before the plugin and its packages. */
async function bundle(globals) {
  const imports = globals.map((name) => `import ${JSON.stringify(name)};`).join("");
  const file = JSON.stringify(`./${source}`);
  const contents = `${imports}
    import * as all from ${file};
    export * from ${file};
    export const { configure, derive } = all.derive ? all : (all.default ?? {});
    if (!configure || !derive) throw new Error(${file} + " must export the result of plugin()");`;
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: "." },
    bundle: true,
    format: "esm",
    target: "es2025",
    // Of a package's variants, take one that needs neither Node nor a page.
    conditions: ["worker", "module"],
    define: { global: "globalThis", self: "globalThis" },
    external: ["oncegate:*"],
    sourcemap: "external",
    outfile: "bundle.js",
    write: false,
    logLevel: "silent",
  });
  const [map, code] = outputFiles.map((output) => output.text);
  return { code, map: new SourceMap(JSON.parse(map)) };
}

/**
 * The file and line of each line of the bundle that is the author's.
 * @param {{ code: string, map: SourceMap }} bundled
 */
function sourceLines({ code, map }) {
  /** @type {Record<string, string>} */
  const lines = {};
  code.split("\n").forEach((text, index) => {
    const entry = map.findEntry(index, text.search(/\S|$/));
    if (!("originalSource" in entry) || entry.generatedLine !== index) return;
    if (/(^|\/)(node_modules|oncegate)\/|^(src\/)?text\.[jt]s$/.test(entry.originalSource)) return;
    lines[index + 1] = `${entry.originalSource}:${entry.originalLine + 1}`;
  });
  return lines;
}

/** @type {Record<string, string>} */
let lines = {};
try {
  mkdirSync("out", { recursive: true });
  const globals = ["../text.js", "runtime.js"].map((file) => fileURLToPath(new URL(file, import.meta.url)));
  let bundled = await bundle(globals);
  // The package for URLs is large, so only a plugin that mentions them gets it.
  // It stays at version 15, because later ones need a `TextDecoder` for encodings other than UTF-8.
  const withoutComments = await transform(bundled.code, { minifyWhitespace: true, legalComments: "none" });
  if (/\bURL(SearchParams)?\b/.test(withoutComments.code)) {
    const names = "{ URL, URLSearchParams }";
    writeFileSync(URL_GLOBALS, `import ${names} from "whatwg-url"; Object.assign(globalThis, ${names});`);
    bundled = await bundle([...globals, `./${URL_GLOBALS}`]);
  }
  lines = sourceLines(bundled);
  const jsSource = `${bundled.code}globalThis.oncegateSourceLines = ${JSON.stringify(lines)};\n`;
  writeFileSync(BUNDLE, jsSource);
  const options = { witPath: "wit", world: "plugin", jsSource, jsPath: BUNDLE, sync: true, stubWasi: true };
  writeFileSync(component, (await componentize(options)).component);
} catch (error) {
  const message = error instanceof Error ? error.message : String(error);
  console.error(message.replace(/^: /, "").replace(/[\w/]*bundle\.js:(\d+):\d+/g, (place, line) => lines[line] ?? place));
  process.exitCode = 1;
}
