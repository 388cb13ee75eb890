import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Settings } from "@plexus/crew";

/** A project whose `source` computes an area as `w * h`, and whose tests check that. */
export interface Layout {
  readonly needs: readonly string[];
  readonly files: Record<string, string>;
  readonly source: string;
  /** Leaves in the working tree what the project's tools would. */
  install(root: string): void;
  /** With these the tests can reach the changed code. */
  readonly sound: Partial<Settings>;
  /** With these they use a copy of the old code, whatever the sandbox does. */
  readonly stale: Partial<Settings>;
}

function put(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o755 });
}

function link(target: string, path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  symlinkSync(target, path);
}

const NODE = `"${process.execPath}"`;
const RUNNER = "node_modules/.pnpm/runner@1.0.0/node_modules/runner";

const pnpm: Layout = {
  needs: [],
  source: "packages/shapes/src/index.ts",
  files: {
    ".gitignore": "node_modules\ndist\n",
    "pnpm-workspace.yaml": "packages:\n  - packages/*\n",
    "package.json": '{ "type": "module" }',
    "packages/shapes/package.json": JSON.stringify({
      type: "module",
      exports: { built: "./dist/index.js", default: "./src/index.ts" },
    }),
    "packages/shapes/src/index.ts": "export const area = (w: number, h: number) => w * h;\n",
    "packages/app/area.test.ts":
      'import { area } from "@acme/shapes";\nif (area(2, 3) !== 6) process.exit(1);\n',
  },
  install(root) {
    link("../../../shapes", join(root, "packages/app/node_modules/@acme/shapes"));
    put(join(root, "packages/shapes/dist/index.js"), "export const area = (w, h) => w * h;\n");
    // A tool that is linked, and started, by absolute paths.
    put(join(root, RUNNER, "cli.mjs"), 'await import("./suite/area.test.ts");\n');
    link(join(root, "packages/app"), join(root, RUNNER, "suite"));
    put(
      join(root, "node_modules/.bin/runner"),
      `#!/bin/sh\nexec ${NODE} "$@" "${join(root, RUNNER, "cli.mjs")}"\n`,
    );
  },
  sound: { test: ["runner"] },
  stale: {
    test: ["runner --conditions=built"],
    check: ["test $(wc -l < packages/shapes/src/index.ts) = 1"],
    with: ["packages/shapes/dist"],
  },
};

const python: Layout = {
  needs: ["python3"],
  source: "lib/shapes/flat.py",
  files: {
    ".gitignore": ".venv\n",
    "lib/shapes/__init__.py": "",
    "lib/shapes/flat.py":
      '"""Areas."""\nfrom __future__ import annotations\n\n\ndef area(w, h):\n    return w * h\n',
    "tests/area.py": "from shapes.flat import area\n\nassert area(2, 3) == 6\n",
  },
  install(root) {
    const venv = join(root, ".venv");
    execFileSync("python3", ["-m", "venv", "--without-pip", venv]);
    const site = join(venv, "lib", readdirSync(join(venv, "lib"))[0]!, "site-packages");
    // The import hook that setuptools installs, and a launcher as pip writes it.
    put(join(site, "__editable__.shapes-1.pth"), "import __editable___shapes_1_finder\n");
    put(
      join(site, "__editable___shapes_1_finder.py"),
      `import sys
from importlib.machinery import PathFinder
class Finder:
    def find_spec(name, path=None, target=None):
        return PathFinder.find_spec(name, ['${root}/lib']) if name == 'shapes' else None
sys.meta_path.append(Finder)
`,
    );
    put(
      join(venv, "bin/check"),
      `#!/bin/sh\n'''exec' "${venv}/bin/python" "$0" "$@"\n' '''\nexec(open("tests/area.py").read())\n`,
    );
    cpSync(join(root, "lib"), join(venv, "wheel"), { recursive: true });
  },
  sound: { test: ["check"] },
  // The compiler reads the changed file, but nothing runs it.
  stale: { test: ["python -m py_compile lib/shapes/flat.py && PYTHONPATH=.venv/wheel check"] },
};

const c: Layout = {
  needs: ["cc", "make"],
  source: "area.c",
  files: {
    ".gitignore": "out\n",
    Makefile:
      "test: out/check\n\tout/check\nout/check: out/area.o out/check.o\n\tcc -o $@ $^\nout/%.o: %.c\n\tmkdir -p out && cc -c -o $@ $<\n",
    "area.c": "int area(int w, int h) { return w * h; }\n",
    "check.c": "int area(int, int);\nint main(void) { return area(2, 3) != 6; }\n",
  },
  install: (root) => void execFileSync("make", { cwd: root }),
  sound: { test: ["make test"], with: ["out"] },
  stale: { test: ["out/check"], with: ["out"] },
};

export const LAYOUTS = {
  "TypeScript in a pnpm workspace": pnpm,
  "Python with an editable install": python,
  "C with old build outputs": c,
};
