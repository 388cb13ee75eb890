import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { compile } from "../../../packages/bundle/src/api/compiler.ts";
import { examplesOf } from "../../../packages/bundle/src/api/docstring.ts";
import { GENERATED, generatedFiles } from "../../../packages/bundle/src/api/files.ts";
import { readSurface, type Entry } from "../../../packages/bundle/src/api/surface.ts";
import { root } from "../../../packages/bundle/src/build/layout.ts";

const SLOW = 300_000;
const read = (path: string): string => readFileSync(join(root, path), "utf8");

let entries: Entry[];
beforeAll(() => void (entries = readSurface()), SLOW);

const entry = (specifier: string): Entry => entries.find((one) => one.specifier === specifier)!;
const publicValues = () =>
  entries.flatMap(({ exports }) => exports).filter(({ isValue }) => isValue);
const meshMembers = () =>
  publicValues().find(({ name }) => name === "Mesh")!.declared.signatures[0]!.members!;

/** What users read and copy: the manual, the templates of `init`, and the examples. */
const TAUGHT = execFileSync(
  "git",
  ["ls-files", "*.md", "packages/bundle/templates", "packages/examples", "deploy"],
  { cwd: root, encoding: "utf8" },
)
  .split("\n")
  .filter((path) => /\.(?:md|ts)$/.test(path) && existsSync(join(root, path)))
  .filter((path) => !/^CHANGELOG|^packages\/examples.*\.test\.ts$/.test(path))
  .filter((path) => !Object.values(GENERATED).some((folder) => path.startsWith(folder)));

/** Each name that those import from Plexus. The examples are part of the bundle, and so import its packages `@plexus/*`. */
const IMPORTED = TAUGHT.flatMap((path) =>
  [...read(path).matchAll(/import (type )?\{([^}]*)\} from "(@?plexus[\w/]*)"/g)].flatMap(
    ([, allTypes, list, from]) =>
      [...list!.matchAll(/(type )?(\w+)(?: as \w+)?/g)].map(([, type, name]) => ({
        path,
        from: from!,
        name: name!,
        isType: (allTypes ?? type) !== undefined,
      })),
  ),
);

test(
  "the reports and the reference are current: else run `npm run api`",
  { timeout: SLOW },
  async () => {
    const files = await generatedFiles(entries);
    const there = Object.values(GENERATED).flatMap((folder) =>
      readdirSync(join(root, folder)).map((name) => `${folder}/${name}`),
    );
    expect(there.toSorted()).toEqual([...files.keys()].toSorted());
    expect(there.filter((path) => read(path) !== files.get(path))).toEqual([]);
  },
);

describe("the entries", () => {
  test("export by lists", () => {
    const sources = entries.map(({ file }) => `packages/bundle/src/${file}.ts`);
    expect(sources.filter((path) => /^export (?:type )?\*/m.test(read(path)))).toEqual([]);
  });

  test("export nothing that is deprecated, or that has a deprecated member", () => {
    const reachable = entries.flatMap(({ exports, unexported }) =>
      exports.map(({ declared }) => declared).concat(unexported),
    );
    const marked = reachable.filter(({ signatures }) =>
      JSON.stringify(signatures).includes("@deprecated"),
    );
    expect(marked.map(({ name }) => name)).toEqual([]);
  });
});

describe("the reference", () => {
  test("of plexus lists at most 50 values", () => {
    const rows = read(`${GENERATED.reference}/plexus.md`).match(/^\| \[`/gm)!;
    expect(rows).toHaveLength(entry("plexus").exports.filter(({ isValue }) => isValue).length);
    expect(rows.length).toBeLessThanOrEqual(50);
  });

  test("leaves out the members of a mesh that are for llm and workflow", () => {
    const page = read(`${GENERATED.reference}/plexus.md`);
    const shown = [...page.matchAll(/^#### Mesh\.(\w+)$/gm)].map(([, name]) => name);
    const hidden = ["allowances", "handling", "usesForgettable", "hostThreads"];
    expect(shown).toEqual(expect.arrayContaining(["host", "get", "tasks", "close"]));
    expect(hidden.filter((name) => shown.includes(name))).toEqual([]);
  });
});

describe("the docstrings", () => {
  /** Openings that lean on the declaration before, or on the name. */
  const LEANING = /^(?:Of|As|Its?|The same|Same|Likewise|Also|See|What|Where|True|And|Or)\b/;

  test("of public values are whole sentences that stand alone", () => {
    const poor = publicValues().filter(({ declared }) => {
      const text = declared.docstring.text.replaceAll(/\s+/g, " ");
      return !/^[A-Z]\S* (?:\S+ ){4}/.test(text) || !/\.(?: |$)/.test(text) || LEANING.test(text);
    });
    expect(publicValues().length).toBeGreaterThan(100);
    expect(poor.map(({ name, declared }) => `${name}: ${declared.docstring.text}`)).toEqual([]);
  });

  test("exist for every member of a mesh", () => {
    const bare = meshMembers().filter(({ name, comment }) => comment === "" && name[0] !== "[");
    const described = new Set(
      meshMembers()
        .filter(({ comment }) => comment)
        .map(({ name }) => name),
    );
    expect(bare.map(({ name }) => name).filter((name) => !described.has(name))).toEqual([]);
  });

  test("of the 30 values that the manual and the examples import most have an example", () => {
    const uses = Map.groupBy(
      IMPORTED.filter(({ isType }) => !isType),
      ({ name }) => name,
    );
    const count = (name: string): number => uses.get(name)?.length ?? 0;
    const most = publicValues()
      .toSorted((a, b) => count(b.name) - count(a.name))
      .slice(0, 30);
    expect(most.map(({ name }) => name)).toContain("connect");
    const without = most.filter(({ declared }) => examplesOf(declared.docstring).length === 0);
    expect(without.map(({ name }) => name)).toEqual([]);
  });

  test("have examples that compile, and use nothing deprecated", { timeout: SLOW }, () => {
    const examples = publicValues().flatMap(({ name, declared }, at) =>
      examplesOf(declared.docstring).map((code, n) => [`${name}-${at}-${n}.ts`, code] as const),
    );
    using compiler = compile(Object.fromEntries(examples), "sources");
    const { program } = compiler.project;
    const problems = examples.flatMap(([name]) => {
      const file = join(compiler.folder, name);
      return [
        ...program.getSyntacticDiagnostics(file),
        ...program.getSemanticDiagnostics(file),
        ...program.getSuggestionDiagnostics(file).filter((one) => one.reportsDeprecated),
      ].map(({ text }) => `${name}: ${text}`);
    });
    expect(examples.length).toBeGreaterThanOrEqual(30);
    expect(problems).toEqual([]);
  });
});

describe("the manual, the templates and the examples", () => {
  test("import only what the entries export", () => {
    const wrong = IMPORTED.filter(({ from }) => !from.startsWith("@")).filter(
      ({ from, name }) => !entry(from).exports.some((one) => one.name === name),
    );
    expect(IMPORTED.length).toBeGreaterThan(200);
    expect(wrong.map(({ path, name, from }) => `${path}: ${name} of ${from}`)).toEqual([]);
  });
});
