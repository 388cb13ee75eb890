import { MeshError, parseAnswer, type Duration } from "@plexus/core";
import { choicesOf, type MeshQuestions, type Question } from "@plexus/mesh";
import type { Command } from "commander";
import {
  durationArgument,
  meshCommand,
  withMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { PLEXUS } from "../terminal/command-name.ts";
import { note, print, printJson, shellWord } from "../terminal/output.ts";
import { answererIn } from "../workflow/answers.ts";
import { describeState, showLater } from "./list.ts";

interface Options extends MeshOptions {
  readonly by: string;
  readonly force?: boolean;
  readonly for?: Duration;
  readonly after?: Duration;
  readonly otherwise?: string;
}

type Act = (
  questions: MeshQuestions,
  id: string,
  options: Options,
  rest: string[],
) => Promise<Question>;

const BY = ["--by <person>", "who does it (default: your identity, or your user name)"] as const;

/** `plexus inbox answer|claim|release|delegate|remind|expire|withdraw` */
export function actionCommands(): Command[] {
  return [
    personal("answer", "answer a question", async (questions, id, options, [text]) => {
      const asked = await questions.get(id);
      const answered = await questions.answer(id, typedAnswer(asked, text!, options.by), options);
      showLater(asked, note);
      return answered;
    }).argument("<answer>", "yes or no for an approval; JSON, or else text"),
    personal("claim", "keep others from answering a question", (questions, id, options) =>
      questions.claim(id, options),
    ).option("--for <duration>", "how long (default: 15m)", durationArgument),
    personal("release", "end a claim", (questions, id, options) => questions.release(id, options)),
    personal("delegate", "hand a question to other people", (questions, id, options, to) =>
      questions.delegate(
        id,
        to.flatMap((one) => one.split(",").filter((name, at) => at === 0 || name !== "")),
        options,
      ),
    ).argument("[people...]", "with spaces or commas between them; none: to all"),
    action("remind", "send a question to the webhooks again", (questions, id) =>
      questions.remind(id),
    ),
    personal("expire", "end a question, now or later", async (questions, id, options) => {
      const text = options.otherwise;
      const otherwise =
        text === undefined ? undefined : typedAnswer(await questions.get(id), text, options.by);
      return questions.expire(id, { ...options, otherwise });
    })
      .option("--after <duration>", "default: now", durationArgument)
      .option(
        "--otherwise <answer>",
        "the answer to use when it expires; without one, its run is canceled",
      ),
    action("withdraw", "take a question back, and cancel its run", (questions, id, options) =>
      questions.withdraw(id, options),
    ).option(...BY),
  ];
}

function personal(name: string, description: string, act: Act): Command {
  return action(name, description, act)
    .option(...BY)
    .option("--force", "also if it is claimed by, or meant for, another person");
}

function action(name: string, description: string, act: Act): Command {
  const command = meshCommand(name, description).argument("<id>", "of the question");
  return command.action(() => {
    const options = command.opts<Partial<Options>>();
    const [id, ...rest] = command.args;
    return withMesh(options, async (mesh, signal) => {
      const own = answererIn(mesh).by;
      const { by = own } = options;
      const acting = { ...options, by, signal, ...(by !== own && { via: own }) };
      const question = await act(mesh.questions, id!, acting, rest);
      if (options.json) return printJson(question);
      const { state, reminders, expiresAt, thread = question.task } = question;
      const until = expiresAt ? `, and expires at ${new Date(expiresAt).toISOString()}` : "";
      print(
        `Question ${id} is ${describeState(question)}${until}.${name === "remind" ? ` Reminders: ${reminders}.` : ""}`,
      );
      if (state === "answered" && thread)
        note(`What led to it: ${PLEXUS} why ${shellWord(thread)}`);
    });
  });
}

function typedAnswer(question: Question, text: string, by: string): unknown {
  const label = /^(yes|approve)$/i.test(text) ? "Approve" : /^(no|reject)$/i.test(text) && "Reject";
  const choice = choicesOf(question, by).find((one) => one.label === label);
  if (choice) return choice.answer;
  const parsed = parseAnswer(text);
  const { type, anyOf = [{ type }] } = question.schema as {
    type?: unknown;
    anyOf?: { type?: unknown }[];
  };
  const takes = (name: string): boolean => anyOf.some((one) => [one.type].flat().includes(name));
  const isTooLong = typeof parsed === "string" && /^-?[1-9]\d*$/.test(text);
  if (isTooLong && !takes("string") && (takes("number") || takes("integer"))) {
    throw new MeshError(
      "INVALID_INPUT",
      `The question takes a number, and numbers are exact only up to ±${Number.MAX_SAFE_INTEGER}. It stays open.`,
    );
  }
  return type === "string" && typeof parsed !== "string" ? text : parsed;
}
