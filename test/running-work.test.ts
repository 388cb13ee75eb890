// State travels in the `Work` and in the fields of errors, and not beneath the layers.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { packageFolders, sourceFolder, sourcesOf } from "./support/imports.ts";

const SOURCES = [...packageFolders().keys()].flatMap((name) =>
  sourcesOf(name).map((file) => ({
    file: `${name}/${file}`,
    text: readFileSync(join(sourceFolder(name), file), "utf8"),
  })),
);

const filesWith = (pattern: RegExp): string[] =>
  SOURCES.filter(({ text }) => pattern.test(text)).map(({ file }) => file);

it("no module changes another when it is imported", () => {
  const changes = /^(?:Object\.assign\(|\w+(?:\.\w+)+ (?:\?\?)?= )|\brunningHandler\b/m;
  expect(filesWith(changes)).toEqual([]);
});

// Facts about a failure belong in core/src/outages/failure-facts.ts.
it("no WeakMap or WeakSet is keyed by an error", () => {
  const subclasses = SOURCES.flatMap(({ text }) =>
    Array.from(text.matchAll(/\bclass (\w+)\S* extends \w*Error\b/g), (found) => found[1]),
  );
  const namesError = new RegExp(`Error|Exception|\\b(?:${subclasses.join("|")})\\b`);
  const wrong = SOURCES.flatMap(({ file, text }) =>
    Array.from(text.matchAll(/\bWeak(?:Map|Set)(?:<\s*([^,>]+)|\()/g), ([, key = ""]) => key)
      .filter((key) => namesError.test(key))
      .map((key) => `${file} has keys of the type ${key}`),
  );
  expect(wrong).toEqual([]);
});

// Anything else that the running code has to find is a field of its `Work`.
it("only the running work, a framework's recording and a replay have an ambient store", () => {
  const stores = SOURCES.flatMap(({ file, text }) =>
    Array.from(text.matchAll(/\bnew AsyncLocalStorage\b/g), () => file),
  );
  expect(stores.toSorted()).toEqual([
    "cli/replay/model-calls.ts",
    "core/base/ambient/work.ts",
    "frameworks/effect-scope.ts",
    "mesh/replay/replay-mesh.ts",
  ]);
});
