import { existsSync, globSync } from "node:fs";
import { dirname, join } from "node:path";
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";
import { filesAtOnce } from "./test/suite/admission.ts";
import { CAMPAIGNS } from "./test/suite/campaigns.ts";
import { joinPackage } from "./test/suite/join.ts";
import { LongestFirst } from "./test/suite/longest-first.ts";
import { QUICK } from "./test/suite/quick.ts";
import { waitingOf } from "./test/suite/waiting.ts";
import { withoutBroker } from "./test/suite/without-broker.ts";
import { sized } from "./test/support/size.ts";
import { scaled } from "./test/support/time.ts";

const besideSources = ["packages/*/src/**/*.test.ts", "packages/examples/*/src/**/*.test.ts"];
const acrossPackages = "test/**/*.test.ts";
const containers = "test/distribution/containers/**/*.test.ts";
/** Its libraries read their provider's address when they are loaded, so it needs a new worker. */
const frameworks = "test/interop/frameworks/agents.test.ts";
/** MCP's official runner waits only 500 ms for some responses, so no other test runs beside it. */
const conformance = "test/interop/mcp/conformance.test.ts";

// Not in watch mode, where the sources change after this has run.
const joins = process.argv.includes("run") && process.env["PLEXUS_TEST_JOIN"] !== "0";
const at = (path: string) => join(import.meta.dirname, path);
const programs = new Set(["bundle", "cli", "console", "crew"]);
const libraries = globSync("*/src/index.ts", { cwd: at("packages") })
  .map((index) => dirname(dirname(index)))
  .filter((name) => joins && !programs.has(name));
const nats = joins ? ["nats-core", "jetstream", "transport-node"] : [];
const joined = await Promise.all([
  ...libraries.map((name) =>
    joinPackage(at(`packages/${name}/src/index.ts`), at(`packages/${name}/.cache`)),
  ),
  ...nats.map((name) =>
    joinPackage(
      at(`node_modules/@nats-io/${name}/lib/esm/mod.js`),
      at(`.cache/node_modules/${name}-joined`),
    ),
  ),
  ...(joins
    ? [joinPackage(at("node_modules/zod/index.js"), at(".cache/node_modules/zod-joined"))]
    : []),
]);
const loader = new URL("test/suite/load-joined.mjs", import.meta.url).href;

const missing = [...QUICK, ...Object.entries(CAMPAIGNS).flat(2)].filter(
  (file) => !existsSync(at(file)),
);
if (missing.length > 0)
  throw new Error(
    `quick.ts or campaigns.ts of test/suite lists what is gone: ${missing.join(", ")}`,
  );

const all = [...besideSources, acrossPackages];
const brokerless = withoutBroker(import.meta.dirname, all);
const waiting = waitingOf(import.meta.dirname, all);
const campaigns = sized(Object.keys(CAMPAIGNS), []);
/** The benches install their peers in test/, and an interrupted run leaves its scratch folders there. */
const foreign = ["**/node_modules/**", "test/**/.*/**"];
const elsewhere = [...brokerless, ...waiting, ...campaigns, ...foreign];
const setupFiles = ["test/support/seed.ts", "test/suite/undo.ts", "test/suite/print-log.ts"];

/**
 * The phases of a run, in their order. Each has as many workers as keep two cores busy without starving the tests that measure time.
 * The first two leave time for building images.
 */
const phases: NonNullable<TestProjectInlineConfiguration["test"]>[][] = [
  [{ name: "waiting", include: waiting, setupFiles, ...filesAtOnce(10, 16) }],
  [
    {
      name: "packages",
      include: besideSources,
      exclude: elsewhere,
      setupFiles,
      ...filesAtOnce(6, 10),
    },
  ],
  // They start no process, and many compute without a pause: no test of a broker runs beside them.
  [{ name: "units", include: brokerless, exclude: waiting, setupFiles }],
  [
    { name: "frameworks", include: [frameworks], setupFiles, ...filesAtOnce(4, 8), isolate: true },
    {
      name: "mesh",
      include: [acrossPackages],
      exclude: [containers, frameworks, conformance, ...elsewhere],
      setupFiles,
      ...filesAtOnce(4, 8),
    },
  ],
  [{ name: "conformance", include: [conformance], setupFiles }],
  [
    {
      name: "containers",
      include: [containers],
      exclude: campaigns,
      globalSetup: "test/distribution/containers/setup.ts",
      setupFiles: "test/distribution/containers/built.ts",
      env: { TESTCONTAINERS_RYUK_DISABLED: "true" },
      isolate: true,
    },
  ],
];

const units = [{ name: "units", include: brokerless, setupFiles }];
/** What `npm run check` runs, and `npm test` without `--all`. */
const selections: Record<string, typeof phases> = {
  check: [units],
  quick: [
    units,
    [{ name: "areas", include: QUICK, exclude: brokerless, setupFiles, maxWorkers: 5 }],
  ],
};

// Tests run the TypeScript sources of every package (export condition "plexus-source"), never a stale build.
export default defineConfig({
  resolve: { conditions: ["plexus-source"] },
  ssr: { resolve: { conditions: ["plexus-source"], externalConditions: ["plexus-source"] } },
  test: {
    // Most tests start processes, and compiling the packages' sources is most of what that costs.
    env: {
      PLEXUS_ENV_FILE: "", // a contributor's .env may hold keys that cost money
      GOGC: "400", // nats-server and tsc live for seconds, and collect less often with it
      NODE_COMPILE_CACHE: at(".cache/compiled"),
      NODE_OPTIONS: `${process.env["NODE_OPTIONS"] ?? ""} --import=${loader}`,
      JOINED_SOURCES: JSON.stringify(joined),
    },
    server: {
      deps: {
        external: libraries.map((name) => new RegExp(`/packages/${name}/src/.*(?<!\\.test)\\.ts$`)),
      },
    },
    sequence: { sequencer: LongestFirst },
    projects: (selections[process.env["PLEXUS_TEST_RUN"] ?? ""] ?? phases).flatMap(
      (projects, groupOrder) =>
        projects.map((test) => ({ extends: true, test: { ...test, sequence: { groupOrder } } })),
    ),
    // These end what hangs; a bound that a test is about stands in that test.
    testTimeout: scaled(120_000),
    hookTimeout: scaled(120_000),
    maxWorkers: 3,
    isolate: false, // a new worker costs more than most files: it loads the packages, and runs them unoptimised
    expect: { poll: { timeout: scaled(15_000), interval: 20 } },
  },
});
