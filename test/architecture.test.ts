import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  circlesIn,
  fileGraph,
  importsOf,
  packageFolders,
  packageOf,
  sourceFolder,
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
    external: /^(zod|yaml|eventsource-parser|@ai-sdk\/provider-utils|@cfworker\/json-schema)$/,
  },
  frameworks: {
    internal: ["core", "mesh", "llm", "workflow"],
    external: /^(zod|ai|@ai-sdk\/provider|@openai\/agents|@mastra\/core|@langchain\/langgraph)$/,
  },
  gateway: {
    internal: ["assistant", "core", "mesh", "llm", "workflow"],
    external:
      /^(zod|hono|jose|@(hono|modelcontextprotocol|a2a-js|grpc|bufbuild|cfworker)\/[\w-]+)$/,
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

/** What all parts of mesh stand on. */
const MESH_BASE = [
  "runtime",
  "runtime/attempts",
  "runtime/control",
  "runtime/sends",
  "runtime/suspects",
  "transport/tasks",
  "transport/stores",
  "transport/pulling",
  "transport/jetstream",
  "transport/connection",
  "transport/permissions",
  "base/metrics",
  "base",
];

/** What all protocols of the gateway stand on. */
const EDGE = ["server", "facade", "base"];

/** The folders of the console's pages in the gateway. */
const CONSOLE_PAGES = [...new Set(sourcesOf("gateway").map(dirname))].filter((folder) =>
  /^console\/(?!frame$)/.test(folder),
);

/**
 * Which folders of its package each folder may import; "." is `src` itself, whose files may import all of them. A package
 * that has a row here must name all its folders.
 */
const FOLDERS: Record<string, Record<string, string[]>> = {
  core: {
    decisions: ["trust", "contracts", "json", "base"],
    roles: ["trust", "workspace", "conversations", "contracts", "base"],
    workspace: ["contracts", "base"],
    fields: ["contracts", "json", "base"],
    trust: ["contracts", "wire", "base"],
    contracts: ["json", "wire", "placement", "resilience", "base", "base/ambient"],
    conversations: ["contracts", "media", "json", "base", "base/ambient"],
    http: ["json", "base"],
    pbft: ["wire"],
    loop: ["failures", "effects", "resilience", "media", "json", "base", "base/ambient"],
    media: ["json", "base"],
    effects: ["resilience", "contracts", "json", "outages", "wire", "base", "base/ambient"],
    shards: ["placement", "base"],
    placement: ["base"],
    wire: ["base", "base/ambient"],
    failures: ["effects", "resilience", "outages", "base", "base/ambient"],
    resilience: ["outages", "base", "base/ambient"],
    json: ["base"],
    audit: ["trust", "contracts", "base"],
    base: ["outages"],
    outages: [],
    "base/ambient": [],
  },
  mesh: {
    replay: [
      ".",
      "durable/questions",
      "durable/releases",
      "api",
      "data/state",
      "durable/dead-letters",
      "durable/listeners",
      "durable/workers",
      "durable/tasks",
      "messaging/calls",
      "messaging/topics",
      "transport/streams",
      ...MESH_BASE,
    ],
    api: [
      "durable/releases",
      "durable/causes",
      "durable/dead-letters",
      ".",
      "durable/listeners",
      "trust/audit",
      "trust/decisions",
      "messaging/calls",
      "observation/figures",
      "durable/tasks",
      "durable/search",
      "durable/values",
      "trust/tokens",
      "trust/roles",
      "durable/questions",
      "observation/traces",
      "durable/schedules",
      "observation/monitor",
      "runtime/halts",
      "messaging/topics",
      "durable/entities",
      "data/journals",
      "data/partitions",
      "runtime/membership",
      ...MESH_BASE,
    ],
    retention: [
      ".",
      "durable/listeners",
      "durable/workers",
      "durable/tasks",
      "messaging/topics",
      "durable/values",
      "trust/audit",
      "durable/questions",
      "durable/threads",
      "data/leases",
      "data/partitions",
      "data/workspace",
      "transport/streams",
      ...MESH_BASE,
    ],
    "trust/roles": [
      "runtime/halts",
      ".",
      "durable/isolation",
      "transport/streams",
      "transport/diagnosis",
      ...MESH_BASE,
    ],
    "durable/values": ["durable/tasks", "data/blobs", "transport/streams", ...MESH_BASE],
    "durable/search": [
      "durable/outcomes",
      "messaging/topics",
      "durable/values",
      "durable/dead-letters",
      "durable/tenants",
      "durable/tasks",
      "runtime/membership",
      ...MESH_BASE,
    ],
    "durable/schedules": [
      ".",
      "data/blobs",
      "runtime/membership",
      "durable/entities",
      "durable/threads",
      "durable/tasks",
      "data/leases",
      "data/state",
      "runtime/halts",
      ...MESH_BASE,
    ],
    "observation/storage": [
      ".",
      "messaging/topics",
      "transport/diagnosis",
      "transport/streams",
      ...MESH_BASE,
    ],
    "observation/monitor": [
      ".",
      "transport/diagnosis",
      "transport/streams",
      "data/partitions",
      "durable/questions",
      "durable/tasks",
      ...MESH_BASE,
    ],
    "durable/isolation": [
      "durable/dead-letters",
      "durable/search",
      "transport/streams",
      "durable/workers",
      "durable/tasks",
      "durable/entities",
      "runtime/membership",
      ...MESH_BASE,
    ],
    "durable/causes": [
      "durable/flow",
      "durable/listeners",
      "durable/isolation",
      "durable/search",
      "durable/dead-letters",
      "durable/tasks",
      "messaging/topics",
      ...MESH_BASE,
    ],
    "durable/listeners": [
      "runtime/chains",
      "durable/search",
      "durable/dead-letters",
      "durable/flow",
      "messaging/calls",
      "durable/tasks",
      "messaging/topics",
      "transport/streams",
      ...MESH_BASE,
    ],
    "durable/releases": [
      "durable/isolation",
      "durable/search",
      "durable/listeners",
      "durable/workers",
      "durable/tasks",
      "messaging/topics",
      "transport/streams",
      ...MESH_BASE,
    ],
    hosting: [
      "durable/releases",
      "durable/causes",
      "durable/listeners",
      "messaging/topics",
      "durable/isolation",
      "messaging/calls",
      "durable/workers",
      "durable/entities",
      "durable/threads",
      "data/partitions",
      "runtime/membership",
      ...MESH_BASE,
    ],
    "trust/decisions": ["trust/identity", ...MESH_BASE],
    "data/workspace": ["data/partitions", ...MESH_BASE],
    "durable/entities": [
      "runtime/chains",
      "runtime/parts",
      "data/journals",
      "data/partitions",
      ...MESH_BASE,
    ],
    "trust/forgetting": [
      "durable/questions",
      "durable/schedules",
      "data/state",
      "data/journals",
      "durable/threads",
      "data/partitions",
      "transport/streams",
      ...MESH_BASE,
    ],
    "durable/threads": ["runtime/parts", "data/partitions", ...MESH_BASE],
    "data/journals": [
      "runtime/chains",
      "data/partitions",
      "data/leases",
      "data/state",
      ...MESH_BASE,
    ],
    "messaging/topics": [
      "runtime/chains",
      "transport/diagnosis",
      "transport/streams",
      ...MESH_BASE,
    ],
    "durable/subscriptions": [
      "durable/ownership",
      "durable/dead-letters",
      "durable/values",
      "durable/workers",
      "durable/tasks",
      "messaging/topics",
      "runtime/chains",
      ...MESH_BASE,
    ],
    "durable/dead-letters": [
      "durable/tasks",
      "data/blobs",
      "messaging/calls",
      "transport/streams",
      ...MESH_BASE,
    ],
    "durable/flow": ["durable/tasks", ...MESH_BASE],
    "durable/tenants": ["durable/tasks", ...MESH_BASE],
    "durable/ownership": ["durable/tenants", "durable/tasks", ...MESH_BASE],
    "durable/outcomes": [
      "durable/ownership",
      "durable/dead-letters",
      "durable/tasks",
      "data/blobs",
      ...MESH_BASE,
    ],
    "durable/workers": [
      "durable/outcomes",
      "durable/ownership",
      "durable/dead-letters",
      "runtime/halts",
      "runtime/parts",
      "durable/tenants",
      "durable/flow",
      "durable/values",
      "durable/tasks",
      "data/blobs",
      "messaging/calls",
      "runtime/membership",
      ...MESH_BASE,
    ],
    "durable/tasks": ["data/blobs", "messaging/calls", "runtime/membership", ...MESH_BASE],
    "data/partitions": ["runtime/chains", "runtime/membership", "runtime/parts", ...MESH_BASE],
    "messaging/calls": ["runtime/chains", "runtime/membership", "runtime/parts", ...MESH_BASE],
    "data/leases": ["data/state", ...MESH_BASE],
    replication: [".", "transport/connection", "base"],
    "trust/tokens": ["base", "data/state", "transport/jetstream"],
    "durable/questions": [
      "durable/tasks",
      ".",
      "durable/threads",
      "data/partitions",
      "data/state",
      ...MESH_BASE,
    ],
    "data/state": MESH_BASE,
    "data/blobs": MESH_BASE,
    "runtime/membership": ["runtime/halts", ...MESH_BASE],
    "runtime/halts": MESH_BASE,
    "observation/figures": [
      "runtime/membership",
      "runtime",
      "base",
      "base/metrics",
      "runtime/control",
    ],
    "observation/traces": MESH_BASE,
    "trust/identity": ["durable/tasks", ...MESH_BASE],
    "trust/audit": ["trust/identity", ...MESH_BASE],
    "runtime/attempts": ["runtime", "runtime/suspects"],
    "runtime/chains": ["runtime", "base", "runtime/control"],
    "runtime/parts": ["runtime", "base", "runtime/control"],
    runtime: [
      "runtime/scope",
      "runtime/sends",
      "runtime/suspects",
      "transport/stores",
      "transport/jetstream",
      "transport/connection",
      "base",
      "base/metrics",
      "transport/permissions",
      "transport/pulling",
      "transport/tasks",
    ],
    "runtime/scope": ["runtime/sends", "base"],
    "runtime/sends": ["base"],
    "runtime/suspects": ["base"],
    "transport/backup": [
      "transport/stores",
      "transport/streams",
      "transport/jetstream",
      "transport/connection",
      "base",
      "transport/permissions",
      "transport/pulling",
      "transport/tasks",
    ],
    "transport/diagnosis": [
      "transport/stores",
      "transport/streams",
      "transport/jetstream",
      "transport/connection",
      "base",
      "transport/permissions",
    ],
    "transport/stores": [
      "transport/streams",
      "transport/jetstream",
      "transport/connection",
      "base",
      "base/metrics",
      "transport/permissions",
      "transport/pulling",
    ],
    "transport/streams": [
      "transport/jetstream",
      "transport/connection",
      "base",
      "base/metrics",
      "transport/permissions",
    ],
    "transport/jetstream": ["transport/connection", "base", "transport/permissions"],
    "transport/accounts": ["transport/connection"],
    "transport/connection": ["base", "transport/permissions"],
    base: [],
    "base/metrics": ["base"],
    "runtime/control": ["transport/permissions", "transport/connection", "runtime", "base"],
    "transport/permissions": ["base"],
    "transport/pulling": ["transport/connection", "base"],
    "transport/tasks": [
      "transport/streams",
      "transport/stores",
      "transport/jetstream",
      "transport/connection",
      "base",
    ],
  },
  assistant: {
    web: [".", "web/page", "client", "formats", "log", "log/protocol"],
    "web/page": [],
    triggers: [".", "client"],
    testing: [".", "client", "turn", "turn/context", "turn/tools"],
    evals: ["client", "formats", "log"],
    replay: [
      ".",
      "client",
      "jobs",
      "team",
      "skills",
      "turn",
      "formats",
      "files",
      "log",
      "turn/context",
      "turn/tools",
    ],
    client: [".", "formats", "files", "log", "log/protocol"],
    jobs: [
      ".",
      "branches",
      "client",
      "host",
      "team",
      "turn",
      "log",
      "log/protocol",
      "turn/context",
      "turn/tools",
    ],
    branches: [
      ".",
      "client",
      "host",
      "team",
      "turn",
      "formats",
      "files",
      "log",
      "log/protocol",
      "turn/tools",
    ],
    handoff: [
      ".",
      "client",
      "host",
      "team",
      "turn",
      "files",
      "log",
      "log/protocol",
      "turn/context",
    ],
    host: [".", "client", "turn", "files", "log", "log/protocol", "turn/context", "turn/tools"],
    team: [
      ".",
      "ai-sdk",
      "skills",
      "client",
      "turn",
      "formats",
      "log",
      "log/protocol",
      "turn/context",
      "turn/tools",
    ],
    skills: [".", "turn", "log", "turn/context", "turn/tools"],
    "ai-sdk": ["turn", "turn/tools"],
    turn: [".", "prompt", "files", "log", "log/protocol", "turn/context", "turn/tools"],
    formats: ["ai-sdk", "log", "log/protocol"],
    prompt: ["log"],
    files: ["log"],
    log: [],
    "log/protocol": ["log"],
    "turn/context": ["prompt", "log/protocol", "log", "."],
    "turn/tools": ["turn/context", "log/protocol", "log", "."],
  },
  workspace: {
    editing: ["client", "journal", "base"],
    directories: ["client", "journal", "base"],
    client: ["journal", "base"],
    owner: ["journal", "base"],
    journal: ["base"],
    base: [],
  },
  llm: {
    calls: ["answers", "base"],
    tools: ["answers", "base"],
    memory: ["tools", "answers", "base"],
    routing: [
      "services",
      "providers/files",
      "providers/history",
      "answers",
      "providers",
      "providers/wires",
      "providers/families",
      "spending",
      "resilience",
      "base",
      "providers/prices",
    ],
    answers: ["providers/history", "providers", "providers/wires", "spending", "base"],
    providers: [
      "providers/events",
      "providers/files",
      "providers/history",
      "providers/wires",
      "providers/families",
      "base",
      "providers/prices",
    ],
    "providers/events": ["base"],
    "providers/files": ["base"],
    "providers/wires": ["providers/families", "base"],
    "providers/families": ["providers/history", "base"],
    "providers/history": ["base"],
    spending: ["base"],
    services: ["resilience", "base"],
    resilience: ["base"],
    base: [],
    "providers/prices": ["providers/history", "providers/families", "base"],
  },
  gateway: {
    why: [],
    console: [...CONSOLE_PAGES, "why", "console/frame", ...EDGE],
    ...Object.fromEntries(CONSOLE_PAGES.map((page) => [page, ["console/frame", ...EDGE]])),
    "console/frame": EDGE,
    callers: EDGE,
    a2a: ["webhooks", ...EDGE],
    "a2a-import": ["imports", ...EDGE],
    http: ["models", "webhooks", ...EDGE],
    senders: ["http", ...EDGE],
    forward: ["models", ...EDGE],
    models: EDGE,
    webhooks: EDGE,
    anp: EDGE,
    mcp: EDGE,
    "mcp-import": ["imports", ...EDGE],
    synadia: ["imports", ...EDGE],
    imports: EDGE,
    server: ["facade", "base"],
    facade: ["base"],
    base: [],
  },
  crew: {
    run: ["agents", "record", "sandbox", "repository"],
    scripted: ["repository"],
    agents: ["record", "sandbox", "repository"],
    record: ["sandbox", "repository"],
    sandbox: ["repository"],
    repository: [],
  },
  local: {
    broker: ["binary", "processes"],
    binary: ["processes"],
    processes: [],
    machine: [],
  },
  ops: {
    scaling: ["scaling/drivers"],
    "scaling/drivers": [],
    authority: [],
  },
  cli: {
    // A folder for each family of commands.
    crew: ["dev", "demo", "arguments", "terminal"],
    agents: ["arguments", "terminal"],
    audit: ["arguments", "terminal"],
    auth: ["arguments", "terminal"],
    chat: ["workflow", "arguments", "terminal"],
    decisions: ["arguments", "terminal"],
    "dead-letters": ["arguments", "terminal"],
    console: ["arguments", "terminal"],
    demo: ["console", "arguments", "terminal"],
    autoscale: ["dev", "arguments", "terminal"],
    dev: ["console", "services", "arguments", "terminal"],
    deploy: ["dev", "init", "auth", "arguments", "terminal"],
    gateway: ["dev", "arguments", "terminal"],
    inbox: ["workflow", "arguments", "terminal"],
    init: ["terminal"],
    backup: ["arguments", "terminal"],
    doctor: ["auth", "arguments", "terminal"],
    journals: ["arguments", "terminal"],
    llm: ["llm/compare", "llm/features", "arguments", "terminal"],
    "llm/compare": ["dev", "arguments", "terminal"],
    "llm/features": ["dev", "arguments", "terminal"],
    mesh: ["dev", "arguments", "terminal"],
    replay: ["replay/comparing", "llm/compare", "dev", "services", "arguments", "terminal"],
    "replay/comparing": [],
    schedules: ["arguments", "terminal"],
    tasks: ["agents", "dead-letters", "arguments", "terminal"],
    tokens: ["arguments", "terminal"],
    topics: ["arguments", "terminal"],
    traces: ["arguments", "terminal"],
    workflow: ["arguments", "terminal"],
    workspace: ["arguments", "terminal"],
    // What they share.
    services: ["terminal"],
    arguments: ["terminal"],
    terminal: [],
  },
  trading: {
    demo: ["desk", "agents", "contracts", "books", "analysis", "market", "base"],
    desk: ["agents", "contracts", "books", "strategies", "analysis", "market", "base"],
    agents: ["contracts", "books", "strategies", "analysis", "market", "base"],
    contracts: ["books", "strategies", "analysis", "market", "base"],
    books: ["strategies", "analysis", "market", "base"],
    strategies: ["analysis", "market", "base"],
    analysis: ["market", "base"],
    market: ["base"],
    base: [],
  },
  "refactor-crew": {
    demo: ["crew", "agents", "places", "plan", "code"],
    crew: ["places", "plan", "sample-project", "code"],
    agents: ["places", "plan", "rules", "code"],
    places: ["plan", "code"],
    plan: ["rules", "sample-project", "code"],
    rules: ["code"],
    "sample-project": ["code"],
    code: [],
  },
  workflow: {
    patterns: ["remote", "graph", "model"],
    remote: ["graph", "runner", "threads", "storage", "waits", "engine", "model"],
    report: ["runner", "storage", "model"],
    graph: ["runner", "model"],
    waits: ["model"],
    runner: ["waits", "stopping", "threads", "storage", "engine", "model"],
    threads: ["storage", "model"],
    stopping: ["model"],
    storage: ["waits", "engine", "model"],
    engine: ["model"],
    langgraph: ["model"],
    model: [],
  },
};

/** The most sources that a folder may hold, in packages with a row in `FOLDERS`. */
const MAX_SOURCES = 30;

/** Packages whose files still import each other in circles. Remove a name when its circles are gone. */
const WITH_CIRCLES = new Set<string>([]);
const MENDED = Object.keys(LAYERS).filter((packageName) => !WITH_CIRCLES.has(packageName));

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
  it.each(MENDED)("of %s import each other in no circle", (packageName) => {
    expect(circlesIn(fileGraph(packageName))).toEqual([]);
  });

  it("have circles in the packages that are excepted: else remove the exception", () => {
    const without = [...WITH_CIRCLES].filter((name) => circlesIn(fileGraph(name)).length === 0);
    expect(without).toEqual([]);
  });

  it.each(Object.keys(FOLDERS))(
    "of %s stand in folders that are named and not too full",
    (packageName) => {
      const sizes = new Map<string, number>();
      for (const file of sourcesOf(packageName)) {
        const folder = dirname(file);
        sizes.set(folder, (sizes.get(folder) ?? 0) + 1);
      }
      sizes.delete(".");
      expect([...sizes.keys()].toSorted()).toEqual(Object.keys(FOLDERS[packageName]!).toSorted());
      expect([...sizes].filter(([, size]) => size > MAX_SOURCES)).toEqual([]);
    },
  );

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

  it.each(["mesh", "workspace", "core", "llm", "local", "ops"])(
    "of %s stand in folders that the documentation lists",
    (packageName) => {
      const page = readFileSync(
        new URL("../docs/internals/architecture.md", import.meta.url),
        "utf8",
      );
      const section = page.split(/^###? /m).find((text) => text.startsWith(`${packageName}\n`))!;
      const listed = new Set([...section.matchAll(/^([\w/-]+)\/ {2}/gm)].map((row) => row[1]));
      expect(listed).toEqual(new Set(Object.keys(FOLDERS[packageName]!)));
    },
  );
});

const REPOSITORY = join(import.meta.dirname, "..");

function dependenciesOf(manifest: string): [name: string, range: string][] {
  const { dependencies = {} } = JSON.parse(readFileSync(join(REPOSITORY, manifest), "utf8")) as {
    dependencies?: Record<string, string>;
  };
  return Object.entries(dependencies);
}

// The build would bundle a library that the root does not list, where users can neither audit nor update it.
it("the package plexus depends on each library of its packages, with a range that admits updates", () => {
  const libraries = globSync("packages/*/package.json", { cwd: REPOSITORY })
    .filter((manifest) => !manifest.includes("console")) // its libraries run in the browser
    .flatMap(dependenciesOf)
    .filter(([name]) => !name.startsWith("@plexus/") && name !== "zod") // which is a peer
    .filter(([name]) => !/^@(?:a2a-js|bufbuild|grpc)\//.test(name)); // docs/internals/decisions.md says why
  const listed = dependenciesOf("package.json");
  expect(new Set(listed.map(String))).toEqual(new Set(libraries.map(String)));
  // The NATS packages of different minor versions would each bring their own core.
  const wrong = listed.filter(
    ([name, [sign]]) => sign !== (name.startsWith("@nats-io/") ? "~" : "^"),
  );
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

/** The weak collections of these files have keys of a type like `object`, which are no errors. */
const LOOSE_KEYS = new Set([
  "assistant/ai-sdk/tool.ts",
  "assistant/host/session.ts",
  "assistant/team/team.ts",
  "assistant/turn/definition.ts",
  "assistant/turn/reply-parts.ts",
  "cli/workflow/file.ts",
  "core/base/ambient/work-parts.ts",
  "core/effects/effect-local.ts",
  "core/effects/used-ids.ts",
  "core/effects/warn-once.ts",
  "core/media/attachment.ts",
  "core/placement/ring.ts",
  "frameworks/mastra.ts",
  "frameworks/openai-tool.ts",
  "frameworks/run-context.ts",
  "llm/providers/history/signed-thinking.ts",
  "llm/spending/rate-limit.ts",
  "mesh/base/varying-values.ts",
  "mesh/durable/questions/asking.ts",
  "mesh/messaging/calls/client.ts",
  "mesh/runtime/membership/registry.ts",
  "mesh/session-of.ts",
  "mesh/transport/connection/ticker.ts",
  "mesh/transport/jetstream/leader-changes.ts",
  "mesh/transport/streams/broker-disk.ts",
  "mesh/trust/roles/partner-rights.ts",
  "workflow/langgraph/saver.ts",
  "workflow/model/growing-list.ts",
  "workflow/runner/traced-step.ts",
  "workflow/storage/unmerged.ts",
  "workflow/waits/races.ts",
  "workspace/client/parts.ts",
]);

// What code must know about the running work is a value of its `Work`.
it("no module changes another when it is imported", () => {
  const changes = /^(?:Object\.assign\(|\w+(?:\.\w+)+ (?:\?\?)?= )|\brunningHandler\b/m;
  const wrong = Object.keys(LAYERS).flatMap((name) =>
    sourcesOf(name).filter((file) =>
      changes.test(readFileSync(join(sourceFolder(name), file), "utf8")),
    ),
  );
  expect(wrong).toEqual([]);
});

// What is known of a failure belongs in core/src/outages/failure-facts.ts.
it("no WeakMap or WeakSet is keyed by an error", () => {
  const sources = Object.keys(LAYERS).flatMap((name) =>
    sourcesOf(name).map((file) => ({
      file: `${name}/${file}`,
      text: readFileSync(join(sourceFolder(name), file), "utf8"),
    })),
  );
  const subclasses = sources.flatMap(({ text }) =>
    Array.from(text.matchAll(/\bclass (\w+)\S* extends \w*Error\b/g), (found) => found[1]),
  );
  const namesError = new RegExp(`Error|Exception|\\b(?:${subclasses.join("|")})\\b`);
  const admitsError = /^$|\b(?:object|WeakKey|any)\b|^\w$|^\{\}$/;
  const wrong = sources.flatMap(({ file, text }) =>
    Array.from(text.matchAll(/\bWeak(?:Map|Set)(?:<\s*([^,>]+)|\()/g), ([, key = ""]) => key)
      .filter((key) => namesError.test(key) || (admitsError.test(key) && !LOOSE_KEYS.has(file)))
      .map((key) => `${file} has keys of the type ${key || "WeakKey"}`),
  );
  expect(wrong).toEqual([]);
});

// What else the running code has to find is a field of its `Work`.
it("only the running work, a framework's recording and a replay have an ambient store", () => {
  const stores = Object.keys(LAYERS).flatMap((name) =>
    sourcesOf(name).flatMap((file) => {
      const text = readFileSync(join(sourceFolder(name), file), "utf8");
      return Array.from(text.matchAll(/\bnew AsyncLocalStorage\b/g), () => `${name}/${file}`);
    }),
  );
  expect(stores.toSorted()).toEqual([
    "cli/replay/model-calls.ts",
    "core/base/ambient/work.ts",
    "frameworks/effect-scope.ts",
    "mesh/replay/replay-mesh.ts",
  ]);
});
