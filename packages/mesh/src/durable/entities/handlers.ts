import type { Agent, Command, Entity } from "@plexus/core";
import { type z } from "zod";
import { type EntityContext } from "./command-context.ts";

/** The handler of one command. */
export type EntityHandler<E extends Entity, C extends Command> = (
  input: z.output<C["input"]>,
  context: EntityContext<E>,
) => z.input<C["output"]> | Promise<z.input<C["output"]>>;

/** One handler per command of the contract. */
export type EntityHandlers<E extends Entity | Agent> = HandlersOf<
  Extract<E, Entity>,
  E["commands" & keyof E]
>;

type HandlersOf<E extends Entity, All> = {
  readonly [K in keyof All]: EntityHandler<E, Extract<All[K], Command>>;
};
