// Provokes each outage in a real assistant, scrapes its processes after each turn, and gives promtool one scrape for each minute.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { assistant, conversation, serve, type AssistantSpec } from "@plexus/assistant";
import { openModels, tool } from "@plexus/llm";
import { monitorMesh, type Mesh } from "@plexus/mesh";
import { startModelServer, type ModelServer } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { Project, root } from "../install/project.ts";
import { metric, useMeshes } from "../../support/mesh.ts";
import { hasPrometheus, prometheusProgram } from "../../support/prometheus.ts";

const meshes = useMeshes();
const MINUTES = 10;
const HEALTHY_TURNS = 6;

/** A host, a monitor and a caller, and the series that Prometheus would have of the first two. */
async function startShop(spec: AssistantSpec = {}) {
  await using stack = new AsyncDisposableStack();
  const provider = stack.use(await startModelServer());
  const [host, monitor, caller] = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
  monitorMesh(monitor);
  const model = { model: "stub", baseUrl: provider.url };
  const llm = stack.use(await openModels({ fleet: host, model }));
  const served = stack.use(await serve(host, assistant("shop", spec), { llm }));
  await monitor.agents.waitFor("assistant-shop");
  const scrapes: Map<string, string>[] = [];
  const scrape = async (targets: Record<string, Mesh> = { host, monitor }): Promise<void> => {
    const samples = new Map<string, string>();
    for (const [job, mesh] of Object.entries(targets)) {
      const text = await mesh.metrics.metrics();
      for (const [, name, labels, value] of text.matchAll(/^(plexus_\w+)(?:\{(.*)\})? (\S+)$/gm))
        samples.set(`${name}{job="${job}",${labels ?? ""}}`, value!);
    }
    scrapes.push(samples);
  };
  const turns = async (count: number): Promise<void> => {
    for (let n = 0; n < count; n++) {
      const { result } = conversation(caller, "shop", `c${scrapes.length}`).send("Hello");
      await result.catch(() => undefined);
      await scrape();
    }
  };
  const own = stack.move();
  const parts = { provider, served, host, monitor, caller, scrapes, scrape, turns };
  return { ...parts, [Symbol.asyncDispose]: () => own.disposeAsync() };
}

/** Resolves with promtool's complaints, or with "" if each expression has exactly the listed series at the last scrape. */
async function mismatches(
  scrapes: readonly Map<string, string>[],
  expected: Record<string, string[]>,
): Promise<string> {
  const names = new Set(scrapes.flatMap((one) => [...one.keys()]));
  const valuesOf = (series: string) =>
    scrapes.map((one, at) => one.get(series) ?? (scrapes[at - 1]?.has(series) ? "stale" : "_"));
  const unit = {
    interval: "1m",
    input_series: [...names].map((series) => ({ series, values: valuesOf(series).join(" ") })),
    promql_expr_test: Object.entries(expected).map(([expr, found]) => ({
      expr,
      eval_time: `${scrapes.length - 1}m`,
      exp_samples: found.map((labels) => ({ labels, value: 1 })),
    })),
  };
  using scratch = new Project();
  const rules = join(root, "deploy", "monitoring", "rules.yml");
  scratch.write("test.yml", JSON.stringify({ rule_files: [rules], tests: [unit] }));
  const args = ["test", "rules", scratch.path("test.yml")];
  return await promisify(execFile)(await prometheusProgram("promtool"), args).then(
    () => "",
    String,
  );
}

/** These alerts page at the last scrape, and no others. A breaker may have opened as well, depending on how fast the turns ran. */
const pages = (...alerts: string[]) => ({
  'group by (alertname) (ALERTS{alertstate="firing",severity="critical",alertname!="PlexusBreakerOpen"})':
    alerts.map((name) => `{alertname="${name}"}`),
});

const callsLook = (provider: ModelServer): void =>
  provider.always(({ messages }) =>
    messages.some(({ role }) => role === "tool")
      ? undefined
      : { kind: "reply", toolCalls: [{ name: "look", input: {} }] },
  );

describe.skipIf(!hasPrometheus)("at one turn a minute", { timeout: 120_000 }, () => {
  test.each([401, 402, 404, 500])("a provider's %i pages within ten minutes", async (status) => {
    await using shop = await startShop();
    await shop.turns(HEALTHY_TURNS);
    shop.provider.always({ kind: "status", status });
    await shop.turns(MINUTES);
    // The turns follow each other within the minute for which a refused key is not tried again, so that provider gets one request.
    expect(await mismatches(shop.scrapes, pages("PlexusTurnsFail", "PlexusProviderFails"))).toBe(
      "",
    );
  });

  test("a provider's 503 pages within ten minutes, although the turns only wait for it", async () => {
    await using shop = await startShop();
    await shop.turns(HEALTHY_TURNS);
    shop.provider.always({ kind: "status", status: 503 });
    const chat = conversation(shop.caller, "shop", "waits");
    await chat.send("Hello").accepted;
    // A real outage has more attempts in ten minutes than these two.
    const failures = () => metric(shop.host, "plexus_llm_attempts_total", { outcome: "server" });
    await expect.poll(failures, { timeout: 20_000 }).toBeGreaterThan(1);
    await chat.stop();
    for (let n = 0; n < MINUTES; n++) await shop.scrape();
    expect(await mismatches(shop.scrapes, pages("PlexusProviderFails"))).toBe("");
  });

  test("turns that fail from a host's first scrape on page within ten minutes", async () => {
    await using shop = await startShop({
      instructions: () => Promise.reject(new Error("No database.")),
    });
    await shop.turns(MINUTES);
    expect(await mismatches(shop.scrapes, pages("PlexusTurnsFail"))).toBe("");
  });

  test("tool calls that begin to fail page within ten minutes", async () => {
    let isDown = false;
    const run = async () =>
      isDown ? Promise.reject(new Error("The database is down.")) : "Found.";
    const look = tool("look", { description: "Looks", input: z.object({}), run });
    await using shop = await startShop({ tools: [look] });
    callsLook(shop.provider);
    await shop.turns(HEALTHY_TURNS);
    isDown = true;
    await shop.turns(MINUTES);
    expect(await mismatches(shop.scrapes, pages("PlexusAllToolsFail"))).toBe("");
  });

  test("an assistant without a host pages, also through a monitor that has started since, until it is halted", async () => {
    await using shop = await startShop();
    await shop.turns(1);
    await shop.served.drain();
    const minutesWith = async (monitor: Mesh, line: string): Promise<void> => {
      await expect.poll(() => monitor.metrics.metrics(), { timeout: 20_000 }).toContain(line);
      for (let n = 0; n < MINUTES; n++) await shop.scrape({ monitor });
    };
    const none = 'plexus_agent_hosts{agent="assistant-shop"} 0';
    await minutesWith(shop.monitor, none);
    expect(await mismatches(shop.scrapes, pages("PlexusAgentWithoutHost"))).toBe("");

    const late = await meshes.join();
    monitorMesh(late);
    shop.scrapes.length = 0;
    await minutesWith(late, none);
    expect(await mismatches(shop.scrapes, pages("PlexusAgentWithoutHost"))).toBe("");

    await late.halt("assistant-shop");
    await minutesWith(late, 'plexus_agent_halted{agent="assistant-shop"} 1');
    expect(await mismatches(shop.scrapes, pages())).toBe("");
  });

  test("a healthy mesh raises no alert, neither at work nor idle", async () => {
    await using shop = await startShop();
    await shop.scrape();
    await shop.turns(HEALTHY_TURNS);
    await shop.scrape();
    shop.scrapes.push(...Array.from({ length: 50 }, () => shop.scrapes.at(-1)!));
    // The test's mesh does have a single broker.
    expect(
      await mismatches(shop.scrapes, {
        'max_over_time(ALERTS{alertname!="PlexusNoReplicas"}[1h])': [],
      }),
    ).toBe("");
  });
});
