import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { assistant } from "@plexus/assistant";
import { MeshError, agent, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { openModels, tool } from "@plexus/llm";
import { frontOf, monitorMesh } from "@plexus/mesh";
import { planOf, startAutoscaler } from "@plexus/ops";
import { startModelServer } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { dashboards, tradingDashboard } from "../../../deploy/monitoring/dashboards.ts";
import { testChat } from "../../../packages/assistant/src/testing/test-chat.ts";
import { Project, root } from "../install/project.ts";
import { gate, useMeshes } from "../../support/mesh.ts";
import { hasPrometheus, prometheusProgram } from "../../support/prometheus.ts";

const cwd = join(root, "deploy", "monitoring");
const read = (name: string): string => readFileSync(join(cwd, name), "utf8");
const all = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map((one) => one[1]!);
const meshes = useMeshes();

const OF_TARGET = ["job", "instance", "mesh"]; // Prometheus adds these labels
const TESTS = [
  "rules.test.yml",
  "expiry.test.yml",
  "assistants.test.yml",
  "processes.test.yml",
  "webhooks.test.yml",
];
const rules = [
  ...read("rules.yml").matchAll(
    /- (record|alert): (\S+)\n +expr: \|\n((?: {10}.*\n)+)((?: {8}.*\n)*)/g,
  ),
].map(([, kind, name = "", expr = "", rest = ""]) => ({
  kind,
  name,
  expr,
  shown: all(rest, /\$labels\.(\w+)/g),
}));
const queries = dashboards
  .flatMap(
    ({ json }) =>
      (JSON.parse(json) as { panels: { targets: { expr: string; legendFormat: string }[] }[] })
        .panels,
  )
  .flatMap(({ targets }) => targets)
  .map(({ expr, legendFormat }) => ({
    expr: expr.replaceAll("$__rate_interval", "5m"),
    shown: all(legendFormat, /\{\{(\w+)/g),
  }));

const promtool = async (...args: string[]): Promise<string> =>
  (await promisify(execFile)(await prometheusProgram("promtool"), args, { cwd })).stdout;

const failing = (code: "RATE_LIMITED" | "INPUT_REQUIRED") => () => {
  throw new MeshError(code, "Later.", { retryable: true, details: { retryAfterMs: 600_000 } });
};

describe.skipIf(!hasPrometheus)("promtool", { timeout: 300_000 }, () => {
  test("takes the configuration, and sees each alert fire", async () => {
    expect(await promtool("check", "config", "prometheus.yml")).toContain(
      `${rules.length} rules found`,
    );
    await promtool("test", "rules", ...TESTS);
    const alerts = new Set(rules.filter(({ kind }) => kind === "alert").map(({ name }) => name));
    expect(new Set(all(TESTS.map(read).join(), /alertname="(\w+)"/g))).toEqual(alerts);
    expect(new Set(all(read("../../docs/operating/monitoring.md"), /`(Plexus\w+)`/g))).toEqual(
      alerts,
    );
  });

  test("pages for stalled listeners, on the figures of a real monitor", async () => {
    const mesh = await meshes.join();
    const News = topic("news", { schema: z.number(), durable: true });
    const host = (name: string, handler: () => unknown) =>
      mesh.host(
        agent(name, { capabilities: { read: { on: News } } }),
        { read: handler },
        { drainTimeout: 1 },
      );
    for (const name of ["gone", "paused"]) await (await host(name, String)).drain();
    await mesh.topics.pause(News, "paused.read");
    await host("well", String);
    await host("hung", () => gate().opened);
    await host("postponed", failing("RATE_LIMITED"));
    await host("suspended", failing("INPUT_REQUIRED"));
    await host("asking", () => mesh.questions.ask("Go?", { key: "go" }));
    await mesh.publish(News, 1);
    monitorMesh(mesh);
    using scratch = new Project();

    /** Plays one scrape to the rules for half an hour, in which the ages grow. */
    async function play(): Promise<string> {
      const lines = (await mesh.metrics.metrics()).matchAll(/^(plexus_subscription\S+) (\S+)$/gm);
      const input_series = Array.from(lines, ([, series = "", value]) => ({
        series,
        values: `${value}+${series.includes("_age_") && Number(value) > 0 ? 60 : 0}x30`,
      }));
      const expr = `count by (alertname, subscription) (ALERTS{alertstate="firing",severity="critical",topic="news"})`;
      const exp_samples = [
        '{alertname="PlexusListenerWithoutHost",subscription="gone.read"}',
        '{alertname="PlexusListenerStalled",subscription="hung.read"}',
        '{alertname="PlexusListenerStalled",subscription="postponed.read"}',
      ].map((labels) => ({ labels, value: 1 }));
      const promql_expr_test = [{ expr, eval_time: "25m", exp_samples }];
      const tests = [{ interval: "1m", input_series, promql_expr_test }];
      scratch.write("test.yml", JSON.stringify({ rule_files: [join(cwd, "rules.yml")], tests }));
      return promtool("test", "rules", scratch.path("test.yml"));
    }
    await expect.poll(play, { interval: 1_000, timeout: 60_000 }).toContain("SUCCESS");
  });

  test("takes every query of the dashboards", async () => {
    using scratch = new Project();
    const asRules = queries.map(({ expr }, n) => ({ record: `query${n}`, expr }));
    scratch.write("queries.yml", JSON.stringify({ groups: [{ name: "queries", rules: asRules }] }));
    expect(await promtool("check", "rules", scratch.path("queries.yml"))).toContain(
      `${queries.length} rules found`,
    );
  });
});

test("the dashboards' files are what their code makes", () => {
  for (const { file, json } of [...dashboards, tradingDashboard])
    expect(JSON.parse(readFileSync(file, "utf8"))).toEqual(JSON.parse(json));
});

test("each query of the dashboards filters by mesh", () => {
  expect(queries.filter(({ expr }) => !expr.includes('mesh=~"$mesh"'))).toEqual([]);
});

test("each command that an alert advises exists", () => {
  const reference = read("../../docs/reference/cli.md");
  const advised = all(read("rules.yml"), /`(plexus(?: [a-z]+)+)/g);
  expect(advised.length).toBeGreaterThan(20);
  expect(advised.filter((command) => !reference.includes(`\n${command} `))).toEqual([]);
});

test("each metric and label of rules and dashboards is one that a process has", async () => {
  const mesh = await meshes.join({ http: {} });
  monitorMesh(mesh);
  await using model = await startModelServer();
  await using _ = await openModels({
    fleet: mesh,
    groups: { default: { deployments: [{ model: "stub", baseUrl: model.url }] } },
  });
  const look = tool("look", { description: "Looks", input: z.object({}), run: () => 1 });
  const script = [{ toolCalls: [{ name: "look", input: {} }] }, "Done."];
  await using chat = await testChat(assistant("shop", { tools: [look] }), { mesh, script });
  await chat.send("Hi");
  const driver = { read: async () => ({ count: 0 }), set: async () => 0 };
  await using stack = new AsyncDisposableStack();
  const events = { "*": topic("hooks", { schema: z.unknown(), durable: true }) };
  stack.use(
    await startGateway(mesh, { port: 0, senders: { shop: { verify: () => false, events } } }),
  );
  stack.use(
    startAutoscaler({ mesh, driver, plan: () => planOf({ agents: {} }), show: () => undefined }),
  );
  await expect
    .poll(() => mesh.metrics.getSingleMetric("plexus_autoscaler_scaled_to_zero"))
    .toBeDefined();
  const scrape = await (await fetch(`${await frontOf(mesh).serveMetrics()}/metrics`)).text();
  const known = new Map([
    ["ALERTS", ["alertname", "alertstate", "mesh"]],
    ["up", OF_TARGET],
  ]);
  for (const [, name = "", type] of scrape.matchAll(/^# TYPE (\w+) (\w+)/gm)) {
    const { labelNames = [] } = (mesh.metrics.getSingleMetric(name) ?? {}) as {
      labelNames?: string[];
    };
    const labels = [...labelNames, ...OF_TARGET];
    if (type === "histogram") known.set(`${name}_bucket`, [...labels, "le"]);
    else known.set(name, labels);
  }
  for (const rule of rules) {
    expect(unknownIn(rule, known)).toEqual([]);
    known.set(rule.name, all(rule.expr, GROUPING)[0]?.split(", ") ?? []);
  }
  for (const query of queries) expect(unknownIn(query, known)).toEqual([]);
  const wrong = { expr: 'sum by (a) (plexus_connected{b="x"}) / plexus_none', shown: ["c"] };
  expect(unknownIn(wrong, known).toSorted()).toEqual(["a", "b", "c", "plexus_none"]);
});

const GROUPING = /\b(?:by|on) \(([^)]*)\)/g;
const WORDS = new Set(["and", "or", "unless", "offset"]);

/** The metrics of an expression that do not exist, and the labels that its metrics lack. */
function unknownIn(
  { expr, shown }: { expr: string; shown: string[] },
  known: Map<string, string[]>,
): string[] {
  const bare = expr
    .replaceAll(/"[^"]*"/g, "")
    .replaceAll(GROUPING, "")
    .replaceAll(/(\w+) *\(/g, "(");
  const added = all(expr, /label_replace\([^,]+, "(\w+)"/g);
  const grouped = all(expr, GROUPING).flatMap((list) => list.split(", "));
  return [...bare.matchAll(/\b([A-Za-z][\w:]*)(\{[^}]*\})?/g)].flatMap(
    ([, name = "", matchers = ""], at) => {
      if (WORDS.has(name)) return [];
      if (/^instance:plexus_target:\w+_\d+m$/.test(name)) return known.has(name) ? [] : [name]; // joined by target
      const used = at === 0 ? [...shown, ...grouped] : grouped; // a result has the labels of its first operand
      const labels = known.get(name)?.concat(added);
      return labels
        ? [...used, ...all(matchers, /(\w+)/g)].filter((label) => !labels.includes(label))
        : [name];
    },
  );
}
