import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { choosesOnlyUnits, withoutBroker } from "./without-broker.ts";

const KIT = {
  "node_modules/@plexus/testing/src/index.ts":
    'export { startBroker, startCluster } from "@plexus/local";\nexport { ManualClock } from "./clock.ts";',
  "node_modules/@plexus/local/src/index.ts":
    'export { startBroker, startCluster } from "./broker.ts";',
  "node_modules/@plexus/local/src/broker.ts": 'import { spawn } from "node:child_process";',
  "node_modules/@plexus/testing/src/clock.ts": "",
};

function selected(files: Record<string, string>): string[] {
  return withoutBroker(treeOf(files), ["**/*.test.ts"]);
}

function treeOf(files: Record<string, string>): string {
  const root = mkdtempSync(join(tmpdir(), "plexus-select-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [name, text] of Object.entries({ ...KIT, ...files })) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }
  return root;
}

test("a test that can start a process is left out, however indirectly it imports the means", () => {
  expect(
    selected({
      "direct.test.ts": 'import {\n  ManualClock,\n  startCluster,\n} from "@plexus/testing";',
      "command.test.ts": 'import { spawn } from "node:child_process";',
      "deep/indirect.test.ts": 'import { useMeshes } from "../support.ts";',
      "support.ts": 'export { useMeshes } from "./meshes.ts";',
      "meshes.ts": 'import { startBroker } from "@plexus/testing";',
      "pure.test.ts": 'import { ManualClock, type startBroker } from "@plexus/testing";',
    }),
  ).toEqual(["pure.test.ts"]);
});

test("imports of types, cycles and the tests of installed packages do not count", () => {
  expect(
    selected({
      "typed.test.ts": 'import type { Meshes } from "./meshes.ts";\nimport { a } from "./a.ts";',
      "meshes.ts": 'import { startBroker } from "@plexus/testing";',
      "a.ts": 'import { b } from "./b.ts";',
      "b.ts": 'import { a } from "./a.ts";',
      "node_modules/peer/own.test.ts": "",
    }),
  ).toEqual(["typed.test.ts"]);
});

test.each([
  [["test/units/pure.test.ts"], true],
  [["./test/units/pure.test.ts:7", "-t", "a name"], true],
  [["units"], true],
  [["test"], false],
  [["units", "Command"], false],
  [["-t", "pure"], false],
  [["missing"], false],
  [[], false],
])("the arguments %j choose only units: %s", (args, expected) => {
  const root = treeOf({
    "test/units/pure.test.ts": "",
    "test/command.test.ts": 'import { spawn } from "node:child_process";',
  });
  expect(choosesOnlyUnits(root, args)).toBe(expected);
});
