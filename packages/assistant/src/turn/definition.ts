import { jsonDigest, quote, type LoopMemory, type MessageContext } from "@plexus/core";
import type { Models } from "@plexus/llm";
import {
  DEFINITION,
  definitionEffect,
  storedDigests,
  type DefinitionBody,
  type DefinitionNote,
  type ModelTraits,
  type RecordedBriefing,
  type RecordedTool,
} from "../log/definition.ts";
import { settingsOf } from "../prompt/model-settings.ts";
import { VERSION_RULE, asserterFor, isVersion } from "../options.ts";
import { readHandoffs } from "../tool-list.ts";
import type { BindableTool } from "./tools/bound-tool.ts";
import type { TurnContext } from "./context/context.ts";
import { callOption, withCatalog, type OfferedSkills, type Served } from "./context/setting.ts";

/** As much of a turn's definition as has been resolved. */
type Resolved = Pick<Served, "assistant"> &
  Partial<Pick<Served, "models" | "route" | "tools" | "form" | "skills">>;

type Site = Resolved & Pick<TurnContext, "thread" | "state" | "turn" | "effects">;

type Rank = (query: string, texts: readonly string[]) => Promise<readonly number[]>;

interface PromptSources {
  readonly system: string | undefined;
  readonly memory: LoopMemory | undefined;
}

/** Matches the names of providers' options that hold credentials, such as the `authorizationToken` of an MCP server. */
const SECRET = /api_?key|token$|secret|authorization|password|credential|^headers$|^byok$/i;

/** Most tools are the same objects in every turn, so each schema is hashed once. */
const schemaDigests = new WeakMap<object, string>();
const skillRecords = new WeakMap<OfferedSkills, DefinitionBody["skills"]>();

/** Records the assistant's definition in a turn's log. The record shares the write of the turn's next entry, so the turn never waits. */
export class DefinitionRecorder {
  readonly #site: Site;
  #version: string | undefined;
  #described: { digest: string; body: DefinitionBody; tools: RecordedTool[] } | undefined;
  #read: Pick<DefinitionNote, "briefing" | "ranks" | "loaded">;

  constructor(site: Site) {
    const { briefing, ranks, loaded } = this.#notes(site).at(-1) ?? {};
    const { version } = site.assistant;
    this.#site = site;
    if (typeof version === "string") this.#version = version;
    this.#read = { briefing, ranks, loaded };
  }

  /** Resolves the option `version`. Rejects with `INVALID_CONTRACT`, or with the error of its function. */
  async chooseVersion(values: MessageContext): Promise<void> {
    const { name, version } = this.#site.assistant;
    if (typeof version !== "function") return;
    const chosen = await callOption({ ...this.#site, values }, "version", version);
    const problem = `the function in version has returned ${quote(chosen)}. Return ${VERSION_RULE}.`;
    asserterFor(name)(isVersion(chosen), problem);
    this.#version = chosen;
  }

  /** Records the definition that a tool loop uses. Returns the prompt inputs, wrapped so that chosen facts and tools are recorded too. */
  noted<Sources extends PromptSources & { readonly rank: Rank }>(sources: Sources): Sources {
    this.#note(sources.system, this.#site);
    const rank: Rank = async (query, texts) => {
      const order = await sources.rank(query, texts);
      this.#add({ ranks: { ...this.#read.ranks, [rankKey(query, texts)]: order } });
      return order;
    };
    return { ...sources, rank, memory: this.#watching(sources.memory) };
  }

  #note(instructions: string | undefined, resolved: Resolved): void {
    const tools = (resolved.tools ?? []).map(recordedTool);
    const body = bodyOf(resolved, instructions, toolsDigest(tools));
    this.#described = { digest: shortDigest(body), body, tools };
    this.#attach();
  }

  /** Notes the definition of a turn that ends without asking its model. A function in `instructions` is not called for that. */
  noteIfUnasked(): void {
    const { instructions } = this.#site.assistant;
    if (this.#described || this.#notes().length > 0) return;
    const text = typeof instructions === "string" ? instructions : undefined;
    try {
      this.#note(withCatalog(text, this.#site), this.#site);
    } catch {
      // An unknown model, or settings that are not JSON, may be the reason why the turn has failed.
      this.#note(text, { assistant: { kind: "assistant", name: this.#site.assistant.name } });
    }
  }

  /** Wraps a turn's skills, so that the texts which its prompts take are noted. The other skills' texts are not stored. */
  watchingSkills<Setting extends Pick<Served, "skills">>(setting: Setting): Setting {
    const { skills } = setting;
    if (skills === undefined) return setting;
    const get = (name: string): string | undefined => {
      const { loaded = [] } = this.#read;
      if (!loaded.includes(name)) this.#add({ loaded: [...loaded, name] });
      return skills.texts.get(name);
    };
    const texts = Object.assign(new Map(skills.texts), { get });
    return { ...setting, skills: { ...skills, texts } };
  }

  #watching(memory: LoopMemory | undefined): LoopMemory | undefined {
    const recordBriefing = <Text extends string | undefined>(text: Text, isFull: boolean): Text => {
      if (text !== undefined)
        this.#add({ briefing: text ? withoutTexts(text, isFull) : undefined });
      return text;
    };
    return (
      memory && {
        tools: (options) => memory.tools(options),
        briefing: async (request, use) =>
          recordBriefing(await memory.briefing(request, use), false),
        fullBriefing: async (use) => recordBriefing(await memory.fullBriefing?.(use), true),
      }
    );
  }

  #add(read: Pick<DefinitionNote, "briefing" | "ranks" | "loaded">): void {
    this.#read = { ...this.#read, ...read };
    this.#attach();
  }

  #attach(): void {
    const { state, effects } = this.#site;
    const { digest, body, tools } = this.#described!;
    const [notes, stored] = [this.#notes(), storedDigests(state)];
    const version = this.#version !== undefined && { version: this.#version };
    const value = { digest, ...version, ...this.#read };
    const { body: _, tools: __, texts: ___, ...last } = notes.at(-1) ?? {};
    if (notes.length > 0 && jsonDigest(last) === jsonDigest(value)) return;
    const content = !stored.includes(digest) && {
      body,
      ...(!stored.includes(body.tools) && { tools }),
    };
    const unstored = (value.loaded ?? []).flatMap((name) => {
      const [key, text] = [body.skills?.texts[name], this.#site.skills?.texts.get(name)];
      return key === undefined || text === undefined || stored.includes(key)
        ? []
        : [[key, text] as const];
    });
    const texts = unstored.length > 0 && { texts: Object.fromEntries(unstored) };
    effects.attach(
      definitionEffect(notes.length + 1),
      DEFINITION.of({ ...value, ...content, ...texts }),
    );
  }

  #notes({ turn } = this.#site): DefinitionNote[] {
    return turn.steps.flatMap((one) => DEFINITION.in(one) ?? []);
  }
}

/** The key of a search in {@link DefinitionNote.ranks}. */
export function rankKey(query: string, texts: readonly string[]): string {
  return shortDigest([query, texts]);
}

/** Reads the properties of the model behind a route. */
export function traitsOf(models: Models, route: string): ModelTraits {
  const { models: deployments } = models.quote(route, { inputTokens: 0, outputTokens: 0 });
  return {
    names: deployments.map(({ model }) => model),
    caches: models.cachesPrompts?.(route),
    bindsThinking: models.bindsThinking?.(route),
    context: models.contextOf?.(route),
  };
}

/** Describes a tool without its code and without credentials. */
export function recordedTool(tool: BindableTool): RecordedTool {
  const { name, description, schema, approve, policy, offer = {} } = tool;
  const source = policy?.source;
  const mayAsk =
    typeof source === "string" ? shortDigest(source) : source?.type === "user-approval";
  return {
    name,
    description,
    schema,
    ...(source !== undefined && { policy: shortDigest(source) }),
    ...(mayAsk !== false && { approve: mayAsk }),
    ...(approve && {
      approve: typeof approve === "function" ? shortDigest(String(approve)) : true,
    }),
    ...(Object.keys(offer).length > 0 && { offer: withoutSecrets(offer) }),
  };
}

/** Describes a definition whose functions have been resolved, as plain JSON. */
export function bodyOf(
  { assistant, models, route, form, skills }: Resolved,
  instructions: string | undefined,
  tools: string,
): DefinitionBody {
  const { summary, maxTools, handoffs, userApproves, memory } = assistant;
  return {
    instructions,
    tools,
    model: models && traitsOf(models, route!),
    settings: withoutSecrets(settingsOf(assistant, "reply")),
    summary: summary && { maxTokens: finite(summary.maxTokens) },
    maxTools: maxTools && finite(maxTools),
    handoffs: handoffs && readHandoffs(assistant).map((one) => one.assistant),
    userApproves,
    memory: memory?.name,
    skills: skills && recordedSkills(skills),
    output: form?.schema,
  };
}

function recordedSkills(skills: OfferedSkills): DefinitionBody["skills"] {
  if (!skillRecords.has(skills)) {
    const texts = Array.from(skills.texts, ([name, text]) => [name, shortDigest(text)] as const);
    skillRecords.set(skills, {
      tools: skills.tools.map(recordedTool),
      texts: Object.fromEntries(texts),
    });
  }
  return skillRecords.get(skills);
}

function toolsDigest(tools: readonly RecordedTool[]): string {
  return shortDigest(tools.map(withSchemaDigest));
}

function withSchemaDigest(tool: RecordedTool): object {
  if (!schemaDigests.has(tool.schema)) schemaDigests.set(tool.schema, shortDigest(tool.schema));
  return { ...tool, schema: schemaDigests.get(tool.schema) };
}

/** Strips the facts' texts from a briefing, which is a heading followed by one JSON fact per line. */
function withoutTexts(briefing: string, isFull: boolean): RecordedBriefing {
  const [heading, ...lines] = briefing.split("\n");
  const facts = lines.map((line) => {
    const { text: _, source: __, ...fact } = JSON.parse(line) as Record<string, string>;
    return fact as { id: string };
  });
  return { heading: heading!, facts, isFull };
}

function withoutSecrets<T>(value: T): T {
  return JSON.parse(
    JSON.stringify(value, (key, one: unknown) => (SECRET.test(key) ? undefined : one)),
  ) as T;
}

/** Clamps a limit to a finite number, because JSON has no `Infinity`. */
function finite(limit: number): number {
  return Math.min(limit, Number.MAX_SAFE_INTEGER);
}

function shortDigest(value: unknown): string {
  return jsonDigest(value).slice(0, 16);
}
