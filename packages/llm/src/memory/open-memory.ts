import { MeshError, currentWork, jsonDigest, type MemoryUse, type State } from "@plexus/core";
import { checkNumber } from "../base/check-number.ts";
import { silentLog, type Log } from "../base/log.ts";
import type { Tool } from "../tools/tool.ts";
import type { MemoryContract } from "./contract.ts";
import { Embedder, type EmbeddingModels } from "./embedder.ts";
import { FactStore, type FactState } from "./fact-store.ts";
import { VECTOR_BYTES } from "./fact.ts";
import { FactList, type FactOptions } from "./facts.ts";
import { briefing, factTools, fullBriefing } from "./model-facts.ts";
import { MIN_SIMILARITY } from "./vectors.ts";

/** Options of {@link openMemory}. */
export interface MemoryOptions {
  /** If these models have a group `embedding`, facts are found by meaning, too. */
  readonly llm?: EmbeddingModels;
  /** Minimum cosine similarity for a match by meaning. The best value depends on the model. Default 0.25. */
  readonly minSimilarity?: number;
}

/** The stored facts about one person, team or project, with methods for programs and tools for models. */
export interface Facts extends FactList {
  /** Returns the tools for a model: `recall`, `remember`, `correct_fact` and `delete_fact`. */
  tools(options?: FactOptions): Tool[];
  /** Returns up to 12 facts as text for a system prompt: the facts that match the request, then the newest. */
  briefing(request: string, options?: MemoryUse): Promise<string>;
}

/** Options of {@link Memory.about}. */
export interface AboutOptions {
  /**
   * Separates equal ids of different tenants, and charges embeddings to the tenant. The id to
   * forget is then `<tenant>/<id>`. Default: the tenant of the running work, if it has one.
   */
  readonly tenant?: string;
  /** Reaches the facts that belong to no tenant, from the work of any tenant. */
  readonly shared?: boolean;
  /** A model gets only the tool `recall`. */
  readonly readOnly?: boolean;
}

/** Facts that last beyond threads and processes. */
export interface Memory {
  /** Returns the facts about one person, team or project. Throws `INVALID_INPUT` for an invalid id or option. */
  about(id: string, options?: AboutOptions): Facts;
}

/**
 * Opens a memory on a mesh, to keep and search facts. It holds nothing that needs closing. Throws `INVALID_CONTRACT`.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { memory, openMemory } from "plexus/llm";
 *
 * await using mesh = await connect();
 * const facts = openMemory(mesh, memory("guests")).about("ada");
 * ```
 */
export function openMemory(
  mesh: { state(contract: State): unknown; readonly log?: Log },
  contract: MemoryContract,
  { llm, minSimilarity = MIN_SIMILARITY }: MemoryOptions = {},
): Memory {
  if (typeof mesh?.state !== "function" || contract?.maxFacts === undefined) {
    const text = 'openMemory() takes a mesh and a contract: openMemory(mesh, memory("notes")).';
    throw new MeshError("INVALID_CONTRACT", text);
  }
  checkNumber("INVALID_CONTRACT", "minSimilarity", minSimilarity, "a number");
  const { maxFacts } = contract;
  const { log = silentLog } = mesh;
  const state = mesh.state(contract) as FactState;
  const embedder = new Embedder(llm, log, Math.floor(VECTOR_BYTES / maxFacts));
  return {
    about(id, options = {}) {
      const key = keyOf(id, options);
      const { tenant, shared = false, readOnly = false } = options;
      const openedFor = currentWork().tenant;
      const store = new FactStore(state, () => {
        const running = currentWork().tenant ?? openedFor;
        return shared || tenant || !running ? key : `${keyPart(running)}/${key}`;
      });
      const facts = new FactList({ store, embedder, log, maxFacts, minSimilarity, tenant });
      return Object.assign(facts, {
        tools: (use: FactOptions = {}) => factTools(facts, readOnly, use),
        briefing: (request: string, use: MemoryUse = {}) => briefing(facts, request, use),
        fullBriefing: (use: MemoryUse) => fullBriefing(facts, use),
      });
    },
  };
}

/** Escapes a tenant's name as assistants do, so that both reach the same facts. */
function keyPart(tenant: string): string {
  const escaped = tenant.replaceAll("%", "%25").replaceAll("/", "%2F");
  return escaped.length <= 500 ? escaped : `%long:${jsonDigest(escaped)}`;
}

/** Builds the storage key. Validation is strict, because a missing or misspelt id or tenant would merge many people's facts. */
function keyOf(id: string, options: AboutOptions): string {
  if (Object.keys(options).some((name) => !["tenant", "shared", "readOnly"].includes(name))) {
    throw new MeshError(
      "INVALID_INPUT",
      "The options of about() are { tenant, shared, readOnly }.",
    );
  }
  const parts = Object.hasOwn(options, "tenant") ? [options.tenant, id] : [id];
  if (parts.every((one) => typeof one === "string" && /^[^/]{1,500}$/.test(one))) {
    return parts.join("/");
  }
  const text = 'about(): an id, and a tenant, is a text of 1 to 500 characters without "/".';
  throw new MeshError("INVALID_INPUT", text);
}
