import type { Checkpointer } from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import { describedSchema, describedUpdates } from "../model/described-schema.ts";
import { newId } from "../model/id.ts";
import { checkInput } from "../runner/input-output.ts";
import { checkDroppedFields, droppedOfInput } from "../runner/unknown-fields.ts";
import {
  graphContract,
  type GraphCommands,
  type GraphDescription,
  type TrialWork,
} from "./graph-contract.ts";
import type { GraphMesh } from "./graph-port.ts";
import { checkRuns, tryRun } from "./stuck-runs.ts";
import { ThreadClient, boundsOf } from "./thread-client.ts";

const ASKED_KEYS = 64;
const ANSWER_MS = 5_000; // time for a host to reply, in addition to the time of its check
const MAX_CHECK_MS = 60_000;
/** How many threads are read concurrently when a caller asks for a check of the unfinished runs. */
const CHECKED_AT_ONCE = 16;

/** Answers the command `describe` for this process's version of a graph. */
export async function describeVersion(
  graph: CompiledGraph,
  store: Checkpointer,
  asked: GraphCommands["describe"],
): Promise<GraphDescription> {
  const { plan, migrations } = graph;
  const { name, version, hash, input } = plan;
  const forMs = Math.min(MAX_CHECK_MS, Math.ceil(asked?.checkMs ?? 0));
  const limits = { forMs, atOnce: CHECKED_AT_ONCE };
  return {
    ...(forMs > 0 && { check: await checkRuns(plan, migrations, store, limits) }),
    ...(asked?.trial && { takes: await takes(graph, store, asked.trial) }),
    name,
    version,
    hash,
    mermaid: graph.mermaid(),
    drawing: graph.draw(),
    ...(input ? { input: describedSchema(input) } : { updates: describedUpdates(plan) }),
  };
}

/** Whether this version of the graph accepts an input, or can continue a thread. Executes nothing. */
export async function takes(
  { plan, migrations }: CompiledGraph,
  store: Checkpointer,
  work: TrialWork,
): Promise<boolean> {
  if ("thread" in work) return (await tryRun(plan, migrations, store, work.thread)) === undefined;
  try {
    checkInput(plan, work.input);
    checkDroppedFields(plan, droppedOfInput(plan, work.input), undefined);
    return true;
  } catch {
    return false;
  }
}

/** Asks the hosted versions of a graph. */
export class HostedVersions {
  readonly #owners: ThreadClient;
  #finding: Promise<string[]> | undefined;

  constructor(mesh: GraphMesh, graph: string) {
    this.#owners = new ThreadClient(mesh, graphContract(graph));
  }

  /** Sends `describe` to one host of each version. */
  async ask(question: NonNullable<GraphCommands["describe"]>): Promise<GraphDescription[]> {
    const keys = await (this.#finding ??= this.#find().finally(() => (this.#finding = undefined)));
    return Promise.all(keys.map((key) => this.#describe(key, question)));
  }

  /** Returns a thread key for each version. Many keys belong to different hosts, so the replies reveal each version that is hosted. */
  async #find(): Promise<string[]> {
    await this.#describe(""); // send one request first, so that a refusal occurs once and not for each key below
    const versions = Array.from({ length: ASKED_KEYS }, async (_, index) => {
      const { version, hash, input, updates } = await this.#describe(String(index));
      return [JSON.stringify([version, hash, input, updates]), String(index)] as const;
    });
    return [...new Map(await Promise.all(versions)).values()];
  }

  async #describe(key: string, question = { checkMs: 0 }): Promise<GraphDescription> {
    const bounds = boundsOf({ timeout: question.checkMs + ANSWER_MS });
    return (await this.#owners.tell(
      key,
      "describe",
      question,
      newId(),
      bounds,
    )) as GraphDescription;
  }
}
