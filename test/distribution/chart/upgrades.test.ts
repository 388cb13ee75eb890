// What the chart refuses after it has looked at an installed release. A small server answers
// Helm's lookups in the place of Kubernetes.
import { once } from "node:events";
import { globSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { Project, helm, noHelm } from "./helm.ts";

const OPEN = '{ "port": 4222 }';
const SECURED = '{ "operator": "eyJ0", "port": 4222 }';

function resources(groupVersion: string, ...kinds: string[]) {
  const named = kinds.map((kind) => ({ kind, name: `${kind.toLowerCase()}s`, namespaced: true }));
  return { groupVersion, resources: named };
}

describe.skipIf(noHelm)("an upgrade", () => {
  const project = new Project();
  let open: string;
  let secured: string;

  afterAll(() => project[Symbol.dispose]());
  beforeAll(async () => {
    vi.stubEnv("KUBECACHEDIR", project.path("cache"));
    await project.plexus("auth", "init", "mesh.ts");
    ({ chart: open } = await project.render("--open"));
    ({ chart: secured } = await project.render());
    // Helm would ask the server for the schema of each object, so keep only the refusals.
    for (const file of globSync(project.path("chart-*", "templates", "*.yaml")))
      if (!file.endsWith("refusals.yaml")) rmSync(file);
  });

  /** Renders a chart as an upgrade of a release whose brokers have this configuration. */
  async function upgrade(chart: string, installed: string): Promise<string> {
    const config = { apiVersion: "v1", kind: "ConfigMap", data: { "nats.conf": installed } };
    const answers: Record<string, object> = {
      "/version": { major: "1", minor: "34", gitVersion: "v1.34.0" },
      "/api": { versions: ["v1"] },
      "/apis": { groups: [] },
      "/api/v1": resources("v1", "ConfigMap", "PersistentVolumeClaim"),
      "/apis/apps/v1": resources("apps/v1", "StatefulSet"),
      "/api/v1/namespaces/prod/configmaps/shop-nats-config": config,
    };
    await using server = createServer(({ url = "" }, response) => {
      const answer = answers[url.split("?")[0]!];
      response.writeHead(answer ? 200 : 404, { "content-type": "application/json" });
      response.end(JSON.stringify(answer));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    const kubeconfig = project.write("kubeconfig", "");
    const cluster = [`--kube-apiserver=http://127.0.0.1:${port}`, `--kubeconfig=${kubeconfig}`];
    const how = ["--namespace=prod", "--is-upgrade", "--dry-run=server"];
    return await helm("template", "shop", chart, ...how, ...cluster);
  }

  test("does not move a release to another account, and names the step", async () => {
    await expect(upgrade(secured, OPEN)).rejects.toThrow(/shop is open.*render with --open/);
    await expect(upgrade(open, SECURED)).rejects.toThrow(/shop is secured.*without --open/);
  });

  test("leaves an open release open, and a secured one secured", async () => {
    await expect(upgrade(open, OPEN)).resolves.toBeDefined();
    await expect(upgrade(secured, SECURED)).resolves.toBeDefined();
  });
});
