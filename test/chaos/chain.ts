import { hash } from "node:crypto";
import { stateMachine } from "@plexus/core";
import { z } from "zod";

export const linked = (head: string, command: number): string =>
  hash("sha256", `${head} ${command}`, "base64url");

/** Its head depends on every command and their order. A result is the command's place. */
export const Chain = stateMachine("chain", {
  initial: { length: 0, head: "" },
  command: z.number(),
  apply: ({ length, head }, command) => ({
    state: { length: length + 1, head: linked(head, command) },
    result: length,
  }),
});
