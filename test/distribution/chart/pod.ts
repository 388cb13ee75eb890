import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import type { IConfigMap, IProbe } from "kubernetes-models/v1";
import { neutral } from "../../support/cli.ts";
import { freePort } from "../../support/free-port.ts";
import { expanded, find, podOf, type Manifest, type Project } from "./helm.ts";

/** What a cluster would give a pod. */
export interface Surroundings {
  readonly project: Pick<Project, "folder" | "path">;
  /** The project has the packed package in place of the sources. */
  readonly isInstalled?: boolean;
  /** The variables of the image, and of the Secrets in `envFrom`. */
  readonly inherited?: Readonly<Record<string, string>>;
  readonly manifests: readonly Manifest[];
  /** In the place of the brokers' Service. */
  readonly servers: string;
  /** The files of each Secret, by their keys. */
  readonly secrets: ReadonlyMap<string, Readonly<Record<string, string>>>;
}

export interface Pod {
  readonly name: string;
  readonly process: NodeProcess;
  /** The address of a named port. */
  url(port: string): string;
  /** The statuses that its probes get. */
  readonly probe: () => Promise<number[]>;
}

const FIELDS: Readonly<Record<string, string>> = {
  "spec.nodeName": "node-1",
  "metadata.labels['topology.kubernetes.io/zone']": "zone-a",
};

/** Runs the container of a Deployment as a process, with free ports for its ports and folders for its volumes. */
export async function startPod(
  { project, isInstalled, inherited, manifests, servers, secrets }: Surroundings,
  name: string,
  moreArgs: readonly string[] = [],
): Promise<Pod> {
  const { container, volumes = [] } = podOf(manifests, name);
  const { command, args = [], env = [], ports = [], volumeMounts = [] } = container;
  if (command?.join() !== "node") throw new Error(`${name} is no process of Node.js.`);

  const places = new Map<string, string>();
  for (const { containerPort } of ports)
    places.set(String(containerPort), String(await freePort()));
  for (const { name: volume, mountPath } of volumeMounts) {
    const folder = project.path("volumes", name, volume);
    mkdirSync(folder, { recursive: true });
    const { secret, configMap } = volumes.find((one) => one.name === volume)!;
    for (const [key, file] of Object.entries(secret ? secrets.get(secret.secretName!)! : {})) {
      copyFileSync(project.path(file), join(folder, key));
      places.set(join(mountPath, key), join(folder, key));
    }
    const data = configMap && find<IConfigMap>(manifests, "ConfigMap", configMap.name!).data;
    for (const [key, text] of Object.entries(data ?? {})) {
      writeFileSync(join(folder, key), text);
      places.set(join(mountPath, key), join(folder, key));
    }
  }

  const variables: Record<string, string> = {};
  const here = (text: string) => places.get(text) ?? expanded(text, variables);
  for (const { name: variable, value, valueFrom } of env)
    variables[variable] =
      value === undefined ? FIELDS[valueFrom!.fieldRef!.fieldPath]! : here(value);
  const imports = args.filter((one) => one.startsWith("--import="));
  const [script, ...rest] = args.slice(imports.length).map(here);
  const url = (port: string) =>
    `http://127.0.0.1:${here(String(ports.find((one) => one.name === port)!.containerPort))}`;
  const ask = async ({ httpGet }: IProbe) =>
    (await fetch(url(String(httpGet!.port)) + httpGet!.path!)).status;
  const { startupProbe, livenessProbe, readinessProbe } = container;
  return {
    name,
    url,
    probe: () =>
      Promise.all(
        [startupProbe, livenessProbe, readinessProbe].flatMap((one) => (one ? ask(one) : [])),
      ),
    process: spawnNode(script!, {
      execArgv: isInstalled ? imports : ["--conditions=plexus-source", ...imports],
      args: [...rest, ...moreArgs],
      cwd: project.folder,
      env: {
        ...neutral,
        KUBERNETES_SERVICE_HOST: undefined,
        ...inherited,
        ...variables,
        PLEXUS_SERVERS: servers,
      },
    }),
  };
}
