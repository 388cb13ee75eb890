import { execFile } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { join } from "node:path";
import { promisify } from "node:util";
import { vi } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { startProcess } from "../../support/processes.ts";
import { Project } from "../install/project.ts";

/** A folder with etcd, kube-apiserver, kube-controller-manager and kubectl. */
export const KUBERNETES_BIN = process.env["PLEXUS_KUBERNETES_BIN"] ?? "";

const CONTROLLERS = "statefulset,deployment,replicaset,garbagecollector,serviceaccount";

/** Kubernetes without nodes, on loopback: objects are validated and pods are created, but none runs. */
export async function startControlPlane(stack: AsyncDisposableStack) {
  const files = stack.use(new Project());
  const write = (name: string, text: string) => (files.write(name, text), files.path(name));
  const start = (program: string, flags: Record<string, string | number>) => {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    return stack.use(startProcess([join(KUBERNETES_BIN, program), ...args]));
  };

  const etcd = `http://127.0.0.1:${await freePort()}`;
  start("etcd", {
    "data-dir": files.path("etcd"),
    "listen-client-urls": etcd,
    "advertise-client-urls": etcd,
    "listen-peer-urls": `http://127.0.0.1:${await freePort()}`,
  });

  const [port, token] = [await freePort(), randomUUID()];
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const key = write("key.pem", privateKey.export({ type: "pkcs1", format: "pem" }));
  start("kube-apiserver", {
    "etcd-servers": etcd,
    "bind-address": "127.0.0.1",
    "advertise-address": "127.0.0.1",
    "secure-port": port,
    "endpoint-reconciler-type": "none",
    "cert-dir": files.path("certificates"),
    "token-auth-file": write("tokens.csv", `${token},test,test,system:masters\n`),
    "service-account-issuer": "test",
    "service-account-key-file": key,
    "service-account-signing-key-file": key,
    "service-cluster-ip-range": "10.0.0.0/24",
  });

  const authority = files.path("certificates", "apiserver.crt");
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": authority };
  const settings = {
    "current-context": "test",
    contexts: [{ name: "test", context: { cluster: "test", user: "test", namespace: "prod" } }],
    clusters: [{ name: "test", cluster }],
    users: [{ name: "test", user: { token } }],
  };
  const kubeconfig = write("kubeconfig", JSON.stringify(settings));
  const env = { KUBECONFIG: kubeconfig, KUBECACHEDIR: files.path("cache") };
  const kubectl = async (...args: string[]) =>
    (await promisify(execFile)(join(KUBERNETES_BIN, "kubectl"), args, { env, maxBuffer: 1e8 }))
      .stdout;
  await vi.waitFor(() => kubectl("get", "--raw", "/readyz"), { timeout: 180_000, interval: 1_000 });

  start("kube-controller-manager", {
    kubeconfig,
    controllers: `${CONTROLLERS},persistentvolume-binder`,
    "secure-port": 0,
    "leader-elect": "false",
  });
  await kubectl("create", "namespace", "prod");
  await kubectl("label", "namespace", "prod", "pod-security.kubernetes.io/enforce=restricted");
  return {
    env,
    kubectl,
    create: (object: object) => kubectl("create", "-f", write("new.json", JSON.stringify(object))),
    list: async <T>(kinds: string, release: string) => {
      const selector = `--selector=app.kubernetes.io/instance=${release}`;
      return (JSON.parse(await kubectl("get", kinds, selector, "-ojson")) as { items: T[] }).items;
    },
  };
}

export type ControlPlane = Awaited<ReturnType<typeof startControlPlane>>;
