import { isMeshError } from "@plexus/core";
import { tool } from "@plexus/llm";
import { repairToolInput, workspaceEditor } from "@plexus/workspace";
import type { z } from "zod";
import type { CrewContext } from "./crew-context.ts";
import { candid, noteUnseen } from "./withheld.ts";

interface Question<S extends z.ZodObject> {
  readonly agent: string;
  /** The name under which the agent's steps are recorded. */
  readonly name: string;
  readonly system: string;
  readonly prompt: string;
  readonly schema: S;
  readonly maxCostUsd?: number;
}

const STEPS = 12;
const MAX_NOTES = 30_000;

/** Lets an agent read files until it submits its answer. If it never submits, or reads too much, a final call asks for the answer. */
export async function conclude<S extends z.ZodObject>(
  crew: CrewContext,
  { agent, name, system, prompt, schema, maxCostUsd = Infinity }: Question<S>,
): Promise<z.output<S>> {
  const { llm, effects, signal } = crew;
  const editor = workspaceEditor(crew.workspace(agent), {
    readOnly: true,
    onEvent: (event) => {
      if (event.type === "read") crew.tell({ type: "reads", agent, text: event.path });
    },
  });
  const submit = tool("submit", {
    description: "Hands in your answer, and ends your work.",
    input: schema,
    run: (input) => input,
  });
  let answer: z.output<S> | undefined;
  let notes = "";
  try {
    const ask = {
      system: `${system} Call submit within ${STEPS} steps.`,
      prompt,
      tools: [
        ...editor.tools.map((one) => candid(crew, agent, one)),
        {
          ...submit,
          check: (input: unknown) => submit.check(repairToolInput(schema.shape, input)),
        },
      ],
    };
    const { text } = await llm.run(agent, ask, {
      name,
      effects,
      signal,
      maxCostUsd,
      maxSteps: STEPS,
      partial: true,
      onStep: (event) => {
        if (event.type !== "tools") return;
        notes = `${notes}\n${event.results.map(({ output }) => output).join("\n")}`;
        answer = event.results.find((one) => one.name === submit.name && !one.failed)
          ?.output as typeof answer;
        if (answer !== undefined) throw new Error("submitted"); // stop now, to avoid paying for a closing message
      },
    });
    notes += `\n${text}`;
  } catch (error) {
    if (answer !== undefined) return answer;
    if (!isOutOfSteps(error) && kindOf(error) !== "tooLong") throw error;
  }
  if (notes.length > MAX_NOTES) {
    const gap = `the first ${notes.length - MAX_NOTES} characters of the files that it had looked up`;
    noteUnseen(crew, agent, `when it answered, ${gap}`);
    notes = ` (cut: the first ${notes.length - MAX_NOTES} characters are left out)\n${notes.slice(-MAX_NOTES)}`;
  }
  const last = {
    system,
    prompt: `${prompt}\n\nWhat you have found:${notes.toWellFormed()}\n\nAnswer now.`,
    schema,
  };
  return (await llm.object(agent, last, { signal, confirm: true })).object;
}

/** The kind of a model call's failure, such as `tooLong`. */
export function kindOf(error: unknown): string | undefined {
  return isMeshError(error) ? (error.details as { kind?: string } | undefined)?.kind : undefined;
}

/** True if a tool loop has reached its own step or cost limit. An error of the crew's budget has `details`. */
export function isOutOfSteps(error: unknown): boolean {
  return isMeshError(error, "BUDGET_EXCEEDED") && error.details === undefined;
}
