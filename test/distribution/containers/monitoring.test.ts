import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "@plexus/mesh";
import { describe, expect, inject, test } from "vitest";
import { Analyst } from "../../../deploy/agents/contract.ts";
import { Project, root } from "../install/project.ts";
import { silent } from "../../support/mesh.ts";
import { hasDebian } from "../../support/prometheus.ts";
import { freePort } from "../../support/free-port.ts";
import { sized } from "../../support/size.ts";
import { composeWith, tool } from "./compose-tool.ts";
import { buildAlertmanager, buildPrometheus } from "./monitoring-images.ts";

const images = inject("images");
const PATIENTLY = { timeout: 90_000, interval: 500 };
/** All of the profile but Grafana, of which neither Debian nor npm has a build. */
const SERVICES = ["nats-1", "nats-2", "nats-3", "monitor", "console", "prometheus", "alertmanager"];

interface Series {
  readonly metric: Record<string, string>;
  readonly value: [number, string];
}

/** A file for Compose that gives Prometheus the configuration of deploy/, with other intervals than its 15 s. */
function withIntervals(scratch: Project, interval: string): string {
  cpSync(join(root, "deploy", "monitoring"), scratch.path("monitoring"), { recursive: true });
  const config = readFileSync(scratch.path("monitoring", "prometheus.yml"), "utf8");
  scratch.write(
    "monitoring/prometheus.yml",
    config.replaceAll("_interval: 15s", `_interval: ${interval}`),
  );
  const volumes = [`${scratch.path("monitoring")}:/etc/prometheus:ro`];
  scratch.write("compose.json", JSON.stringify({ services: { prometheus: { volumes } } }));
  return scratch.path("compose.json");
}

describe.skipIf(!images || !tool || !hasDebian)(
  "the profile monitoring of deploy/compose.yaml",
  () => {
    test("notices a queue without a host, finds Alertmanager, and lets a token into the console", async () => {
      const ports = {
        nats: await freePort(),
        console: await freePort(),
        prometheus: await freePort(),
      };
      using scratch = new Project();
      const compose = composeWith(
        {
          COMPOSE_PROFILES: "monitoring",
          PLEXUS_IMAGE: images!.plexus,
          PLEXUS_GATEWAY_IMAGE: images!.gateway,
          NATS_IMAGE: images!.nats,
          PROMETHEUS_IMAGE: await buildPrometheus(images!),
          ALERTMANAGER_IMAGE: await buildAlertmanager(images!),
          NATS_PORT: String(ports.nats),
          CONSOLE_PORT: String(ports.console),
          PROMETHEUS_PORT: String(ports.prometheus),
          ALERTMANAGER_PORT: String(await freePort()),
        },
        withIntervals(scratch, sized("3s", "15s")),
      );
      await using stack = new AsyncDisposableStack();
      stack.defer(async () => void (await compose("down", "--volumes", "--timeout", "0")));
      await compose("up", "--detach", "--no-build", ...SERVICES);
      await using mesh = await connect({
        servers: `nats://127.0.0.1:${ports.nats}`,
        http: false,
        log: silent,
      });
      await mesh.submit(Analyst, "study", { symbol: "SPX", closes: [100, 104] });

      const issued = await compose(
        "run",
        "--rm",
        "-T",
        "cli",
        "token",
        "issue",
        "me",
        "--scope",
        "console:write",
      );
      const token = /pxa_\S+/.exec(issued)![0];
      const session = async (headers: Record<string, string>) => {
        const url = `http://127.0.0.1:${ports.console}/console/api/session`;
        const all = { "content-type": "application/json", ...headers };
        return (await fetch(url, { method: "POST", headers: all, body: "{}" })).status;
      };
      await expect.poll(() => session({ authorization: `Bearer ${token}` }), PATIENTLY).toBe(200);
      expect(await session({})).toBe(401);

      const ask = async <T>(path: string): Promise<T> => {
        const response = await fetch(`http://127.0.0.1:${ports.prometheus}/api/v1/${path}`);
        return ((await response.json()) as { data: T }).data;
      };
      const labels = async (query: string, label: string): Promise<string[]> => {
        const { result } = await ask<{ result: Series[] }>(
          `query?${new URLSearchParams({ query }).toString()}`,
        );
        return result.map(({ metric }) => metric[label]!).toSorted();
      };
      await expect.poll(() => labels("up == 1", "job"), PATIENTLY).toEqual(["console", "monitor"]);
      await expect
        .poll(() => labels('ALERTS{alertname="PlexusQueueWithoutHost"}', "agent"), PATIENTLY)
        .toEqual(["analyst"]);
      await expect
        .poll(() => ask("alertmanagers"), PATIENTLY)
        .toMatchObject({
          activeAlertmanagers: [{ url: "http://alertmanager:9093/api/v2/alerts" }],
        });
      await expect
        .poll(() => compose("logs", "alertmanager"), PATIENTLY)
        .toContain("Completed loading of configuration file");
    }, 400_000);
  },
);
