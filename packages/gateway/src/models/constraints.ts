import { Script, createContext } from "node:vm";
import { parseModelJson, type Answer, type JsonSchema } from "@plexus/llm";
import { errorFinder } from "@plexus/mesh";
import type { Chat } from "./dialect.ts";
import { BadParameter } from "./wire.ts";

type Validator = ReturnType<typeof errorFinder>;
type CheckedAnswer = Pick<Answer, "text" | "toolCalls" | "finishReason">;

// Validation runs in a script with this timeout: a caller's pattern may never finish, and only a script can be interrupted.
const LIMIT_MS = 500;
const context = createContext({});
const script = new Script("work()");

/** The constraints that a request puts on its answer. Not every provider enforces them, so the gateway checks them. */
export class AnswerConstraints {
  readonly #format: Validator | undefined;
  readonly #strict = new Map<string, Validator>();
  readonly #needsCall: boolean;

  /** Compiles the request's schemas. Throws a `BadParameter` for an unusable schema. */
  constructor({ format, tools, toolChoice }: Chat) {
    if (format) this.#format = validatorOf(format.param, format.schema ?? { type: "object" });
    for (const { name, input, strict } of tools) {
      if (strict) this.#strict.set(name, validatorOf("tools", input));
    }
    this.#needsCall = toolChoice !== "auto" && toolChoice !== "none";
  }

  /** Whether the answer must be complete and checked before any of it is sent. */
  get whole(): boolean {
    return this.#format !== undefined || this.#needsCall;
  }

  /** Checks an answer, and returns the problem or undefined. Truncated text passes, because its finish reason tells the caller. */
  problem({ text, toolCalls, finishReason }: CheckedAnswer): string | undefined {
    try {
      for (const { name, input } of toolCalls) assertValid(this.#strict.get(name), input);
      if (toolCalls.length > 0 || finishReason === "length") return undefined;
      if (this.#format) assertValid(this.#format, parseModelJson(text));
      return this.#needsCall ? "it calls no tool" : undefined;
    } catch (error) {
      return (error as Error).message;
    }
  }

  /** The text of a valid answer, with any code fence removed from JSON. */
  content({ text, toolCalls, finishReason }: CheckedAnswer): string {
    const isJson = this.#format && toolCalls.length === 0 && finishReason !== "length";
    return isJson && !/^[{[].*[}\]]$/s.test(text.trim())
      ? JSON.stringify(parseModelJson(text))
      : text;
  }
}

function validatorOf(param: string, schema: JsonSchema): Validator {
  try {
    const validator = errorFinder(schema);
    errorsOf(validator, {});
    return validator;
  } catch (error) {
    throw new BadParameter(
      param,
      `the schema cannot be used: ${(error as Error).message.split("\n")[0]}`,
    );
  }
}

function assertValid(validator: Validator | undefined, value: unknown): void {
  const errors = validator ? errorsOf(validator, value) : [];
  if (errors.length > 0) throw new Error(errors.slice(0, 4).join(" "));
}

function errorsOf(validator: Validator, value: unknown): string[] {
  context["work"] = () => validator(value).map(({ error }) => error);
  try {
    return script.runInContext(context, { timeout: LIMIT_MS }) as string[];
  } finally {
    context["work"] = undefined;
  }
}
