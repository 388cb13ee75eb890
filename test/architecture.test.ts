import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { FOLDERS } from "./support/folders.ts";
import {
  circlesIn,
  fileGraph,
  importsOf,
  packageFolders,
  packageOf,
  sourcesOf,
  targetOf,
} from "./support/imports.ts";

/** Which packages each package may import, by the layers of docs/internals/architecture.md. Arrows point only downward. */
const LAYERS: Record<string, { internal: string[]; external: RegExp }> = {
  core: { internal: [], external: /^(zod|@msgpack\/msgpack)$/ },
  workspace: { internal: ["core"], external: /^(zod|diff|node-diff3)$/ },
  mesh: {
    internal: ["core", "workflow", "workspace"],
    external: /^(zod|@cfworker\/json-schema|pino|croner|prom-client|@nats-io\/[\w-]+)$/,
  },
  llm: {
    internal: ["core"],
    external:
      /^(zod|opossum|minisearch|eventsource-parser|@ai-sdk\/[\w-]+|@ai-sdk\/google-vertex\/anthropic|@aws-sdk\/credential-provider-node|google-auth-library|@pydantic\/genai-prices)$/,
  },
  workflow: { internal: ["core"], external: /^zod$/ },
  assistant: {
    internal: ["core", "mesh", "llm", "testing", "workflow"],
    external: /^(zod|yaml|eventsource-parser|@ai-sdk\/provider-utils)$/,
  },
  frameworks: {
    internal: ["core", "mesh", "llm", "workflow"],
    external: /^(zod|ai|@ai-sdk\/provider|@openai\/agents|@mastra\/core|@langchain\/langgraph)$/,
  },
  gateway: {
    internal: ["assistant", "core", "mesh", "llm", "workflow"],
    external: /^(zod|hono|jose|@(hono|modelcontextprotocol|a2a-js|grpc|bufbuild)\/[\w-]+)$/,
  },
  console: {
    internal: ["gateway"],
    external:
      /^(preact|@preact\/signals|@dagrejs\/dagre|eventsource-parser|rolldown|mdast|(mdast-util|micromark-extension)-[\w-]+)$/,
  },
  local: { internal: ["core"], external: /^$/ },
  ops: { internal: ["core", "mesh", "local"], external: /^(zod|croner)$/ },
  testing: { internal: ["local"], external: /^@nats-io\/[\w-]+$/ },
  crew: {
    internal: ["core", "mesh", "llm", "local", "testing", "workflow", "workspace"],
    external: /^zod$/,
  },
  cli: {
    internal: [
      "assistant",
      "core",
      "crew",
      "mesh",
      "llm",
      "local",
      "ops",
      "testing",
      "workflow",
      "gateway",
    ],
    external: /^(?!@nats-io\/).+$/,
  },
  bundle: {
    internal: [
      "frameworks",
      "assistant",
      "core",
      "mesh",
      "ops",
      "cli",
      "console",
      "llm",
      "workflow",
      "workspace",
      "gateway",
      "testing",
    ],
    external: /^(rolldown(-plugin-dts)?|typescript|oxfmt)$/,
  },
  agreement: { internal: ["core", "mesh", "llm", "testing"], external: /^zod$/ },
  trading: {
    internal: ["core", "mesh", "llm", "workflow", "testing", "cli"],
    external: /^(?!@nats-io\/).+$/,
  },
  "refactor-crew": {
    internal: ["core", "mesh", "llm", "local", "workflow", "workspace", "cli"],
    external: /^(?!@nats-io\/).+$/,
  },
};

/** The groups of mesh, from the bottom up. A folder imports only from its own group and from those below it. */
const MESH_GROUPS = [
  "base",
  "transport",
  "runtime",
  "messaging",
  "data",
  "durable",
  "trust",
  "retention",
  "observation",
  "replication",
  "hosting",
  "api",
  "replay",
];

const height = (folder: string) => MESH_GROUPS.indexOf(folder.split("/")[0]!);

/** The most sources that a folder may hold, in packages with a row in `FOLDERS`. */
const MAX_SOURCES = 30;

function violations(packageName: string): string[] {
  const { internal, external } = LAYERS[packageName]!;
  return importsOf(packageName)
    .filter(({ specifier }) => !specifier.startsWith(".") && !specifier.startsWith("node:"))
    .filter(({ specifier }) =>
      specifier.startsWith("@plexus/")
        ? !internal.includes(packageOf(specifier).slice("@plexus/".length))
        : !external.test(packageOf(specifier)),
    )
    .map(({ file, specifier }) => `${file} imports ${specifier}`);
}

describe("the layers", () => {
  it("name every package that exists", () => {
    expect([...packageFolders().keys()].toSorted()).toEqual(Object.keys(LAYERS).toSorted());
  });

  it.each(Object.keys(LAYERS))("let %s import only what stands below it", (packageName) => {
    expect(violations(packageName)).toEqual([]);
  });

  it("keep the NATS client inside packages/mesh/src/transport", () => {
    const outside = importsOf("mesh")
      .filter(({ specifier }) => specifier.startsWith("@nats-io/"))
      .filter(({ file }) => !file.startsWith("transport/"));
    expect(outside).toEqual([]);
  });

  it.each([
    ["@plexus/testing", "cli", "demo/"],
    ["@plexus/testing", "assistant", "testing/"],
    ["@plexus/core/pbft", "mesh", "replication/"],
  ])("keep %s out of %s, except for %s", (imported, packageName, folder) => {
    const outside = importsOf(packageName).filter(
      ({ file, specifier }) => specifier === imported && !file.startsWith(folder),
    );
    expect(outside).toEqual([]);
  });

  it("forbid reaching into another package by path", () => {
    const reaching = Object.keys(LAYERS).flatMap((packageName) =>
      importsOf(packageName).filter(
        (found) => found.specifier.startsWith(".") && targetOf(found).startsWith(".."),
      ),
    );
    expect(reaching).toEqual([]);
  });

  it("are declared: each package depends on exactly the packages it imports", () => {
    for (const packageName of Object.keys(LAYERS)) {
      const manifest = JSON.parse(
        readFileSync(join(packageFolders().get(packageName)!, "package.json"), "utf8"),
      ) as { dependencies?: Record<string, string> };
      const declared = Object.keys(manifest.dependencies ?? {}).filter((name) =>
        name.startsWith("@plexus/"),
      );
      const imported = new Set(
        importsOf(packageName)
          .map(({ specifier }) => packageOf(specifier))
          .filter((name) => name.startsWith("@plexus/")),
      );
      expect({ packageName, imports: [...imported].toSorted() }).toEqual({
        packageName,
        imports: declared.toSorted(),
      });
    }
  });
});

/** Arrows between the folders of a package that its table does not allow. */
function strayArrows(packageName: string): string[] {
  const allowed = FOLDERS[packageName]!;
  return [...fileGraph(packageName)].flatMap(([file, targets]) => {
    const from = dirname(file);
    return targets
      .filter((target) => {
        const to = dirname(target);
        return from !== "." && from !== to && !allowed[from]?.includes(to);
      })
      .map((target) => `${file} imports ${target}`);
  });
}

describe("the files", () => {
  it.each(Object.keys(LAYERS))("of %s import each other in no circle", (packageName) => {
    expect(circlesIn(fileGraph(packageName))).toEqual([]);
  });

  it.each(Object.keys(FOLDERS))("of %s stand in folders that are not too full", (packageName) => {
    const sizes = new Map<string, number>();
    for (const file of sourcesOf(packageName)) {
      const folder = dirname(file);
      sizes.set(folder, (sizes.get(folder) ?? 0) + 1);
    }
    sizes.delete(".");
    expect([...sizes].filter(([, size]) => size > MAX_SOURCES)).toEqual([]);
  });

  it.each(Object.keys(FOLDERS))("of %s import only what their folder may", (packageName) => {
    expect(strayArrows(packageName)).toEqual([]);
  });

  it.each(Object.keys(FOLDERS))(
    "of %s stand in folders that depend on each other one way",
    (packageName) => {
      expect(circlesIn(new Map(Object.entries(FOLDERS[packageName]!)))).toEqual([]);
    },
  );

  it("of mesh stand in groups that import only the groups below them", () => {
    const folders = Object.entries(FOLDERS["mesh"]!);
    expect(folders.map(([folder]) => folder).filter((folder) => height(folder) < 0)).toEqual([]);
    const upward = folders.flatMap(([from, targets]) =>
      targets.filter((to) => height(to) > height(from)).map((to) => `${from} may import ${to}`),
    );
    expect(upward).toEqual([]);
  });
});

const REPOSITORY = join(import.meta.dirname, "..");

function dependenciesOf(manifest: string, field = "dependencies"): [name: string, range: string][] {
  const text = readFileSync(join(REPOSITORY, manifest), "utf8");
  const fields = JSON.parse(text) as Partial<Record<string, Record<string, string>>>;
  return Object.entries(fields[field] ?? {});
}

/** How the range of a dependency must begin. */
function signOf(name: string, range: string): string {
  // The NATS packages of different minor versions would each bring their own core.
  if (name.startsWith("@nats-io/")) return "~";
  return /^\D+0\./.test(range) ? ">=" : "^"; // for npm, ^0.1 ends below 0.2
}

// The build would bundle a library that the root does not list, where users can neither audit nor update it.
it("the package plexus depends on each library of its packages, with a range that admits updates", () => {
  const peers = new Map(dependenciesOf("package.json", "peerDependencies"));
  const libraries = globSync("packages/*/package.json", { cwd: REPOSITORY })
    .filter((manifest) => !manifest.includes("console")) // its libraries run in the browser
    .flatMap((manifest) => dependenciesOf(manifest))
    .filter(([name]) => !name.startsWith("@plexus/") && !peers.has(name))
    .filter(([name]) => !/^@(?:a2a-js|bufbuild|grpc)\//.test(name)); // docs/internals/decisions.md says why
  const listed = dependenciesOf("package.json");
  expect(new Set(listed.map(String))).toEqual(new Set(libraries.map(String)));
  const wrong = listed.filter(([name, range]) => !range.startsWith(signOf(name, range)));
  expect(wrong).toEqual([]);
});

it("tests start long-lived processes only through test/support/processes.ts or spawnNode", () => {
  const startsProcesses =
    /^import [^;]*\b(?:spawn|fork|spawnGuarded)\b[^;]*"(?:node:child_process|@plexus\/local)"/m;
  const files = globSync(["test/**/*.ts", "site/*.ts", "packages/**/*.test.ts"], {
    cwd: REPOSITORY,
    exclude: ["**/node_modules"],
  }).filter((file) => startsProcesses.test(readFileSync(join(REPOSITORY, file), "utf8")));
  expect(files.toSorted()).toEqual([
    "test/interop/imports/unruly-server.ts", // plays a server whose child outlives it
    "test/support/processes.ts",
  ]);
});

// A handler that let such an error escape would cancel its own task.
it("libraries that handlers call create CANCELED only through canceledError()", () => {
  const sources = "packages/{mesh,llm,workflow,workspace,assistant,frameworks}/src/**/*.ts";
  const files = globSync(sources, { cwd: REPOSITORY, exclude: ["**/*.test.ts"] }).filter((file) =>
    /new MeshError\(\s*"CANCELED"/.test(readFileSync(join(REPOSITORY, file), "utf8")),
  );
  expect(files).toEqual([]);
});
