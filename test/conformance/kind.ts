import type { RoleSpec } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Host } from "./host.ts";

/** The rows of the table. */
export type RuleName =
  | "outage"
  | "rate-limit"
  | "absent"
  | "full"
  | "recorded"
  | "election"
  | "budget"
  | "renewal"
  | "unreadable"
  | "attempts"
  | "codes"
  | "drain"
  | "death"
  | "suspect"
  | "guilty"
  | "deploy"
  | "halt"
  | "person"
  | "approved"
  | "ended"
  | "hang"
  | "allowance";

/** The input of a piece of work. An old host knows only the form `plain`. */
export function inputSchema(old = false) {
  return z.object({ piece: z.string(), form: z.enum(old ? ["plain"] : ["plain", "novel"]) });
}

export type Input = z.infer<ReturnType<typeof inputSchema>>;

/** Asks the mesh whether a piece has ended well. */
export type IsDone = () => Promise<boolean>;

/** The adapter of one kind of accepted work, with its column of the table. */
export interface Kind {
  /** The kind's name in docs/guarantees.md. */
  readonly title: string;
  /** Its contracts, dead letters and metrics have this word in their names, and those of no other kind do. */
  readonly name: string;
  /** For each rule, `true` if it applies, or the reason why it does not. */
  readonly column: Readonly<Record<RuleName, true | string>>;
  /** False if the kind has no effects, so that a piece is one step. */
  readonly recordsSteps: boolean;
  /** The agent by whose name an operator halts the work. */
  readonly agent: string;
  /** What a host needs in a secured mesh, besides models. */
  readonly rights: RoleSpec;
  /** Takes work of this kind until the handles are disposed. */
  host(host: Host): Promise<AsyncDisposable[]>;
  /** Resolves once the mesh has accepted the piece. Nobody waits for its result. */
  start(mesh: Mesh, input: Input): Promise<IsDone>;
  /** Absent if the kind cannot be canceled. `task` is the task that its question names. */
  cancel?(mesh: Mesh, piece: string, task: string | undefined): Promise<unknown>;
}

/** The column of a kind without exceptions. */
export const ALL_APPLY: Kind["column"] = {
  outage: true,
  "rate-limit": true,
  absent: true,
  full: true,
  recorded: true,
  election: true,
  budget: true,
  renewal: true,
  unreadable: true,
  attempts: true,
  codes: true,
  drain: true,
  death: true,
  suspect: true,
  guilty: true,
  deploy: true,
  halt: true,
  person: true,
  approved: true,
  ended: true,
  hang: true,
  allowance: true,
};
