import { execFile } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import type { IDeployment } from "kubernetes-models/apps/v1";
import { parse, parseAllDocuments, stringify } from "yaml";
import { main, plexus, type CliResult } from "../../support/cli.ts";

export const root = join(import.meta.dirname, "..", "..", "..");

export const HELM =
  process.env["PLEXUS_HELM"] ||
  [...(process.env["PATH"] ?? "").split(delimiter), join(root, ".cache", "helm", "bin")]
    .map((folder) => join(folder, "helm"))
    .find((file) => existsSync(file));

/** For `describe.skipIf`. In CI the tests insist on Helm. */
export const noHelm = HELM === undefined && process.env["CI"] !== "true";

/** An object of Kubernetes. */
export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly labels: Record<string, string> };
}

export async function helm(...args: string[]): Promise<string> {
  if (HELM === undefined) throw new Error("There is no Helm: see CONTRIBUTING.md.");
  return (await promisify(execFile)(HELM, args)).stdout;
}

/** The files of `shop/` in a folder of their own, with the sources in the place of the installed package. */
export class Project implements Disposable {
  readonly folder = mkdtempSync(join(tmpdir(), "plexus-chart-"));
  #count = 0;

  constructor() {
    cpSync(join(import.meta.dirname, "shop"), this.folder, { recursive: true });
    this.write("package.json", '{ "type": "module" }');
    mkdirSync(this.path("node_modules", ".bin"), { recursive: true });
    symlinkSync(root, this.path("node_modules", "plexus"));
    symlinkSync(join(root, "node_modules", "zod"), this.path("node_modules", "zod"));
    symlinkSync(main, this.path("node_modules", ".bin", "plexus"));
  }

  path(...names: string[]): string {
    return join(this.folder, ...names);
  }

  write(name: string, text: string): string {
    writeFileSync(this.path(name), text);
    return this.path(name);
  }

  /** @returns the name of a new mesh file */
  meshFile(definition: object): string {
    const name = `mesh-${++this.#count}.ts`;
    this.write(name, `export default ${JSON.stringify(definition)};`);
    return name;
  }

  plexus(...args: string[]): Promise<CliResult> {
    return plexus(args, { cwd: this.folder, env: { PLEXUS_AUTH_DIR: "" }, alone: false });
  }

  /** `plexus deploy render`, which must succeed. The NATS chart would have to be downloaded, so the result does not depend on it. */
  async render(...args: string[]): Promise<{ chart: string; notes: string[]; next: string[] }> {
    const out = `chart-${++this.#count}`;
    const ended = await this.plexus(
      "deploy",
      "render",
      "--image",
      "shop:1",
      "--out",
      out,
      "--json",
      ...args,
    );
    if (ended.code !== 0) throw new Error(ended.stdout + ended.stderr);
    const file = join(out, "Chart.yaml");
    const { dependencies: _, ...rest } = parse(readFileSync(this.path(file), "utf8")) as Record<
      string,
      unknown
    >;
    this.write(file, stringify(rest));
    return JSON.parse(ended.stdout) as { chart: string; notes: string[]; next: string[] };
  }

  /** `helm template`, in the namespace `prod`. */
  async template(chart: string, values: object = {}, release = "shop"): Promise<Manifest[]> {
    // Helm reads the file as YAML, which refuses some characters that JSON leaves unescaped.
    const json = JSON.stringify(values).replaceAll(
      /[^ -~]/gu,
      (char) => `\\U${char.codePointAt(0)!.toString(16).padStart(8, "0")}`,
    );
    const file = this.write(`values-${++this.#count}.yaml`, json);
    const text = await helm("template", release, chart, "--namespace", "prod", "--values", file);
    return parseAllDocuments(text, { version: "1.1" }).flatMap((document) => {
      if (document.errors[0]) throw document.errors[0];
      return (document.toJS() as Manifest | null) ?? [];
    });
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}

// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the kind says the type
export function find<T = Manifest>(all: readonly Manifest[], kind: string, name: string): T {
  const found = all.find((one) => one.kind === kind && one.metadata.name === name);
  if (found === undefined) throw new Error(`There is no ${kind} ${name}.`);
  return found as T;
}

export function namesOf(all: readonly Manifest[], kind: string): string[] {
  return all.filter((one) => one.kind === kind).map(({ metadata }) => metadata.name);
}

export function podOf(all: readonly Manifest[], name: string) {
  const pod = find<IDeployment>(all, "Deployment", name).spec!.template.spec!;
  return { ...pod, container: pod.containers[0]! };
}

/** What the kubelet makes of an argument or a variable's value: `$$` is `$`, and `$(NAME)` that variable. */
export function expanded(text: string, env: Readonly<Record<string, string>>): string {
  return text.replaceAll(/\$\$|\$\((\w+)\)/g, (found, name?: string) =>
    name === undefined ? "$" : (env[name] ?? found),
  );
}
