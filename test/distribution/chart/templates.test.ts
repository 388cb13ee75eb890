import { spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import type { IDeployment } from "kubernetes-models/apps/v1";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { templateFiles } from "../../../packages/cli/src/init/template.ts";
import { Project, find, namesOf, noHelm, podOf, root } from "./helm.ts";

type Services = Record<string, { command: string[]; deploy?: { replicas: number } }>;

/** The manifests of a template's mesh file and values, and the services of its Compose file. */
async function rendered(template: string) {
  using project = new Project();
  const files = templateFiles(root, template);
  for (const folder of ["agents", "service"]) mkdirSync(project.path(folder));
  for (const [path, text] of files)
    if (/^(agents\/)?[\w-]+\.ts$|^service\/.*\.json$/.test(path)) project.write(path, text);
  await project.plexus("auth", "init", "mesh.ts");
  const { chart } = await project.render("--release", "shop");
  const all = await project.template(chart, parse(files.get("production/values.yaml")!) as object);
  const compose = parse(files.get("compose.production.yaml")!, { merge: true }) as {
    services: Services;
  };
  return { all, services: compose.services };
}

describe.skipIf(noHelm)("a template's values for the chart", () => {
  test.each([
    ["tickets", ["customer", "replies", "triage"], "triage"],
    ["python", ["desk"], "desk"],
  ])("run what the Compose file of %s runs", async (template, agents, withModel) => {
    const { all, services } = await rendered(template);
    const own = [...agents.map((name) => `agent-${name}`), "monitor", "provisioner", "pruner"];
    expect(namesOf(all, "Deployment")).toEqual(own.map((name) => `shop-${name}`));
    for (const name of agents) {
      const { command, deploy } = services[name]!;
      const { container } = podOf(all, `shop-agent-${name}`);
      const meshFile = template === "python" ? ["--mesh-file", "mesh.ts"] : [];
      expect(container.args).toEqual([...command, ...meshFile]);
      expect(container.env!.map((one) => one.name)).not.toContain("SERVICE_SECRET");
      expect(container.envFrom !== undefined).toBe(name === withModel);
      const { spec } = find<IDeployment>(all, "Deployment", `shop-agent-${name}`);
      expect(spec!.replicas).toBe(deploy?.replicas ?? 1);
    }
  });
});

test.each(["--namespace=other", "--kube-context=other", "--dry-run", "--dry-run=server"])(
  "kubernetes.sh refuses %s, which only Helm would follow, before it runs any program",
  (option) => {
    const script = templateFiles(root, "tickets").get("production/kubernetes.sh")!;
    const args = ["-c", script, "kubernetes.sh", "shop", "shop:1", option];
    const { status, stderr } = spawnSync("/bin/sh", args, { encoding: "utf8", env: { PATH: "" } });
    expect([status, stderr]).toEqual([2, expect.stringContaining(`Leave out ${option}`)]);
  },
);
