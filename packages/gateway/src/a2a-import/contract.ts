import { agent } from "@plexus/core";
import { z } from "zod";

const input = z.union([
  z.string(),
  z
    .strictObject({
      text: z.string(),
      data: z.unknown(),
      skill: z.string(),
      taskId: z.string().describe("To answer the question of this task"),
      contextId: z.string().describe("To go on with this conversation"),
    })
    .partial()
    .refine(({ text, data }) => (text ?? data ?? null) !== null, "expected text or data"),
]);
export type InputMessage = Exclude<z.output<typeof input>, string>;

const output = z.object({
  state: z.enum(["completed", "input_required"]),
  text: z.string(),
  data: z.array(z.unknown()),
  files: z.array(
    z.object({
      name: z.string(),
      mediaType: z.string(),
      url: z.string().optional(),
      base64: z.string().optional(),
    }),
  ),
  taskId: z.string().optional(),
  contextId: z.string().optional(),
});
export type Reply = z.output<typeof output>;

export const SEND = {
  description: "Sends a message, and waits for the answer or a question",
  input,
  output,
};
export const STREAM = {
  ...SEND,
  description: "Like send, with the text as it comes",
  stream: z.string(),
};

/**
 * Returns the contract of a remote A2A agent that a gateway imports with `import.a2a`. Call it as any other:
 * `mesh.get(a2aAgent("travel")).send("Two nights in Oslo")`.
 */
export function a2aAgent(name: string) {
  return agent(name, {
    capabilities: { send: { ...SEND, timeout: "1h" }, stream: { ...STREAM, timeout: "1h" } },
  });
}
