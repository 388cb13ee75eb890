import { MeshError, approvalIn, conversationThread } from "@plexus/core";
import { choicesOf, type AnswerOptions, type Question } from "@plexus/mesh";
import { z } from "zod";
import { personOf } from "../facade/inbox.ts";
import { read, write, type Act, type Backend } from "./frame/route.ts";

const text = z.string().optional();
const One = z.object({ id: z.string(), force: z.boolean().optional() });
const Choice = One.extend({ choice: z.int(), reason: text });
const idOf = ({ id }: { id: string }) => id;

function who({ viewer }: Act, force?: boolean): AnswerOptions & { by: string } {
  return { by: personOf(viewer.name), via: `console ${viewer.name}`, force };
}

/** Prepares a question for the browser. Choices keep only their labels: an answer may name the viewer, and viewers share responses. */
function shown(question: Question) {
  const approved = question.state === "answered" ? approvalIn(question.answer) : undefined;
  const verdict = approved === undefined ? question.state : approved ? "approved" : "rejected";
  return { ...question, verdict, choices: choicesOf(question, "").map(({ label }) => label) };
}

export const questionRoutes = ({ mesh: { questions } }: Backend) => ({
  "questions/list": read(
    z.object({
      state: z.enum(["open", "closed", "all"]).optional(),
      from: text,
      for: text,
      graph: text,
      thread: text,
      task: text,
      chat: z.object({ id: z.string(), user: text, tenant: text }).optional(),
      cursor: text,
      limit: z.int().min(1).max(100).default(20),
    }),
    async ({ chat, ...filter }, { signal }) => {
      const only = chat && { thread: conversationThread(chat) };
      const page = await questions.list({ ...filter, ...only, preview: true, signal });
      return { ...page, questions: page.questions.map(shown) };
    },
  ),
  "questions/rules": read(z.object({}), () => questions.rules()),
  "questions/answer": write(
    One.extend({ answer: z.unknown() }),
    idOf,
    async ({ id, answer }, act) => shown(await questions.answer(id, answer, who(act))),
  ),
  "questions/choose": write(Choice, idOf, async ({ id, choice, reason }, act) => {
    const chosen = choicesOf(await questions.get(id), who(act).by)[choice];
    if (!chosen) throw new MeshError("INVALID_INPUT", `Question ${id} has no such choice.`);
    const answer = reason && chosen.answer === false ? { approved: false, reason } : chosen.answer;
    return shown(await questions.answer(id, answer, who(act)));
  }),
  "questions/claim": write(One, idOf, ({ id, force }, act) => questions.claim(id, who(act, force))),
  "questions/release": write(One, idOf, ({ id }, act) => questions.release(id, who(act))),
  "questions/delegate": write(One.extend({ to: z.array(z.string()) }), idOf, ({ id, to }, act) =>
    questions.delegate(id, to, who(act, true)),
  ),
  "questions/remind": write(One, idOf, ({ id }) => questions.remind(id)),
});
