// Adds the names that each released package exports to released-names.json. Run it after you have added a release to `RELEASES`.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as ast from "typescript/unstable/ast";
import { SymbolFlags, type Symbol as Named } from "typescript/unstable/sync";
import { compile } from "../../../packages/bundle/src/api/compiler.ts";
import { RELEASES, buildReleases, releasedBuild } from "../../upgrade/released-build.ts";
import { RELEASED, root } from "./released.ts";

const isTypeOnly = (node: ast.Node): boolean =>
  ast.isExportSpecifier(node) &&
  (node.isTypeOnly || (node.parent.parent as ast.ExportDeclaration).isTypeOnly);

buildReleases();
for (const commit of RELEASES) {
  const manifest = execFileSync("git", ["show", `${commit}:package.json`], {
    cwd: root,
    encoding: "utf8",
  });
  const { exports = {} } = JSON.parse(manifest) as {
    exports?: Record<string, { "plexus-source"?: string }>;
  };
  const entries = Object.entries(exports).flatMap(([path, { "plexus-source": source }]) =>
    source ? { specifier: join("plexus", path), file: join(releasedBuild(commit), source) } : [],
  );
  const imports = entries.map(({ file }) => `import ${JSON.stringify(file)};`);
  using compiler = compile({ "all.ts": imports.join("\n") }, "sources");
  const { checker, program } = compiler.project;
  const isValue = (symbol: Named): boolean =>
    symbol.flags & SymbolFlags.Alias
      ? !symbol.declarations.some((one) => isTypeOnly(one.resolve()!)) &&
        isValue(checker.getImmediateAliasedSymbol(symbol)!)
      : (symbol.flags & SymbolFlags.Value) !== 0;
  for (const { specifier, file } of entries) {
    const known = (RELEASED[specifier] ??= { values: [], types: [] });
    for (const symbol of checker.getExportsOfModule(
      checker.getSymbolAtLocation(program.getSourceFile(file)!)!,
    )) {
      const names = isValue(symbol) ? known.values : known.types;
      if (!names.includes(symbol.name)) names.push(symbol.name);
    }
    for (const names of [known.values, known.types]) names.sort((a, b) => a.localeCompare(b, "en"));
  }
}
writeFileSync(
  join(import.meta.dirname, "released-names.json"),
  `${JSON.stringify(RELEASED, null, 2)}\n`,
);
