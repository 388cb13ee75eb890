import { readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./child.mjs";

const stampFile = join(root, "dist", ".built");

/** Differs when a file that the build reads has changed, come or gone. Takes some 20 ms. */
export function sourceStamp() {
  let sum = 0n;
  const add = (path) => (sum += statSync(path, { bigint: true }).mtimeNs);
  const visit = (folder) => {
    if (folder.includes("/src", root.length)) add(folder); // a renamed file keeps its time
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      if (/^(\..*|dist|node_modules|__pycache__|.*\.test\.ts)$/.test(entry.name)) continue;
      (entry.isDirectory() ? visit : add)(`${folder}/${entry.name}`);
    }
  };
  visit(join(root, "packages"));
  for (const file of ["package.json", "package-lock.json", "tsconfig.base.json", "docs/README.md"])
    add(join(root, file));
  return String(sum);
}

/** True if `dist` was built from the sources as they are. */
export function isBuilt() {
  try {
    return readFileSync(stampFile, "utf8") === sourceStamp();
  } catch {
    return false;
  }
}

export function noteBuilt(stamp) {
  writeFileSync(stampFile, stamp);
}
