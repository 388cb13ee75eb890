import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, type BrokerConfig } from "@plexus/testing";
import type { IRole } from "kubernetes-models/rbac.authorization.k8s.io/v1";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { Authority } from "../../../packages/ops/src/authority/authority.ts";
import { Project, find, namesOf, noHelm } from "./helm.ts";
import { startPod, type Pod } from "./pod.ts";

/** Stands in for the API server: it keeps one number, and allows what the Role allows. */
async function startScaleServer({ rules = [] }: IRole) {
  const scale = { metadata: { resourceVersion: "1" }, spec: { replicas: 1 } };
  const allowed = new Set(
    rules.flatMap(({ verbs, resourceNames = [] }) =>
      verbs.flatMap((verb) =>
        resourceNames.map(
          (name) => `${verb.toUpperCase()} /apis/apps/v1/namespaces/prod/deployments/${name}/scale`,
        ),
      ),
    ),
  );
  const server = createServer((request, response) => {
    response.setHeader("content-type", "application/json");
    if (!allowed.has(`${request.method} ${request.url}`)) response.writeHead(403).end("{}");
    else if (request.method === "GET") response.end(JSON.stringify(scale));
    else
      void json(request).then((patch) => response.end(JSON.stringify(Object.assign(scale, patch))));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    scale,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

describe.skipIf(noHelm)("the containers of a secured mesh, as processes", () => {
  const stack = new AsyncDisposableStack();
  const pods = new Map<string, Pod>();
  const pod = (name: string) => pods.get(`shop-${name}`)!;
  const metrics = async (name: string) =>
    (await fetch(`${pod(name).url("metrics")}/metrics`)).text();
  const post = (name: string, path: string, body: unknown, login: object) =>
    fetch(pod(name).url("http") + path, {
      method: "POST",
      headers: { "content-type": "application/json", ...login },
      body: JSON.stringify(body),
    });
  let scale: { spec: { replicas: number } };
  let admin: Mesh;
  let authorization: string;

  afterAll(() => stack.disposeAsync());
  beforeAll(async () => {
    const project = stack.use(new Project());
    const plexus = async (...args: string[]) => {
      const { code, stderr } = await project.plexus(...args);
      if (code !== 0) throw new Error(stderr);
    };
    await plexus("auth", "init", "mesh.ts");
    const { chart, next } = await project.render();
    const env = { GREETING: "$(PLEXUS_MESH) {{ .Release.Name }}" };
    const manifests = await project.template(chart, { agents: { echo: { pod: { env } } } });

    const { nats } = parse(readFileSync(`${chart}/values.yaml`, "utf8")) as {
      nats: { config: { merge: BrokerConfig } };
    };
    const config = JSON.stringify(nats.config.merge).replace('"/data/', `"${project.folder}/`);
    const servers = stack.use(
      await startBroker({ config: JSON.parse(config) as BrokerConfig }),
    ).url;

    // The steps that the command has printed.
    const authority = new Authority(project.path(".plexus", "auth"));
    const secrets = new Map<string, Record<string, string>>();
    for (const step of next) {
      const [, name, role] = /^plexus auth issue (\S+) --role (\S+)/.exec(step) ?? [];
      if (name) await authority.issue(name, role!, { ttl: "1h" });
      const [, secret, key, file] = /secret generic (\S+) --from-file (\S+)=(\S+)/.exec(step) ?? [];
      if (secret) secrets.set(secret, { [key!]: file! });
    }
    await plexus("auth", "push", "--server", servers);

    const api = stack.use(await startScaleServer(find(manifests, "Role", "shop-autoscaler")));
    ({ scale } = api);
    for (const name of namesOf(manifests, "Deployment")) {
      const more = name === "shop-autoscaler" ? ["--kube-api", api.url] : [];
      pods.set(name, await startPod({ project, manifests, servers, secrets }, name, more));
      stack.use(pods.get(name)!.process);
    }
    const creds = project.path(secrets.get("shop-provisioner-creds")!["plexus.creds"]!);
    admin = stack.use(await connect({ servers, creds, mesh: "shop", http: false }));
    const scopes = ["console:write", "call:echo.*"];
    authorization = `Bearer ${(await admin.tokens.issue({ subject: "ada", scopes })).token}`;
  });

  test("start, and answer their probes", async () => {
    await pod("agent-feed").process.waitForLine("published", 90_000);
    await pod("provisioner").process.waitForLine("has the streams of", 90_000);
    await pod("pruner").process.waitForLine("shop-results", 90_000);
    expect(pods.size).toBe(10);
    for (const { name, probe, process } of pods.values()) {
      const wanted = /feed|provisioner|pruner/.test(name) ? [] : [200, 200, 200];
      await expect
        .poll(() => probe().catch(() => process.stderr()), {
          message: name,
          timeout: 60_000,
          interval: 100,
        })
        .toEqual(wanted);
    }
  });

  test("an agent gets its arguments and variables, and answers through the gateway", async () => {
    await expect
      .poll(async () =>
        (await post("gateway", "/agents/echo/surroundings", null, { authorization })).json(),
      )
      .toEqual(["$(PLEXUS_MESH) {{ .Release.Name }}", "no", "a: b"]);
  });

  test("an agent registers with the node and the zone of its pod", async () => {
    await expect
      .poll(() => admin.agents("echo"))
      .toMatchObject([{ place: { host: "node-1", zone: "zone-a" } }]);
  });

  test("the console admits a session token, and no stranger", async () => {
    const path = "/console/api/agents/list";
    expect((await post("console", path, {}, {})).status).toBe(401);
    await expect
      .poll(async () => (await post("console", path, {}, { authorization })).text())
      .toContain("workflow-order");
  });

  test("the autoscaler sizes its Deployment within its Role", async () => {
    await expect.poll(() => scale.spec.replicas).toBe(2);
  });

  test("the monitor serves what KEDA's query reads, and the gateway its metrics", async () => {
    await expect.poll(() => metrics("monitor")).toContain('plexus_monitor_up{source="queues"} 1');
    await expect.poll(() => metrics("monitor")).toMatch(/used_ratio\{store="broker"\} (?!0\n)/);
    for (const name of ["monitor", "gateway", "console", "autoscaler"])
      expect(await metrics(name)).toContain('plexus_unready{reason="unregistered"} 0');
    expect(await metrics("gateway")).toContain("plexus_gateway_requests_total");
  });

  test("all end in order on SIGTERM", async () => {
    const ends = [...pods.values()].map(async ({ name, process }) => [
      name,
      (await process.kill("SIGTERM")).code,
    ]);
    // The plexus command ends with 130 after a signal.
    const orderly = expect.toBeOneOf([0, 130]);
    expect(await Promise.all(ends)).toEqual([...pods.keys()].map((name) => [name, orderly]));
  });
});
