import { join } from "node:path";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { Project, root } from "./project.ts";

/** Dependencies for models, the gateway, schedules, JSON Schema and the command line. */
const ON_DEMAND =
  /node_modules\/(?:@(?:ai-sdk|a2a-js|cfworker|grpc|hono|modelcontextprotocol|pydantic)|commander|croner|hono|jose|minisearch|opossum|yaml)\//;

const PATHS = ["dist/lib/index.js", "node_modules/zod/index.js"].map((path) => join(root, path));
const RECORD_URLS = `import { registerHooks } from "node:module";
  const urls = [];
  registerHooks({ load: (url, context, next) => (urls.push(url), next(url, context)) });`;

test("importing the built package loads a few files of its own", async () => {
  using project = new Project();
  project.write(
    "main.mjs",
    `${RECORD_URLS}
    await import(process.argv[2]);
    console.log(JSON.stringify(urls));`,
  );
  const urls = JSON.parse(await project.run("node", "main.mjs", ...PATHS)) as string[];

  const files = urls
    .filter((url) => url.startsWith("file:") && !url.includes("/node_modules/"))
    .map((url) => url.replace(/.*\/dist\/lib\//, "").replace(/-[\w-]{8}\.js$/, ""));
  expect(files.toSorted()).toEqual([
    "bundled-require.js",
    "core",
    "index.js",
    "mesh",
    "mesh-shared",
  ]);
});

test("a connection's metrics are a registry of the application's own prom-client", async () => {
  await using broker = await startBroker();
  using project = new Project();
  project.write(
    "main.mjs",
    `const { connect } = await import(process.argv[2]);
    const mesh = await connect({ servers: "${broker.url}" });
    const { Registry } = await import(process.argv[4]);
    console.log(mesh.metrics instanceof Registry);
    await mesh.close();`,
  );
  const promClient = join(root, "node_modules/prom-client/index.js");
  expect(await project.run("node", "main.mjs", ...PATHS, promClient)).toBe("true\n");
});

test("an agent of the built package logs and serves metrics, and loads only what it needs", async () => {
  await using broker = await startBroker();
  using project = new Project();
  const port = await freePort();
  project.write(
    "main.mjs",
    `${RECORD_URLS}
    const { agent, connect } = await import(process.argv[2]);
    const { z } = await import(process.argv[3]);
    const mesh = await connect({ servers: "${broker.url}", http: { port: ${port} } });
    const echo = { input: z.string(), output: z.string() };
    await mesh.host(agent("echo", { capabilities: { echo } }), { echo: (text) => text });
    mesh.log.warn({ err: new Error("logged") }, "a line");
    const builtins = process.moduleLoadList.join(" ");
    const metrics = await (await fetch("http://127.0.0.1:${port}/metrics")).text();
    console.log(JSON.stringify({ urls, builtins, metrics }));
    await mesh.close();`,
  );
  const { urls, builtins, metrics } = JSON.parse(
    await project.run("node", "main.mjs", ...PATHS),
  ) as { urls: string[]; builtins: string; metrics: string };

  expect(metrics).toMatch(/^plexus_.*^process_cpu_seconds_total/ms);
  expect(builtins).not.toMatch(/NativeModule sqlite\b|undici/);
  expect(urls.join()).toContain("node_modules/@nats-io/transport-node/");
  expect(urls.filter((url) => ON_DEMAND.test(url))).toEqual([]);
});
