import {
  fromWireError,
  logAttempt,
  withoutControls,
  withoutSecrets,
  type NextAttempt,
} from "@plexus/core";
import type { NodeContext, NodeLog } from "../model/context.ts";
import type { RunEvent } from "../model/event.ts";
import type { Plan } from "../model/plan.ts";
import { originalError } from "./node-error.ts";

type Log = (Partial<NodeLog> & Pick<NodeLog, "warn">) | undefined;
type Place = Pick<NodeContext, "thread" | "run" | "node" | "attempt">;

/** Writes the log lines of a graph's nodes, and the warnings about their failed attempts. */
export class GraphLog {
  readonly #plan: Plan;
  readonly #log: Log;

  constructor(plan: Plan, log: Log) {
    this.#plan = plan;
    this.#log = log;
  }

  /** Creates a node's logger. If the graph has no log, warnings and errors go to standard error. */
  of({ thread, run, node }: Place): NodeLog {
    const log = this.#log;
    const place = { graph: this.#plan.name, thread, run, node };
    const at = (level: keyof NodeLog) => (given: object | string, text: string) => {
      // JavaScript callers may pass only a message, as pino allows.
      const [own, said] = typeof given === "string" ? [{}, given] : [given, text];
      const fields = { ...place, ...(own instanceof Error ? { err: own } : own) };
      if (log?.[level]) log[level](fields, said);
      else if (level !== "warn" && level !== "error") return;
      else if (log) log.warn(fields, said);
      else
        process.stderr.write(
          `${withoutControls(withoutSecrets(`${place.graph}.${node}: ${said}`))}\n`,
        );
    };
    return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
  }

  failed(
    { thread, run, node, attempt }: Place,
    { error }: Extract<RunEvent, { type: "failed" }>,
    next: NextAttempt | undefined,
  ): void {
    if (this.#log === undefined) return;
    const { name: graph, forgettable: isPersonal } = this.#plan;
    const fields = { graph, run, node, ...(!isPersonal && { thread }) };
    const work = { title: `node ${node} of graph ${graph}`, fields, attempt, isPersonal };
    logAttempt(this.#log, work, originalError(error) ?? fromWireError(error), next);
  }
}
