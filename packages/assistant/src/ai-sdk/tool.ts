import { MeshError, canonicalJson, errorText, toJson, type MessageContext } from "@plexus/core";
import { resultOfGenerator, type JsonSchema, type Tool, type ToolContext } from "@plexus/llm";
import type { BindableTool, CallSite } from "../turn/tools/bound-tool.ts";
import {
  providerOf,
  type AiSdkTool,
  type SdkCallOptions,
  type SdkToolFields,
} from "./definition.ts";
import { modelMessages } from "./messages.ts";
import { outputForModel } from "./output.ts";
import { userOutput } from "./user-output.ts";

type Checked = ReturnType<Tool["check"]>;

/** A schema in the form that the AI SDK gives to zod, Standard Schema and JSON Schema alike. */
interface Schema {
  readonly json: JsonSchema;
  check(value: unknown): Promise<Checked>;
}

const MAX_PROBLEM = 1_000;
const INPUT_HOOKS = ["onInputStart", "onInputDelta", "onInputAvailable"];
const schemas = new WeakMap<object, Promise<Schema>>();

/** A tool of the AI SDK as a tool of one turn. Rejects with `INVALID_CONTRACT` if its schema cannot be sent to a model. */
export async function sdkTool(
  name: string,
  given: AiSdkTool,
  { context }: MessageContext,
): Promise<BindableTool> {
  const tool = given as SdkToolFields;
  const { description = "", needsApproval } = tool;
  const input = await schemaOf(name, tool.inputSchema);
  const { strict, inputExamples, providerOptions, title, metadata: toolMetadata } = tool;
  const [provider, options] = [
    providerOf(tool),
    defined({ strict, inputExamples, providerOptions }),
  ];
  return {
    offer: { ...(provider && { provider }), ...(Object.keys(options).length > 0 && { options }) },
    labels: defined({ title, toolMetadata, dynamic: tool.type === "dynamic" || undefined }),
    name,
    description: typeof description === "function" ? description({ context }) : description,
    schema: input.json,
    approve: Boolean(needsApproval),
    ...(INPUT_HOOKS.some((hook) => hook in tool) && { hasInputHooks: true as const }),
    check: (value) => ({ value }),
    run: () => {
      throw new Error(`Tool ${name} runs only when it is bound to a call.`);
    },
    // A model that does not have a provider's tool may still call it by its name.
    ...(provider?.executes
      ? { check: () => ({ problem: "This tool is not available now." }) }
      : { bind: (site: CallSite) => bind(name, tool, input, site) }),
    ...(tool.execute === undefined &&
      !provider?.executes && { byUser: await userOutput(name, tool) }),
  };
}

function defined(fields: object): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}

/** Prepares a tool for one call. Inputs are validated here because the SDK's schemas are async and the tool loop's `check` is not. */
async function bind(name: string, tool: SdkToolFields, input: Schema, site: CallSite) {
  const { call, values } = site;
  const verdicts = new Map<string, Checked>();
  for (const one of site.inputs) verdicts.set(keyOf(one), await input.check(one));
  const check = (value: unknown): Checked =>
    verdicts.get(keyOf(value)) ?? { problem: "It is not the input of this call." };
  const context = await contextFor(name, tool, values.context);
  const optionsOf = ({ signal, ...ours }: Omit<ToolContext, "key">): SdkCallOptions => ({
    ...ours,
    toolCallId: call.id,
    abortSignal: signal,
    context,
    experimental_context: context, // its name in versions 5 and 6
    get messages() {
      return modelMessages(site.history());
    },
  });
  const checked = check(call.input);
  if (site.isNew && "value" in checked) {
    const options = () => optionsOf({ signal: site.signal });
    const inputTextDelta = JSON.stringify(call.input);
    await tool.onInputStart?.(options());
    await tool.onInputDelta?.(Object.assign(options(), { inputTextDelta }));
    await tool.onInputAvailable?.(Object.assign(options(), { input: checked.value }));
  }
  const { needsApproval } = tool;
  return {
    check,
    approve:
      typeof needsApproval === "function"
        ? async (value: unknown, scope?: { readonly signal: AbortSignal }) =>
            Boolean(await needsApproval(value, optionsOf(scope!)))
        : Boolean(needsApproval),
    async run(value: unknown, scope: ToolContext) {
      const returned = tool.execute!(value, optionsOf(scope));
      const iterate = (Object(returned) as Partial<AsyncIterable<unknown>>)[Symbol.asyncIterator];
      const output = await (iterate ? resultOfGenerator(iterate.call(returned), scope) : returned);
      if (tool.toModelOutput === undefined) return output;
      const result = await tool.toModelOutput({ toolCallId: call.id, input: value, output });
      site.keepFull(output ?? null);
      return outputForModel(result);
    },
  };
}

/** The message's context as a tool's `contextSchema` reads it. */
export async function contextFor(
  name: string,
  tool: SdkToolFields,
  context: unknown,
): Promise<unknown> {
  if (tool.contextSchema === undefined) return context;
  const { asSchema } = await import("@ai-sdk/provider-utils");
  const result = await asSchema(tool.contextSchema as never).validate?.(context);
  if (result?.success !== false) return result ? result.value : context;
  // The SDK's error quotes the context, which the model must not read.
  const text = `The context of the message does not fit the contextSchema of tool ${name}.`;
  throw new MeshError("INVALID_INPUT", text, { cause: result.error });
}

function schemaOf(name: string, given: unknown): Promise<Schema> {
  if (Object(given) !== given) return convert(name, given);
  if (!schemas.has(given as object)) schemas.set(given as object, convert(name, given));
  return schemas.get(given as object)!;
}

async function convert(name: string, given: unknown): Promise<Schema> {
  const { asSchema } = await import("@ai-sdk/provider-utils");
  try {
    const schema = asSchema(given as never);
    return {
      json: (await schema.jsonSchema) as JsonSchema,
      async check(value) {
        const result = (await schema.validate?.(value)) ?? { success: true, value };
        if (result.success) return { value: result.value };
        return { problem: result.error.message.slice(0, MAX_PROBLEM) };
      },
    };
  } catch (error) {
    const text = `Tool ${name} has an inputSchema that cannot be sent to a model. Give a zod schema, a Standard Schema, or jsonSchema({ … }). ${errorText(error)}`;
    throw new MeshError("INVALID_CONTRACT", text, { cause: error });
  }
}

function keyOf(input: unknown): string {
  return canonicalJson(toJson([input]));
}
