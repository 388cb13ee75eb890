import type { Duration } from "@plexus/core";
import type { AnswerOptions, MeshQuestions, Question, QuestionFilter } from "@plexus/mesh";
import { z } from "zod";
import type { Edge } from "../server/edge.ts";
import { sendJson, signalOf } from "../server/exchange.ts";
import { bodyAs, wholeNumber } from "./request.ts";
import { Answer } from "./tasks.ts";

const MAX_PAGE = 500;
const Who = z.strictObject({
  by: z.string().optional().describe("The person for whom you relay."),
  force: z.boolean().optional(),
});
const Time = z
  .union([
    z.number().nonnegative(),
    z.string().regex(/^\d+(\.\d+)?(ms|[smhd])$/, 'expected a duration such as "2h"'),
  ])
  .transform((time) => time as Duration)
  .optional();

function action<Body extends AnswerOptions>(
  summary: string,
  body: z.ZodType<Body>,
  act: (questions: MeshQuestions, id: string, body: Body) => Promise<Question>,
) {
  return {
    summary,
    body: z.preprocess((given) => given ?? {}, body),
    schema: body,
    act,
  };
}

/** The actions on a question. Each is served at `POST /questions/{id}/<name>`. */
export const QUESTION_ACTIONS = {
  answer: action(
    "Answers a question of the inbox",
    Who.extend({ answer: Answer.shape.answer }),
    (questions, id, body) => questions.answer(id, body.answer, body),
  ),
  claim: action("Keeps others from answering", Who.extend({ for: Time }), (questions, id, body) =>
    questions.claim(id, body),
  ),
  release: action("Ends a claim", Who, (questions, id, body) => questions.release(id, body)),
  delegate: action(
    "Hands a question to others",
    Who.extend({ to: z.union([z.string(), z.array(z.string())]) }),
    (questions, id, body) => questions.delegate(id, body.to, body),
  ),
  remind: action("Has webhooks tell of it again", Who, (questions, id) => questions.remind(id)),
  expire: action(
    "Ends a question, now or later",
    Who.extend({ after: Time, otherwise: z.unknown().optional() }),
    (questions, id, body) => questions.expire(id, body),
  ),
};

export function mountQuestions(edge: Edge): void {
  const { app } = edge;
  app.get("/questions", async (c) => {
    const { inbox } = await edge.caller(c);
    const { state, from, thread, task, for: person, cursor, limit } = c.req.query();
    const most = Math.min(wholeNumber("limit", limit) ?? 100, MAX_PAGE);
    return sendJson(
      c,
      200,
      await inbox.list({
        state: state as QuestionFilter["state"],
        from,
        thread,
        task,
        for: person,
        cursor,
        limit: most,
        signal: signalOf(c),
      }),
    );
  });
  app.get("/questions/:id", async (c) =>
    sendJson(
      c,
      200,
      await (await edge.caller(c)).inbox.get(c.req.param("id"), { signal: signalOf(c) }),
    ),
  );
  for (const [name, { body, act }] of Object.entries(QUESTION_ACTIONS)) {
    app.post(`/questions/:id/${name}`, async (c) => {
      const { inbox } = await edge.caller(c);
      const [id, given] = [c.req.param("id"), bodyAs<z.ZodType<AnswerOptions>>(c, body)];
      return sendJson(
        c,
        200,
        await inbox.change(name, id, given, (questions, who) =>
          act(questions, id, { ...given, ...who } as never),
        ),
      );
    });
  }
}
