import {
  isSpecType,
  specTypeSchemas,
  type ElicitRequestFormParams,
} from "@modelcontextprotocol/server";
import { MeshError, ignoring, isObject, parseAnswer } from "@plexus/core";
import type { Caller } from "../facade/caller.ts";
import type { Question } from "../facade/questions.ts";
import type { TaskView } from "../facade/task-view.ts";
import { isTyped, type Json } from "./schemas.ts";

type Requested = ElicitRequestFormParams["requestedSchema"];
type Field = Requested["properties"][string];
type Elicitation = { method: "elicitation/create"; params: ElicitRequestFormParams };

interface Form {
  readonly schema: Requested;
  read(content: Json): unknown;
}

/** Converts a schema to a form field, which can only be a text, a number, a switch or a choice. The workflow validates the rest. */
function fieldOf(schema: unknown): Field | undefined {
  if (!isObject(schema)) return undefined;
  const { format: _, ...plain } = schema;
  const { validate } = specTypeSchemas.PrimitiveSchemaDefinition["~standard"];
  for (const one of [schema, plain]) {
    const checked = validate(one);
    if (!checked.issues) return checked.value;
  }
  return undefined;
}

function jsonOrText(text: unknown): unknown {
  return typeof text === "string" ? parseAnswer(text) : text;
}

/** The form for a value of a JSON Schema. */
export function formOf(question: Pick<Question, "schema">): Form {
  const { $schema: _, ...schema } = question.schema as Json;
  const { properties, required = [] } = schema;
  const fields = Object.entries(isObject(properties) ? properties : {}).map(
    ([name, one]) => [name, fieldOf(one)] as const,
  );
  if (fields.length > 0 && fields.every(([, field]) => field)) {
    return {
      schema: { type: "object", properties: Object.fromEntries(fields), required } as Requested,
      read: (content) => content,
    };
  }
  const field = fieldOf(schema);
  const description = isTyped(schema) ? `JSON that fits ${JSON.stringify(schema)}` : "Text or JSON";
  return {
    schema: {
      type: "object",
      properties: { answer: field ?? { type: "string", description } },
      required: ["answer"],
    },
    read: ({ answer }) => (field ? answer : jsonOrText(answer)),
  };
}

/** The open questions of a task, as forms. */
export function elicitationsOf({ questions = [] }: TaskView): Record<string, Elicitation> {
  return Object.fromEntries(
    questions.map((question) => {
      const { text, problem } = question;
      const message =
        problem === undefined ? text : `${text}\nThe last answer was not taken: ${problem}`;
      return [
        question.id,
        {
          method: "elicitation/create",
          params: { mode: "form", message, requestedSchema: formOf(question).schema },
        },
      ];
    }),
  );
}

/**
 * Passes form responses to a task's open questions. A declined or dismissed form cancels the task, and its question is returned. Rejects
 * with `INVALID_INPUT`.
 */
export async function answerForms(
  { tasks }: Caller,
  { id, questions = [] }: TaskView,
  responses: Json,
): Promise<Question | undefined> {
  for (const question of questions) {
    const response = responses[question.id];
    if (response === undefined) continue;
    if (!isSpecType.ElicitResult(response))
      throw new MeshError(
        "INVALID_INPUT",
        'An answer looks like { "action": "accept", "content": { … } }.',
      );
    if (response.action !== "accept") return (await tasks.cancel(id)) ? question : undefined;
    await tasks
      .answer(id, formOf(question).read((response.content ?? {}) as Json), question.id)
      .catch(ignoring("CONFLICT")); // another answer came first
  }
  return undefined;
}
