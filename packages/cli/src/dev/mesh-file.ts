import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { cronWarnings, isPlainObject, isRole, type Role } from "@plexus/core";
import type { GatewayOptions } from "@plexus/gateway";
import { checkRetention, type Retention } from "@plexus/mesh";
import { shortfall, planOf, policySchema, type ScalePolicy } from "@plexus/ops";
import { z } from "zod";
import { foldersOfProject } from "../arguments/env-file.ts";
import type { StockHostOptions } from "../services/stock-host.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine } from "../terminal/output.ts";
import { loadAfresh } from "./load-afresh.ts";

/** One agent of a mesh file. */
export interface AgentEntry {
  /** Path of the script that hosts the agent, relative to the mesh file. The script calls `connect()` without `servers` and `mesh`. */
  readonly module?: string;
  /**
   * The program and arguments of a service that has the handlers, such as `["python3", "desk.py"]`. It runs in the mesh file's folder
   * and with `env`, and `plexus dev` restarts it when a file that it names changes. Without a `module`, each replica is a `plexus run`
   * with a service of its own, which declares the contracts. With a `module`, one service serves all replicas.
   */
  readonly command?: readonly string[];
  /** The options of the host of an agent that has no `module`. */
  readonly host?: StockHostOptions;
  /** True if the module exports graphs, which `plexus workflow serve` then hosts. */
  readonly graphs?: boolean;
  /** The permissions of the agent's processes under `plexus dev --secure`. */
  readonly role?: Role;
  /** The number of processes. Default 1. */
  readonly replicas?: number;
  /** A policy by which the autoscaler sets the number of processes, in place of `replicas`. */
  readonly scale?: ScalePolicy;
  /** Variables to add to the environment of each process. `plexus deploy render` leaves them out. */
  readonly env?: Readonly<Record<string, string>>;
  /** Arguments of the script. */
  readonly args?: readonly string[];
}

/** The gateway of a mesh file. */
export type GatewayEntry = GatewayOptions & {
  /** The gateway's permissions under `plexus dev --secure`, made by `gatewayRole()`. */
  readonly role?: Role;
};

/** The name of the gateway's connection and principal. */
export const GATEWAY = "gateway";

/** The default export of a mesh file. */
export interface MeshDefinition {
  /** Name of the mesh. Default `plexus`. */
  readonly mesh?: string;
  /** Processes to run, by name. */
  readonly agents: Readonly<Record<string, AgentEntry>>;
  /** The gateway's options, for `plexus gateway` and `plexus dev`. With `false`, `plexus dev` runs no gateway. */
  readonly gateway?: GatewayEntry | false;
  /** `budget` caps the combined cost of all replicas with a `scale` policy at any moment. */
  readonly autoscale?: { readonly budget?: number };
  /** How long the mesh keeps finished work. `plexus prune` applies this, and so does `plexus dev` on its own broker. Default: forever. */
  readonly retention?: Retention;
}

/**
 * Declares the agents of a project and their replicas, as the default export of its mesh file. `plexus dev` runs them, and
 * `plexus deploy` and `plexus autoscale` read the same file.
 *
 * @example
 * ```ts
 * import { defineMesh } from "plexus/cli";
 *
 * export default defineMesh({ agents: { greeter: { module: "./greeter.ts", replicas: 2 } } });
 * ```
 */
export function defineMesh(definition: MeshDefinition): MeshDefinition {
  return definition;
}

const MAX_REPLICAS = 256;
const name = z
  .string()
  .regex(/^[A-Za-z0-9_-]{1,60}$/, "must be 1 to 60 of the characters A-Z a-z 0-9 _ -");
const schema = z
  .strictObject({
    mesh: name.optional(),
    agents: z.record(
      name,
      z
        .strictObject({
          module: z.string().min(1).optional(),
          command: z
            .array(z.string(), 'must be a list, such as ["python3", "desk.py"]')
            .refine(([program]) => Boolean(program), "must begin with a program")
            .optional(),
          host: z.custom<StockHostOptions>(isPlainObject, "must be options").optional(),
          graphs: z.boolean().optional(),
          role: z.custom<Role>(isRole, 'must be made by role("name", { … })').optional(),
          replicas: z.int().min(1).max(MAX_REPLICAS).default(1),
          scale: policySchema.optional(),
          env: z.record(z.string(), z.string()).default({}),
          args: z.array(z.string()).default([]),
        })
        .refine(({ module, command }) => module ?? command, {
          path: ["module"],
          error: "Invalid input: expected the script that hosts the agent, or else a command",
        })
        .refine(
          ({ module, graphs, args }) => module ?? (!graphs && args.length === 0),
          "graphs and args need a module",
        )
        .refine(({ module, host }) => !(module && host), "host has no effect beside a module"),
    ),
    autoscale: z.strictObject({ budget: z.number().positive().optional() }).optional(),
    retention: z
      .custom<Retention>()
      .superRefine((policy, context) => {
        try {
          checkRetention(policy);
        } catch (error) {
          const message = (error as Error).message.replace(/^retention: /, "");
          context.addIssue({ code: "custom", message });
        }
      })
      .optional(),
    // The gateway checks its own options.
    gateway: z
      .custom<GatewayEntry | false>(
        (one) => one === false || (typeof one === "object" && one !== null),
        "must be options, or false",
      )
      .refine(
        (one) => !one || one.role === undefined || isRole(one.role),
        "its role must be made by gatewayRole()",
      )
      .optional(),
  })
  .refine(({ agents, gateway }) => gateway || Object.keys(agents).length > 0, {
    path: ["agents"],
    error: "must name at least one agent",
  })
  .superRefine((file, context) => {
    const message = shortfall(planOf(file));
    if (message) context.addIssue({ code: "custom", path: ["autoscale", "budget"], message });
  });

/** A loaded mesh file, with defaults filled in and absolute module paths. */
export type LoadedMesh = z.output<typeof schema>;

const FILE_NAMES = ["mesh.ts", "mesh.mts", "mesh.js", "mesh.mjs"];

/** Finds the mesh file in a folder or its parents, up to the package root. Skips, without running it, a program with the same name. */
export function findMeshFile(folder = process.cwd()): string | undefined {
  const files = foldersOfProject(folder).flatMap((at) => FILE_NAMES.map((one) => join(at, one)));
  return files.find(
    (file) =>
      existsSync(file) &&
      /\bdefineMesh\b|\bexport default\s*\{[^]*\bagents\b/.test(readFileSync(file, "utf8")),
  );
}

/**
 * Loads and validates a mesh file.
 * @param stamps receives a metadata fingerprint of each imported file, even if loading fails
 * @throws UsageError that names the field
 */
export async function loadMeshFile(
  path: string,
  stamps = new Map<string, string>(),
): Promise<LoadedMesh> {
  const definition = await readMeshFile(path, stamps);
  for (const [agent, entry] of Object.entries(definition.agents)) {
    if (entry.module === undefined) continue;
    entry.module = resolve(dirname(path), entry.module);
    // Only the first missing module is reported.
    if (!existsSync(entry.module)) {
      throw new UsageError(`${path}: agents.${agent}.module: there is no file ${entry.module}`);
    }
  }
  return definition;
}

/** Like {@link loadMeshFile}, but the agents' modules need not exist on this machine. */
export async function readMeshFile(path: string, stamps: Map<string, string>): Promise<LoadedMesh> {
  const file = resolve(path);
  if (!existsSync(file)) throw new UsageError(`There is no mesh file ${file}.`);
  const loaded = await loadAfresh(path, stamps);
  if (loaded["default"] === undefined) {
    throw new UsageError(`${path} has no default export. Write: export default defineMesh({ … })`);
  }
  const parsed = schema.safeParse(loaded["default"]);
  if (!parsed.success) {
    const problems = parsed.error.issues.map(
      (issue) => `${issue.path.join(".") || "default export"}: ${issue.message}`,
    );
    throw new UsageError(`${path}: ${problems.join("; ")}`);
  }
  for (const [agent, { scale }] of Object.entries(parsed.data.agents)) {
    for (const text of scale?.schedule.flatMap(cronWarnings) ?? [])
      note(oneLine(`plexus: ${path}: agents.${agent}.scale.schedule: ${text}`));
  }
  return parsed.data;
}
