import { existsSync, mkdirSync, readFileSync, readdirSync } from "node:fs";
import { afterAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { renderCommand } from "../../../packages/cli/src/deploy/render.ts";
import { UsageError } from "../../../packages/cli/src/terminal/exit-codes.ts";
import { Project } from "./helm.ts";

const project = new Project();
afterAll(() => project[Symbol.dispose]());

const render = (...args: string[]) =>
  project.plexus("deploy", "render", "--image", "shop:1", "--open", ...args);
const read = (...path: string[]): unknown => parse(readFileSync(project.path(...path), "utf8"));
const module = "./echo.ts";

describe("plexus deploy render", () => {
  test("replaces its own chart, and takes the NATS chart out for brokers of your own", async () => {
    const { stdout } = await render();
    expect(stdout).toContain(
      "helm dependency update ./chart\n  helm upgrade --install shop ./chart",
    );
    expect(read("chart", "Chart.yaml")).toMatchObject({ dependencies: [{ name: "nats" }] });
    mkdirSync(project.path("chart", "charts"));
    project.write("chart/charts/nats-2.14.2.tgz", "");
    project.write("chart/templates/ingress.yaml", "");

    const again = await render("--brokers", "tls://a:4222", "--scaler", "keda", "--no-gateway");
    expect(again.stderr).toContain("PLEXUS_MAX_FILE_STORE");
    expect(again.stdout).not.toContain("dependency");
    expect(read("chart", "Chart.yaml")).not.toHaveProperty("dependencies");
    expect(readdirSync(project.path("chart", "charts"))).toEqual([]);
    expect(existsSync(project.path("chart", "templates", "ingress.yaml"))).toBe(true);
    expect(read("chart", "values.yaml")).toMatchObject({
      brokers: "tls://a:4222",
      nats: { enabled: false },
      gateway: { enabled: false },
      agents: { Night_Clerk: { keda: { min: 2, max: 8, backlog: 20, agents: ["clerk"] } } },
    });
  });

  test("leaves out all variables, and says what may be wrong", async () => {
    const env = { PLEXUS_PASSWORD: "hunter2", MAIL: "smtp://a:b@c", TONE: "warm" };
    const file = project.meshFile({ agents: { a: { module, env, scale: { max: 3 } } } });
    const { chart, notes } = await project.render(file, "--open", "--scaler", "hpa");
    expect(notes.join("\n")).toMatch(/probes: false[^]*left out MAIL, TONE\./);
    expect(parse(readFileSync(`${chart}/values.yaml`, "utf8"))).toHaveProperty("agents.a", {
      module: "echo.ts",
      hpa: { min: 1, max: 3, cpu: 70, downAfterSeconds: 60 },
      pod: { env: { PLEXUS_END_ON_DRAIN: "1" } },
    });
  });

  const one = { agents: { a: { module } } };
  const scaled = { agents: { a: { module, scale: { min: 0, max: 2 } } } };
  test.each<[string, object, string[]]>([
    ["A_b and a-b would both be", { agents: { A_b: { module }, "a-b": { module } } }, ["--open"]],
    ["at most 63 characters", { agents: { ["a".repeat(51)]: { module } } }, ["--open"]],
    ["cannot name a release", { ...one, mesh: "7up" }, ["--open"]],
    ["has no callers", { ...one, gateway: {} }, ["--open"]],
    ["an HPA cannot start", scaled, ["--open", "--scaler", "hpa"]],
    ["scale.target.backlog", scaled, ["--open", "--scaler", "keda"]],
    ["not in the image", one, ["--open", "--context", "elsewhere"]],
    ["holds a login", one, ["--brokers", "nats://a:b@c"]],
    ["plexus auth init", one, ["--dir", project.path("none")]],
    ["pass --open", one, ["--dir", project.path("none")]],
    ["needs a role for agents.a", one, ["--brokers", "nats://a"]],
    ["holds something other", one, ["--open", "--out", project.folder]],
  ])("refuses and writes nothing: %s", async (message, definition, args) => {
    const file = project.path(project.meshFile(definition));
    const words = [file, "--image", "shop:1", "--out", project.path("refused"), ...args];
    const refused = renderCommand().parseAsync(words, { from: "user" });
    await expect(refused).rejects.toThrow(message);
    await expect(refused).rejects.toBeInstanceOf(UsageError);
    expect(["refused", "values.yaml"].filter((name) => existsSync(project.path(name)))).toEqual([]);
  });
});
