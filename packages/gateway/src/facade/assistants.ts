import { quote } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { OfferedAssistant } from "./offer.ts";
import type { Pass } from "./pass.ts";

/** Rights and scopes treat an assistant as an agent with this one capability. */
const CHAT = "chat";
/** Of the user of a conversation. */
const MAX_USER = 200;

/** A request to an assistant, which counts as open until it is ended. */
export interface Visit {
  /** To whom the conversations belong that it may reach. */
  readonly owner: { readonly user: string; readonly tenant: string | undefined };
  end(outcome: string): void;
}

/** The assistants that one caller may talk to. */
export class CallerAssistants {
  readonly #pass: Pass;

  constructor(pass: Pass) {
    this.#pass = pass;
  }

  list(): OfferedAssistant[] {
    return this.#pass.shared.catalog.assistants().filter(({ name }) => this.#mayChat(name));
  }

  async has(name: string): Promise<boolean> {
    return this.#mayChat(name) && (await this.#pass.shared.catalog.hasAssistant(name));
  }

  /** Rejects with `NO_AGENT` or `RATE_LIMITED`. */
  async visit(name: string): Promise<Visit> {
    const pass = this.#pass;
    const isKnown = await pass.shared.catalog.hasAssistant(name);
    if (!isKnown || !this.#mayChat(name)) {
      if (isKnown) pass.audit("call", name, "refused");
      const text = `No assistant ${quote(name)} is offered to you. GET /assistants lists them.`;
      throw new Refusal(404, "NO_AGENT", text);
    }
    const release = pass.hold();
    const { principal, tenant } = pass.identity;
    return {
      owner: { user: principal.length <= MAX_USER ? principal : pass.owner, tenant },
      end(outcome) {
        release();
        pass.sample("call", `${name}.${CHAT}`, outcome);
      },
    };
  }

  /** A message takes no budget along, so it would be a way around it. */
  #mayChat(name: string): boolean {
    return !this.#pass.identity.budget && this.#pass.mayCall(name, CHAT);
  }
}
