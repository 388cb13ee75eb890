import { MeshError, errorText } from "@plexus/core";
import type { JsonSchema, UserOutput } from "@plexus/llm";
import { errorFinder } from "@plexus/mesh";
import { z } from "zod";
import type { SdkToolFields } from "./definition.ts";
import { outputForModel } from "./output.ts";

const MAX_PROBLEM = 1_000;

/** Reads the `outputSchema` and the `toModelOutput` of a tool without `execute`. Rejects with `INVALID_CONTRACT`. */
export async function userOutput(name: string, tool: SdkToolFields): Promise<UserOutput> {
  const reading = await readingOf(tool.outputSchema).catch((error: unknown) => {
    const text = `Tool ${name} has an outputSchema that cannot check the user's answers. ${errorText(error)}`;
    throw new MeshError("INVALID_CONTRACT", text, { cause: error });
  });
  if (tool.toModelOutput === undefined) return reading;
  return {
    ...reading,
    forModel: async (output, { id, input }) =>
      outputForModel(await tool.toModelOutput!({ toolCallId: id, input, output })),
  };
}

async function readingOf(given: unknown): Promise<UserOutput> {
  if (given === undefined) return { schema: {}, check: (value) => ({ value }) };
  const { asSchema } = await import("@ai-sdk/provider-utils");
  const sdk = asSchema(given as never);
  const schema = (await sdk.jsonSchema) as JsonSchema;
  // The SDK's `jsonSchema()` validates nothing unless it is given a function.
  const validate = sdk.validate ?? validatorOf(schema);
  return {
    schema,
    async check(value) {
      const result = await validate(value);
      if (result.success) return { value: result.value };
      const { error } = result;
      const problem = error instanceof z.core.$ZodError ? z.prettifyError(error) : error.message;
      return { problem: problem.slice(0, MAX_PROBLEM) };
    },
  };
}

function validatorOf(schema: JsonSchema) {
  const errorsIn = errorFinder(schema, { defaultDraft: "7", shortCircuit: false });
  return (value: unknown) => {
    const errors = errorsIn(value);
    if (errors.length === 0) return { success: true, value } as const;
    const problems = errors.map(({ instanceLocation, error }) => `${instanceLocation}: ${error}`);
    return { success: false, error: new Error(problems.join(" ")) } as const;
  };
}
