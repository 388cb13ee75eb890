import { randomUUID } from "node:crypto";
import { quote, withinRequest } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import { CHAT, type OfferedAgent, type OfferedAssistant } from "./offer.ts";
import { endingWith, type Authorizer } from "./authorizer.ts";

/** Maximum length of a conversation's user name. */
const MAX_USER = 200;
/** Budget limits that a stored message cannot carry to its turn. */
const NOT_OF_TURNS = ["hops", "calls", "time"] as const;

/** One request to an assistant. It counts against the caller's open requests until `end` is called. */
export interface AssistantRequest {
  readonly assistant: string;
  /** The user and tenant whose conversations this request may access. */
  readonly owner: { readonly user: string; readonly tenant: string | undefined };
  /** Runs `work` so that the messages it sends to the assistant are answered within the caller's budget. */
  within<T>(work: () => T): T;
  /** True if the caller's session token was revoked. */
  isRevoked(): Promise<boolean>;
  readonly end: (outcome: string) => void;
}

/** The assistants that one caller may talk to. */
export class CallerAssistants {
  readonly #authorizer: Authorizer;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  list(): OfferedAssistant[] {
    const authorizer = this.#authorizer;
    return authorizer.shared.catalog
      .assistants()
      .filter(({ name }) => authorizer.mayCall(name, CHAT));
  }

  async has(name: string): Promise<boolean> {
    return (
      this.#authorizer.mayCall(name, CHAT) &&
      (await this.#authorizer.shared.catalog.hasAssistant(name))
    );
  }

  /** Begins a request to an assistant. Rejects with `NO_AGENT`, `UNAUTHORIZED` or `RATE_LIMITED`. */
  async admit(name: string): Promise<AssistantRequest> {
    const authorizer = this.#authorizer;
    const { principal, tenant, budget = {} } = authorizer.identity;
    const isKnown = await authorizer.shared.catalog.hasAssistant(name);
    if (!isKnown || !authorizer.mayCall(name, CHAT)) {
      if (isKnown) authorizer.audit("call", name, "refused");
      const text = `No assistant ${quote(name)} is offered to you. GET /assistants lists them.`;
      throw authorizer.unready(name, CHAT) ?? new Refusal(404, "NO_AGENT", text);
    }
    const unkept = NOT_OF_TURNS.filter((one) => budget[one] !== undefined);
    if (unkept.length > 0) {
      authorizer.audit("call", name, "refused");
      const text = `Your budget limits ${unkept.join(" and ")}, which the turns of an assistant cannot be held to. Ask the gateway's operator for a budget of only usd and tokens.`;
      throw new Refusal(403, "UNAUTHORIZED", text);
    }
    const { usd, tokens } = budget;
    const limits = { ...(usd !== undefined && { usd }), ...(tokens !== undefined && { tokens }) };
    const budgets = (usd ?? tokens) === undefined ? [] : [{ id: randomUUID(), ...limits }];
    return {
      assistant: name,
      owner: { user: principal.length <= MAX_USER ? principal : authorizer.owner, tenant },
      within: (work) => withinRequest(budgets, work),
      isRevoked: () => authorizer.isRevoked(),
      end: authorizer.begin("call", `${name}.${CHAT}`),
    };
  }

  /** Admits a request that lasts as long as `work`. */
  async during<T>(name: string, work: (admitted: AssistantRequest) => Promise<T>): Promise<T> {
    const admitted = await this.admit(name);
    return endingWith(admitted.end, () => work(admitted));
  }
}

const TEXT = { type: "string" };
const CHAT_SCHEMAS = {
  input: {
    type: "object",
    properties: {
      message: { ...TEXT, description: "What you say to the assistant" },
      conversation: {
        ...TEXT,
        description:
          "To go on with a conversation, the id from its result. Leave it out to begin one.",
      },
    },
    required: ["message"],
  },
  output: {
    type: "object",
    properties: {
      conversation: { ...TEXT, description: "Give it with your next message" },
      text: { ...TEXT, description: "What the assistant says" },
      output: { description: "The answer as data, if the assistant has a schema for it" },
      notes: { type: "array", items: TEXT, description: "About calls that need approval" },
    },
    required: ["conversation", "text"],
  },
};

const described = new WeakMap<OfferedAssistant, OfferedAgent>();

/** Describes an assistant as an agent with one `chat` capability, for protocols that list agents. */
export function asAgent(assistant: OfferedAssistant): OfferedAgent {
  if (!described.has(assistant)) {
    const { description } = assistant;
    const chat = { description, idempotent: false, streaming: true, durable: false };
    const capabilities = { [CHAT]: { ...chat, ...CHAT_SCHEMAS } };
    described.set(assistant, { ...assistant, kind: "assistant", version: "0.0.0", capabilities });
  }
  return described.get(assistant)!;
}
