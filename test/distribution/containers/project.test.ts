import { readFileSync } from "node:fs";
import { describe, expect, inject, test } from "vitest";
import { Project } from "../install/project.ts";
import { hasPrometheus } from "../../support/prometheus.ts";
import { freePort } from "../../support/free-port.ts";
import { buildBuilder } from "./builder-image.ts";
import { tool } from "./compose-tool.ts";
import { Container } from "./container.ts";
import { build } from "./images.ts";
import { OWN } from "./leftovers.ts";
import { buildPrometheus } from "./monitoring-images.ts";

const images = inject("images");

describe.skipIf(!images || !tool || !hasPrometheus)("a project of plexus init", () => {
  test("runs in containers, all of which Prometheus finds", async () => {
    using project = new Project();
    await project.init("--no-install");
    const [BUILDER, prometheus] = await Promise.all([
      buildBuilder(project, images!),
      buildPrometheus(images!),
    ]);
    const image = `${images!.base}-project`;
    await build(image, project.folder, "Dockerfile", { BUILDER, BASE: images!.base });
    await using starting = await Container.start({
      image,
      command: ["-e", "console.log('up'); setInterval(() => {}, 1_000)"],
      until: /^up/,
    });
    expect((await starting.stop(30)).code).toBe(128 + 15); // 128 + 9 if it had ignored SIGTERM
    const [nats, metrics] = [await freePort(), await freePort()];
    const local = readFileSync(project.path("compose.yaml"), "utf8")
      .replace("build: .", `image: ${image}`)
      .replace("nats:2.15.4-alpine", images!.nats)
      .replace("prom/prometheus", prometheus);
    project.write("compose.yaml", local.replace(":9090:", `:${metrics}:`));
    project.write(".env", `NATS_PORT=${nats}`);
    const [program, ...args] = tool!;
    const compose = (...more: string[]) =>
      project.run(
        program,
        ...args,
        "-f",
        "compose.yaml",
        "-p",
        OWN,
        "--profile",
        "metrics",
        ...more,
      );
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => void (await compose("down", "--volumes", "--timeout", "0")));
    await compose("up", "--detach", "--scale", "triage=2");

    const query = async (text: string): Promise<string | undefined> => {
      const answer = await fetch(`http://127.0.0.1:${metrics}/api/v1/query?query=${text}`);
      return ((await answer.json()) as { data: { result: { value: string[] }[] } }).data.result[0]
        ?.value[1];
    };
    const patiently = { timeout: 90_000, interval: 250 };
    await expect.poll(() => query("sum(plexus_connected)"), patiently).toBe("4"); // with the monitor
    await expect
      .poll(() => query('count(plexus_store_used_ratio{store="broker"})'), patiently)
      .toBe("1");
    expect(await (await fetch(`http://127.0.0.1:${metrics}/api/v1/rules`)).text()).toContain(
      "PlexusStoreFull",
    );
    const submit = ["task", "submit", "desk", "resolve", '{"text":"refund 20"}', "--wait"];
    const server = `--server=nats://127.0.0.1:${nats}`;
    expect(await project.run("node_modules/.bin/plexus", ...submit, server)).toContain(
      "refunded 20",
    );
    await expect
      .poll(
        () => query('sum(plexus_requests_total{agent="triage",side="client",outcome="ok"})'),
        patiently,
      )
      .toBe("1");
  }, 600_000);
});
