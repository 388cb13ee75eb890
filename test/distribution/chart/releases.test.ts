// The page's commands, in projects with the packed package, against a real API server and the
// official NATS chart. The test does the work of the nodes and of the storage driver.
import { chmodSync, existsSync, readFileSync, renameSync, rmSync } from "node:fs";
import { delimiter, join } from "node:path";
import { startCluster, type BrokerConfig } from "@plexus/testing";
import type { IConfigMap, IPersistentVolumeClaim, IPod, ISecret } from "kubernetes-models/v1";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { startProcess } from "../../support/processes.ts";
import { PYTHON_ENV, noPython } from "../../support/python.ts";
import { Project, env } from "../install/project.ts";
import { KUBERNETES_BIN, startControlPlane, type ControlPlane } from "./control-plane.ts";
import { HELM, namesOf, podOf, root, type Manifest } from "./helm.ts";
import { startPod, type Pod } from "./pod.ts";

/** The folder or the archive of the NATS chart that Chart.yaml names. */
const NATS_CHART = process.env["PLEXUS_NATS_CHART"] ?? "";
const SLOW = { timeout: 600_000 };
const SOON = { timeout: 180_000, interval: 500 };

/** Without nodes, no rollout ends and no port can be forwarded. All else is the real program. */
const TOOLS = {
  kubectl: `case $1 in
    rollout) exec "${KUBERNETES_BIN}/kubectl" "$@" --watch=false ;;
    port-forward) until [ -f broker ]; do sleep 1; done; echo "Forwarding from $(cat broker) -> 4222"; exec sleep 600 ;;
    *) exec "${KUBERNETES_BIN}/kubectl" "$@" ;;
  esac`,
  helm: `[ "$1" = dependency ] || exec "${HELM}" "$@"
  mkdir -p "$3/charts" && cp -R "${NATS_CHART}" "$3/charts/"`,
};

const page = readFileSync(join(root, "docs", "operating", "kubernetes.md"), "utf8");
/** The lines of the page's block of commands that holds these words. */
const commands = (words: string) =>
  [...page.matchAll(/```sh\n(.*?)\n```/gs)]
    .map(([, block]) => block!)
    .find((block) => block.includes(words))!
    .split("\n");

let plane: ControlPlane;

/** A project of a template, installed as the release `name`, with its brokers and pods as processes. */
async function release(stack: AsyncDisposableStack, template: string, name: string) {
  const project = stack.use(new Project());
  await project.init("--template", template);
  for (const [tool, script] of Object.entries(TOOLS)) {
    project.write(`tools/${tool}`, `#!/bin/sh\n${script}\n`);
    chmodSync(project.path("tools", tool), 0o755);
  }
  const PATH = project.path("tools") + delimiter + env.PATH;
  const shell = async (line: string) => {
    const options = { cwd: project.folder, env: { ...env, ...plane.env, PATH } };
    const command = ["sh", "-ec", line.replaceAll("shop", name)];
    const { code, stdout, stderr } = await stack.use(startProcess(command, options)).result;
    if (code !== 0) throw new Error(stderr + stdout);
    return stdout;
  };
  const config = async () =>
    (await plane.list<IConfigMap>("configmap", name))[0]?.data!["nats.conf"] ?? "";

  const [, secret, deploy] = commands("--from-literal");
  await shell(`kubectl delete secret model-keys --ignore-not-found; ${secret}`);
  const deployed = shell(deploy!);
  await Promise.race([deployed, vi.waitUntil(config, SOON)]);

  // The ConfigMap is JSON, apart from sizes and variables. Addresses and folders are this machine's.
  const json = (await config()).replaceAll(/: (\d+Gi|\$\w+)/g, ': "$1"');
  const { operator, system_account, resolver, resolver_preload } = JSON.parse(json) as Record<
    "operator" | "system_account" | "resolver" | "resolver_preload",
    BrokerConfig
  >;
  const cluster = stack.use(
    await startCluster({
      config: (index) => ({
        operator,
        system_account,
        resolver_preload,
        resolver: { ...resolver, dir: project.path(`accounts-${index}`) },
      }),
    }),
  );
  project.write("broker", new URL(cluster.urls[0]!).host);
  await deployed;

  const all = await plane.kubectl("get", "secrets", "--field-selector=type=Opaque", "-ojson");
  const secrets = new Map<string, Record<string, string>>();
  for (const { metadata, data } of (JSON.parse(all) as { items: ISecret[] }).items) {
    const file = `secrets/${metadata!.name}`;
    project.write(file, atob(data!["plexus.creds"] ?? ""));
    secrets.set(metadata!.name!, { "plexus.creds": file });
  }
  const manifests = await plane.list<Manifest>("deployments", name);
  const image = { ...PYTHON_ENV, NODE_ENV: "production" };
  const pods = new Map<string, Pod>();
  for (const one of namesOf(manifests, "Deployment")) {
    const { envFrom } = podOf(manifests, one).container;
    const inherited = { ...image, ...(envFrom && { ALLOW_STAND_IN: "1" }) };
    const given = { project, isInstalled: true, inherited, manifests, secrets };
    const pod = await startPod({ ...given, servers: cluster.url }, one);
    pods.set(one.slice(name.length + 1), pod);
    stack.defer(async () => void (await pod.process.kill("SIGTERM")));
  }
  for (const { probe, process } of pods.values())
    await vi.waitFor(async () => {
      const statuses = await probe().catch(() => [process.stderr()]);
      expect(statuses).toEqual(statuses.map(() => 200));
    }, SOON);

  const [login, publish] = commands("PLEXUS_CREDS=");
  const operate = (line: string) =>
    shell(`${login}\nexport PLEXUS_SERVERS=${cluster.url}\n${line}`);
  return { project, shell, operate, config, pods, deploy: deploy!, publish: publish! };
}

const shopPods = () => plane.list<IPod>("pods", "shop");
const secretOf = (name: string) =>
  plane.kubectl("get", "secret", `shop-${name}-creds`, "-ojsonpath={.data}");
const claims = () => plane.list<IPersistentVolumeClaim>("pvc", "shop");
const ids = async () =>
  [...(await claims()), ...(await shopPods())].map((one) => one.metadata!.uid);
const owners = async () => (await shopPods()).map((one) => one.metadata!.ownerReferences?.length);

describe.skipIf(!KUBERNETES_BIN || !NATS_CHART)("on a real API server", SLOW, () => {
  const stack = new AsyncDisposableStack();
  afterAll(() => stack.disposeAsync(), SLOW.timeout);
  beforeAll(async () => {
    plane = await startControlPlane(stack);
    const annotations = { "storageclass.kubernetes.io/is-default-class": "true" };
    await plane.create({
      apiVersion: "storage.k8s.io/v1",
      kind: "StorageClass",
      metadata: { name: "disks", annotations },
      provisioner: "kubernetes.io/no-provisioner",
      allowVolumeExpansion: true,
    });
    for (const name of ["a", "b", "c"])
      await plane.create({
        apiVersion: "v1",
        kind: "PersistentVolume",
        metadata: { name },
        spec: {
          storageClassName: "disks",
          accessModes: ["ReadWriteOnce"],
          capacity: { storage: "20Gi" },
          csi: { driver: "test", volumeHandle: name },
        },
      });
  }, SLOW.timeout);

  describe("the template tickets", () => {
    const own = new AsyncDisposableStack();
    let shop: Awaited<ReturnType<typeof release>>;
    const upgrade = (set: string) =>
      shop.shell(
        `helm upgrade shop .plexus/chart -f production/values.yaml --set nats.config.jetstream.fileStore.pvc.${set}`,
      );
    afterAll(() => own.disposeAsync(), SLOW.timeout);
    beforeAll(async () => void (shop = await release(own, "tickets", "shop")), SLOW.timeout);

    test("gets all its pods admitted as restricted, and answers a ticket", async () => {
      await expect.poll(shopPods, SOON).toHaveLength(3 + 6 + 3); // brokers, agents, and services
      await shop.operate(shop.publish);
      await shop.pods.get("agent-replies")!.process.waitForLine("to ada, #1", SOON.timeout);
      await shop.pods.get("provisioner")!.process.waitForLine("has the streams", SOON.timeout);
      await shop.pods.get("pruner")!.process.waitForLine(/DELETED|stores nothing/, SOON.timeout);
    });

    test("renews the credentials whose file is gone, and no others", async () => {
      const [triage, monitor] = [await secretOf("agent-triage"), await secretOf("monitor")];
      rmSync(shop.project.path(".plexus", "auth", "creds", "shop-agent-triage.triage.creds"));
      await shop.operate(shop.deploy); // in a shell that has the operator's variables
      expect(await secretOf("agent-triage")).not.toBe(triage);
      expect(await secretOf("monitor")).toBe(monitor);
    });

    test("is not handed to other keys", async () => {
      const before = await shop.config();
      const keys = shop.project.path(".plexus", "auth");
      renameSync(keys, `${keys}-kept`);
      await expect(shop.shell(shop.deploy)).rejects.toThrow("do not trust");
      expect(existsSync(keys)).toBe(false);
      await shop.shell("npx plexus auth init mesh.ts");
      await expect(shop.shell(shop.deploy)).rejects.toThrow("do not trust");
      rmSync(keys, { recursive: true });
      renameSync(`${keys}-kept`, keys);
      expect(await shop.config()).toBe(before);
    });

    test("takes the same size in another spelling, and changes nothing for other volumes", async () => {
      await upgrade("size=20480Mi");
      const before = await shop.config();
      await expect(upgrade("size=40Gi")).rejects.toThrow("has volumes of 20Gi");
      await expect(upgrade("size=10Gi")).rejects.toThrow("can only grow");
      await expect(upgrade("storageClassName=fast")).rejects.toThrow("storageClassName");
      expect(await shop.config()).toBe(before);
    });

    test("gets larger volumes by the page's steps, once they have grown", async () => {
      const [request, wait, orphan, deploy] = commands("--cascade=orphan");
      const before = await ids();
      const values = readFileSync(shop.project.path("production", "values.yaml"), "utf8");
      shop.project.write("production/values.yaml", values.replace("20Gi", "40Gi"));
      await shop.shell(`${request}\n${orphan}`);
      expect(await ids()).toEqual(before);
      await expect(upgrade("size=40Gi")).rejects.toThrow("shop-nats-js-shop-nats-0 has 20Gi");
      expect(await shop.config()).not.toContain("40Gi");

      for (const { metadata, spec } of await claims()) {
        const patch = JSON.stringify({ status: { capacity: spec!.resources!.requests } });
        await plane.kubectl("patch", "pvc", metadata!.name!, "--subresource=status", "-p", patch);
      }
      await shop.shell(`${wait}\n${deploy}`);
      expect(await shop.config()).toContain('"max_file_store": 40Gi');
      expect(await ids()).toEqual(expect.arrayContaining(before.slice(0, 3)));
      await expect.poll(owners, SOON).not.toContain(undefined);
    });
  });

  test.skipIf(noPython)("the template python refunds after an approval", async () => {
    await using own = new AsyncDisposableStack();
    const { operate, publish } = await release(own, "python", "help");
    await expect.poll(() => plane.list("pods", "help"), SOON).toHaveLength(3 + 2 + 3);
    await operate(publish.replace("my order", "order A7."));
    const open = async () =>
      JSON.parse(await operate("npx plexus inbox ls --json")) as { id: string }[];
    await expect.poll(open, SOON).toHaveLength(1);
    await operate(`npx plexus inbox answer '${(await open())[0]!.id}' yes`);
    await expect
      .poll(() => operate("npx plexus topic replay 'replies.{customer}'"), SOON)
      .toContain("[stand-in]");
  });
});
