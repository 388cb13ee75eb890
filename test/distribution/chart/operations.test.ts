import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { INetworkPolicy } from "kubernetes-models/networking.k8s.io/v1";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { prometheusProgram } from "../../support/prometheus.ts";
import { Project, find, helm, namesOf, noHelm, podOf, root } from "./helm.ts";

const serviceMonitor = { enabled: true };
const read = (folder: string) => readFileSync(join(root, "deploy", folder, "rules.yml"), "utf8");

test("the chart's rules are those of deploy/monitoring, as `node deploy/monitoring/dashboards.ts` copies them", () => {
  expect(read("chart")).toBe(read("monitoring"));
});

describe.skipIf(noHelm)("the chart of a mesh without a retention", () => {
  let project: Project;
  let chart: string;

  afterAll(() => project[Symbol.dispose]());
  beforeAll(async () => {
    project = new Project();
    ({ chart } = await project.render(
      project.meshFile({ mesh: "shop", agents: { echo: { module: "./echo.ts" } } }),
      "--open",
    ));
  });

  test("deletes nothing, and makes no rules where the cluster may not know their kind", async () => {
    const all = await project.template(chart);
    expect(namesOf(all, "Deployment")).not.toContain("shop-pruner");
    expect(namesOf(all, "PrometheusRule")).toEqual([]);
    const kinds = "--api-versions=monitoring.coreos.com/v1/ServiceMonitor";
    expect(
      await helm("template", "shop", chart, "--set=serviceMonitor.enabled=true", kinds),
    ).not.toContain("PrometheusRule");
  });

  test("alerts about its own namespace and mesh only", async () => {
    const all = await project.template(chart, {
      serviceMonitor,
      alerts: { without: ["PlexusDisconnected"] },
    });
    const { spec } = find<{ spec: object }>(all, "PrometheusRule", "shop-alerts");
    const own = 'namespace="prod",mesh="shop"';
    const places = [own, 'namespace="test",mesh="shop"', 'namespace="prod",mesh="bank"'];
    const input_series = places.flatMap((place) =>
      Object.entries({
        up: 0,
        plexus_connected: 0,
        plexus_task_backlog: 4,
        plexus_task_hosts: 0,
      }).map(([name, value]) => ({ series: `${name}{${place}}`, values: `${value}+0x9` })),
    );
    const exp_samples = ["TargetDown", "QueueWithoutHost", "MonitorDown"].map((name) => ({
      labels: `{alertname="Plexus${name}",${own}}`,
      value: 1,
    }));
    const expr = "count by (alertname, namespace, mesh) (ALERTS)";
    const tests = [
      { interval: "1m", input_series, promql_expr_test: [{ expr, eval_time: "8m", exp_samples }] },
    ];
    const rule_files = [project.write("rules.yml", JSON.stringify(spec))];
    const file = project.write("rules.test.yml", JSON.stringify({ rule_files, tests }));
    const { stdout } = await promisify(execFile)(await prometheusProgram("promtool"), [
      "test",
      "rules",
      file,
    ]);
    expect(stdout).toContain("SUCCESS");
    await expect(
      project.template(chart, { serviceMonitor, alerts: { without: ["Typo"] } }),
    ).rejects.toThrow("no such alert");
  });

  test.each([
    [{}, "20Gi"],
    [{ fileStore: { maxSize: "15G" } }, "15G"],
    [{ merge: { max_file_store: "<< 5GB >>" } }, "5GB"],
    [{ merge: { max_file_store: 5e9 } }, "5000000000"],
    [{ fileStore: { pvc: { enabled: false } } }, undefined],
  ])("tells the monitor the limit of brokers with %j", async (jetstream, limit) => {
    const all = await project.template(chart, { nats: { config: { jetstream } } });
    const { env = [] } = podOf(all, "shop-monitor").container;
    expect(env.find(({ name }) => name === "PLEXUS_MAX_FILE_STORE")?.value).toBe(limit);
  });

  test("lets a canary and the stable pods watch each other", async () => {
    const agents = { next: { module: "echo.ts" }, feed: { module: "feed.ts", probes: false } };
    const all = await project.template(chart, { agents, networkPolicy: { restrictEgress: true } });
    const values = ["agent-echo", "agent-next"];
    const podSelector = {
      matchLabels: { "app.kubernetes.io/name": "plexus", "app.kubernetes.io/instance": "shop" },
      matchExpressions: [{ key: "app.kubernetes.io/component", operator: "In", values }],
    };
    for (const name of values) {
      const { ingress, egress } = find<INetworkPolicy>(all, "NetworkPolicy", `shop-${name}`).spec!;
      expect(ingress).toContainEqual({ from: [{ podSelector }], ports: [{ port: 8080 }] });
      expect(egress).toContainEqual({ to: [{ podSelector }], ports: [{ port: 8080 }] });
    }
  });
});
