import { cpSync } from "node:fs";
import { connect } from "@plexus/mesh";
import { startBroker, type Broker } from "@plexus/testing";
import type { IStatefulSet } from "kubernetes-models/apps/v1";
import type { IConfigMap, ISecret } from "kubernetes-models/v1";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { silent } from "../../support/mesh.ts";
import { Project, expanded, find, namesOf, noHelm, type Manifest } from "./helm.ts";

/** The folder or the archive of the NATS chart that Chart.yaml names. */
const NATS_CHART = process.env["PLEXUS_NATS_CHART"] ?? "";
const SOON = { timeout: 30_000 };

const passwordIn = (all: Manifest[]) =>
  atob(find<ISecret>(all, "Secret", "shop-nats-routes").data!["password"]!);

/** How many other brokers have a route to this one. */
async function peersOf({ monitorUrl }: Broker): Promise<number> {
  const { routes } = (await (await fetch(`${monitorUrl}/routez`)).json()) as {
    routes: { remote_name?: string }[];
  };
  return new Set(routes.flatMap((one) => one.remote_name || [])).size;
}

describe.skipIf(noHelm)("the brokers' routes", () => {
  const project = new Project();
  let chart: string;

  afterEach(() => void vi.unstubAllEnvs());
  afterAll(() => project[Symbol.dispose]());
  beforeAll(async () => void ({ chart } = await project.render("--open")));

  test("get a random password, unless the user makes the Secret", async () => {
    const [one, other] = [await project.template(chart), await project.template(chart)];
    expect(passwordIn(one)).toMatch(/^[a-zA-Z0-9]{48}$/);
    expect(passwordIn(one)).not.toBe(passwordIn(other));
    const own = await project.template(chart, { routes: { createSecret: false } });
    expect(namesOf(own, "Secret")).toEqual([]);
  });

  test("cannot be replaced without their login", async () => {
    const nats = { config: { cluster: { merge: { routes: ["nats://other:6222"] } } } };
    await expect(project.template(chart, { nats })).rejects.toThrow("would refuse each other");
  });

  test.skipIf(!NATS_CHART)(
    "keep a cluster together while it gets the password, and then admit no broker without it",
    { timeout: 120_000 },
    async () => {
      const { chart: whole } = await project.render("--open");
      const target = NATS_CHART.endsWith(".tgz") ? "nats.tgz" : "nats";
      cpSync(NATS_CHART, `${whole}/charts/${target}`, { recursive: true });
      const all = await project.template(whole);
      const ports = [await freePort(), await freePort(), await freePort(), await freePort()];
      const { containers } = find<IStatefulSet>(all, "StatefulSet", "shop-nats").spec!.template
        .spec!;
      const env: Record<string, string> = {};
      for (const { name, value, valueFrom } of containers[0]!.env!) {
        const isSecret = valueFrom?.secretKeyRef?.name === "shop-nats-routes";
        env[name] = isSecret ? passwordIn(all) : expanded(value ?? "", env);
        const local = (_: string, at: string) => `127.0.0.1:${ports[Number(at)]}`;
        vi.stubEnv(name, env[name].replaceAll(/shop-nats-(\d)\.shop-nats-headless:6222/g, local));
      }
      const file = find<IConfigMap>(all, "ConfigMap", "shop-nats-config").data!["nats.conf"]!;
      expect(file).not.toContain(passwordIn(all));
      const [closed] = /"cluster": \{.*?\}/s.exec(file)!;
      const routes = ports.slice(0, 3).map((port) => `nats://127.0.0.1:${port}`);
      const open = `cluster { name: shop-nats, no_advertise: true, "port": 6222, routes: ${JSON.stringify(routes)} }`;

      await using stack = new AsyncDisposableStack();
      const start = async (at: number, block: string) =>
        stack.use(
          await startBroker({
            serverName: `shop-nats-${at}`,
            storeDir: project.path(`store-${at}`),
            jetstream: at < 3,
            config: block.replace('"port": 6222', `listen: "127.0.0.1:${ports[at]}"`),
          }),
        );
      const brokers = await Promise.all([0, 1, 2].map((at) => start(at, open)));
      const write = async (broker: Broker) => {
        await expect.poll(() => Promise.all(brokers.map(peersOf)), SOON).toEqual([2, 2, 2]);
        for (const { monitorUrl } of brokers)
          await expect.poll(async () => (await fetch(`${monitorUrl}/healthz`)).ok, SOON).toBe(true);
        await using mesh = await connect({ servers: broker.url, http: false, log: silent });
        return await mesh.bucket("notes").put("one", 1);
      };
      let revision = await write(brokers[0]!);
      for (const at of [2, 1, 0]) {
        await brokers[at]![Symbol.asyncDispose]();
        brokers[at] = await start(at, closed);
        expect(await write(brokers[at])).toBe(++revision);
      }

      const stranger = await start(3, open);
      await expect.poll(() => stranger.log(), SOON).toContain("Authorization Violation");
      expect(await Promise.all(brokers.map(peersOf))).toEqual([2, 2, 2]);
    },
  );
});
