import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { Project } from "../distribution/install/project.ts";
import { joinCommonJs, joinPackage } from "./join.ts";

test("joined sources exist once, however they are imported, and follow each change", async () => {
  using project = new Project();
  project.write("package.json", '{"type":"module"}');
  project.write("src/later.ts", 'export { shared } from "./shared.ts";');
  project.write(
    "src/index.ts",
    'export * from "./shared.ts"; export const later = () => import("./later.ts");',
  );
  project.write(
    "main.js",
    `import { shared, later } from "./src/index.ts";
     console.log([shared.message, shared === (await later()).shared, shared.stack.includes("joined-")].join());`,
  );
  for (const word of ["one", "two"]) {
    project.write("src/shared.ts", `export const shared = new Error("${word}");`);
    const JOINED_SOURCES = JSON.stringify([
      await joinPackage(project.path("src/index.ts"), project.path("cache")),
    ]);
    const said = execFileSync(process.execPath, ["-C", "plexus-source", project.path("main.js")], {
      env: { ...process.env, JOINED_SOURCES },
    });
    expect(String(said)).toBe(`${word},true,true\n`);
  }
});

test("joined CommonJS packages exist once for those who import them and those who require them", async () => {
  using project = new Project();
  project.write("node_modules/@some/base/index.js", "exports.shared = new Error();");
  project.write(
    "node_modules/@some/top/index.js",
    'module.exports = { ...require("@some/base") };',
  );
  project.write("other.cjs", 'exports.same = require("@some/base").shared;');
  project.write(
    "main.mjs",
    `import { shared } from "@some/top";
     import { same } from "./other.cjs";
     console.log([shared === same, shared.stack.includes("joined.cjs")].join());`,
  );
  const [scope, cache] = [project.path("node_modules/@some"), project.path("cache")];
  const joined = await joinCommonJs(scope, ["@some/base", "@some/top"], cache);
  const said = execFileSync(process.execPath, ["-C", "plexus-source", project.path("main.mjs")], {
    env: { ...process.env, JOINED_SOURCES: JSON.stringify([joined]) },
  });
  expect(String(said)).toBe("true,true\n");
});
