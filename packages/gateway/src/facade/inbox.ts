import { DEFAULT_TENANT, MeshError, ignoring, quote } from "@plexus/core";
import {
  localPerson,
  missingScope,
  type AnswerOptions,
  type MeshQuestions,
  type Question,
  type QuestionFilter,
  type QuestionList,
} from "@plexus/mesh";
import type { Authorizer } from "./authorizer.ts";
import { spansTenants, topicStore } from "./tenancy.ts";
import { publicName, readableTopics } from "./topics.ts";

/** The person's name under which questions are addressed to a caller: `ada` for `key:ada`. */
export function personOf(principal: string): string {
  return principal === "local" ? localPerson() : principal.replace(/^(key|token|certificate):/, "");
}

/** One outside caller's access to the inbox of questions for people, limited by that caller's rights. */
export class CallerInbox {
  readonly #authorizer: Authorizer;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  may(right: "read" | "answer" | "relay" | "manage"): boolean {
    const { questions, scopes } = this.#authorizer.identity;
    if (!this.#authorizer.shared.settings.questions || !questions) return false;
    if (scopes && missingScope(scopes, [`questions:${right}`])) return false;
    return right === "read" || questions.may.includes(right);
  }

  /** True if the caller may answer the questions of this graph, assistant or program. */
  mayAnswer(from: string): boolean {
    return this.may("read") && this.may("answer") && this.#sees(from);
  }

  /** Throws `UNAUTHORIZED` unless the caller has this right. */
  demand(right: Parameters<CallerInbox["may"]>[0]): void {
    if (this.may(right)) return;
    const text = this.#authorizer.shared.settings.questions
      ? `You may not ${right} questions. That needs questions: { from, may } among your rights, and for a token the scope questions:${right}.`
      : "This gateway does not offer the inbox. Start it with the option questions: true.";
    throw new MeshError("UNAUTHORIZED", text);
  }

  async list(
    filter: QuestionFilter & { readonly from?: string | undefined },
  ): Promise<QuestionList> {
    this.demand("read");
    this.#authorizer.count();
    if (filter.from !== undefined && !this.#sees(filter.from)) return { questions: [] };
    const from =
      filter.from ?? (this.#sees("*") ? undefined : this.#authorizer.identity.questions!.from);
    const { questions } = this.#authorizer.shared.mesh;
    const { unread: _, ...page } = await questions.list({
      ...filter,
      from,
      tenant: this.#tenants(),
    });
    return { ...page, questions: page.questions.map((one) => this.#forCaller(one)) };
  }

  async get(id: string, options: Pick<QuestionFilter, "signal" | "brief"> = {}): Promise<Question> {
    this.demand("read");
    this.#authorizer.count();
    const question = await this.#authorizer.shared.mesh.questions
      .get(id, options)
      .catch(ignoring("NO_QUESTION"));
    const isOurs = this.#tenants()?.includes(question?.tenant ?? DEFAULT_TENANT) ?? true;
    if (question && isOurs && this.#sees(question.from)) return this.#forCaller(question);
    throw new MeshError("NO_QUESTION", `There is no question ${quote(id)} for you.`);
  }

  /** Changes a question in the caller's name, or in that of a person for whom it relays. */
  async change(
    action: string,
    id: string,
    { by, force }: AnswerOptions,
    act: (questions: MeshQuestions, who: AnswerOptions) => Promise<Question>,
  ): Promise<Question> {
    const via = this.#authorizer.identity.principal;
    const own = personOf(via);
    this.demand(force || action === "expire" ? "manage" : "answer");
    if (by !== undefined && by !== own) this.demand("relay");
    await this.get(id, { brief: true });
    const changed = await act(this.#authorizer.shared.mesh.questions, {
      by: by ?? own,
      via,
      force,
    });
    this.#authorizer.audit(`question.${action}`, id);
    return changed;
  }

  /** Removes the content of later events unless the caller may read all of their topic. */
  #forCaller(question: Question): Question {
    if (question.laterEvents === undefined) return question;
    const { events, problem, ...counted } = question.laterEvents;
    const topic = readableTopics(this.#authorizer).find(({ name }) => name === counted.topic);
    const mayRead =
      topic && spansTenants(this.#authorizer.identity, topicStore(publicName(topic), topic));
    // The mesh's reason may describe the gateway's role and its broker.
    const reason = problem && { problem: "The gateway cannot check all events of the topic." };
    return {
      ...question,
      laterEvents: { ...counted, ...(mayRead && events && { events }), ...reason },
    };
  }

  /** The tenants whose questions the caller may access. Undefined means all tenants. */
  #tenants(): string[] | undefined {
    const { tenant, questions } = this.#authorizer.identity;
    const { tenants = [] } = questions!;
    return tenants.includes("*") ? undefined : [tenant ?? DEFAULT_TENANT, ...tenants];
  }

  #sees(from: string): boolean {
    return this.#authorizer.identity.questions!.from.some((one) => one === "*" || one === from);
  }
}
