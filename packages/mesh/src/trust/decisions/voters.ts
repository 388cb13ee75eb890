import type { Agent, Duration, Voter, VoterContext, VotingRule } from "@plexus/core";
import type { z } from "zod";
import {
  blankOf,
  explained,
  modelReply,
  normalised,
  readReply,
  textOf,
  type Form,
} from "./answers.ts";
import type { Tabled } from "./keys.ts";
import type { VoterReply } from "./poll.ts";

type Call = (
  input: unknown,
  options: { signal: AbortSignal; isHarmless: boolean },
) => Promise<unknown>;

/** The part of a mesh through which a decision reaches agents and people. */
export interface Reach {
  get(agent: Agent): object;
  readonly agents: {
    invoke(agent: string, capability: string, ...call: Parameters<Call>): Promise<unknown>;
  };
  readonly questions: {
    post(
      value: unknown,
      options: {
        schema: z.ZodType;
        key: string;
        to: string;
        from: string;
        expires: Duration;
        about: string | undefined;
      },
    ): Promise<{ readonly id: string }>;
    wait(
      id: string,
      options: { schema: z.ZodType; signal: AbortSignal },
    ): Promise<{ readonly answer: unknown; readonly by?: string | undefined; readonly at: number }>;
    withdraw(id: string): Promise<unknown>;
  };
}

/** The inputs for asking one voter. */
export interface Turn {
  readonly poll: Tabled;
  readonly question: unknown;
  readonly form: Form;
  readonly context: VoterContext;
  readonly deadline: number;
  /** Registers a cleanup to run when the decision ends. */
  readonly atEnd: (undo: () => Promise<unknown>) => void;
}

const RANK = "Rank the choices, the best first, each once.";
const HOW: Partial<Record<VotingRule, string>> = {
  approval: "List each choice that you approve of, once.",
  borda: RANK,
  instantRunoff: RANK,
};

/** Asks a voter. Returns undefined if the voter has stored its own ballot. For a person, `at` is the time of the answer. */
export async function askVoter(
  reach: Reach | undefined,
  voter: Voter,
  turn: Turn,
): Promise<(VoterReply & { at?: number }) | undefined> {
  const { poll, question, form, context } = turn;
  const { signal } = context;
  if (typeof voter === "function") return readReply(form, await voter(question, context));
  if ("agent" in voter) {
    const { agent, capability, signer } = voter;
    const call: Call =
      typeof agent === "string"
        ? (input, options) => reach!.agents.invoke(agent, capability, input, options)
        : (reach!.get(agent) as Record<string, Call>)[capability]!;
    // A voter that is asked again has one ballot, and no task may outlive the poll.
    const options = { signal, isHarmless: true, asTask: false } as const;
    if (signer === undefined) return readReply(form, await call(question, options));
    await call({ motion: poll.motion, voter: context.voter }, options);
    return undefined;
  }
  const [schema, rest] = blankOf(form);
  const how = HOW[form.rule];
  const votes = context.votes?.map(({ voter: name, answer, why }) => ({
    voter: name,
    answer,
    why,
  }));
  const asked = poll.motion.question;
  if ("model" in voter) {
    const system = `Give a brief reason, then your answer. ${how ?? "Keep the answer as short as it can be."}`;
    const prompt =
      textOf(asked) +
      (votes ? `\n\nYou are the judge. The voters did not agree: ${textOf(votes)}` : "");
    const { object, model } = await voter.model.object(
      voter.route ?? context.voter,
      { system, prompt, schema: modelReply(form, schema) },
      { signal, cache: false }, // with the cache, two voters could share one answer
    );
    return { ...explained(rest, object as object), by: model };
  }
  const { questions } = reach!;
  const title =
    typeof asked === "string"
      ? { question: asked }
      : { question: "How do you vote?", about: asked };
  const posted = questions.post(
    { ...title, decision: context.id, ...(how && { how }), ...(votes && { votes }) },
    {
      schema,
      key: `${poll.digest}/${context.voter}`,
      to: voter.person,
      from: "decide",
      about: poll.motion.origin["about"],
      expires: Math.max(1, turn.deadline - Date.now()),
    },
  );
  turn.atEnd(async () => questions.withdraw((await posted).id));
  const { answer, by, at } = await questions.wait((await posted).id, { schema, signal });
  return { answer: normalised(rest, answer), by, at };
}
