import { join } from "node:path";
import { expect, test } from "vitest";
import { compile } from "../../../packages/bundle/src/api/compiler.ts";
import { earlierNamesOf } from "../../../packages/bundle/src/build/earlier-names.ts";
import { ENTRIES } from "../../../packages/bundle/src/build/layout.ts";
import { RELEASED } from "../api/released.ts";
import { Project, root } from "./project.ts";

test("the built declarations have every released name, and an editor strikes through only the earlier ones", () => {
  const moved = [...earlierNamesOf("index")].map(([name, why]) => ({
    name,
    home: /from `(.+)`/.exec(why)?.[1],
  }));
  const imported = Object.entries(ENTRIES).map(([file, specifier]) => {
    const { values = [], types = [] } = RELEASED[specifier] ?? {};
    const arrived = moved.filter(({ home }) => home === specifier).map(({ name }) => name);
    const names = [...new Set([...values, ...types, ...arrived])];
    const text = `import type { ${names.join(", ")} } from "${specifier}";`;
    return { file, names, text };
  });
  using compiler = compile(
    Object.fromEntries(imported.map(({ file, text }) => [`${file}.ts`, text])),
    "build",
  );
  const { program } = compiler.project;

  for (const { file, names, text } of imported) {
    const path = join(compiler.folder, `${file}.ts`);
    const struck = program
      .getSuggestionDiagnostics(path)
      .filter(({ reportsDeprecated }) => reportsDeprecated)
      .map(({ pos, end }) => text.slice(pos, end));
    expect(names.length).toBeGreaterThan(0);
    expect(program.getSemanticDiagnostics(path)).toEqual([]);
    expect(new Set(struck)).toEqual(new Set(earlierNamesOf(file).keys()));
  }
});

test("the built code has every released value, and a moved one is the same in both places", async () => {
  using project = new Project();
  const files = Object.entries(ENTRIES).map(([file, specifier]) => [
    specifier,
    join(root, "dist", "lib", `${file}.js`),
  ]);
  project.write(
    "main.mjs",
    `const found = {};
    const { default: files } = await import("./files.json", { with: { type: "json" } });
    const earlier = await import(files[0][1]);
    for (const [specifier, file] of files) {
      const values = Object.entries(await import(file));
      const shared = values.filter(([name, value]) => earlier[name] === value);
      found[specifier] = { all: values.map(([name]) => name), shared: shared.map(([name]) => name) };
    }
    console.log(JSON.stringify(found));`,
  );
  project.write("files.json", JSON.stringify(files));
  const found = JSON.parse(await project.run("node", "main.mjs")) as Record<
    string,
    { all: string[]; shared: string[] }
  >;

  for (const [specifier, { values }] of Object.entries(RELEASED))
    expect(values.filter((name) => !found[specifier]!.all.includes(name))).toEqual([]);
  expect(found["plexus/workspace"]!.shared).toContain("Workspace");
  expect(found["plexus/replication"]!.shared).toContain("replicate");
  expect(found["plexus/ops"]!.shared).toContain("monitorMesh");
});
