import type { z } from "zod";
import { quote } from "../base/errors.ts";
import { token } from "../base/token.ts";
import { encodePayload } from "../wire/codec.ts";
import { assertParts, asserterFor } from "./declaration.ts";
import { isSchema, notSchema } from "./schema.ts";

/** A deterministic machine, for `replicate()`. */
export interface StateMachine<
  State = unknown,
  Command extends z.ZodType = z.ZodType,
  Result = unknown,
> {
  readonly kind: "machine";
  readonly name: string;
  readonly initial: State;
  readonly command: Command;
  /**
   * Applies a command to the state, or throws to refuse it. Must be pure: no clock, randomness or I/O, and no mutation of its arguments.
   * `client` is the name of the key that signed the command.
   */
  apply(
    state: State,
    command: z.output<Command>,
    context: { readonly client: string },
  ): { state: NoInfer<State>; result?: Result };
}

/**
 * Declares a deterministic state machine for {@link replicate}: its first state, the schema of its commands, and how a command
 * changes the state. A malformed machine throws at once.
 *
 * @example
 * ```ts
 * import { stateMachine } from "plexus/replication";
 * import { z } from "zod";
 *
 * const Counter = stateMachine("counter", {
 *   initial: 0,
 *   command: z.number(),
 *   apply: (sum, more) => ({ state: sum + more, result: sum + more }),
 * });
 * ```
 */
export function stateMachine<State, Command extends z.ZodType, Result = undefined>(
  name: string,
  spec: Omit<StateMachine<State, Command, Result>, "kind" | "name">,
): StateMachine<State, Command, Result> {
  const of = `Machine ${token("Machine name", name)}`;
  assertParts(of, spec);
  const { initial, command, apply } = spec;
  const assert = asserterFor(`${of}:`);
  assert(initial !== undefined, "initial, its first state, is missing");
  assert(isSchema(command), `command ${notSchema(command)}`);
  assert(typeof apply === "function", `apply is a function, not ${quote(apply)}`);
  encodePayload({ initial });
  return { kind: "machine", name, initial, command, apply };
}
