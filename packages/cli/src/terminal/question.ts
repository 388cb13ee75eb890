import { createInterface } from "node:readline/promises";
import { shownAt } from "./terminal.ts";

/** What is typed; undefined for nothing. */
export async function askLine(
  question: string,
  { signal, out: output }: { readonly signal: AbortSignal; readonly out: NodeJS.WritableStream },
): Promise<string | undefined> {
  const terminal = createInterface({ input: process.stdin, output });
  const { promise: closed, resolve } = Promise.withResolvers<undefined>();
  terminal.on("SIGINT", () => process.kill(process.pid, "SIGINT")); // a second one may end all
  terminal.on("close", () => resolve(undefined));
  try {
    const text = await Promise.race([
      terminal.question(shownAt(output, question), { signal }),
      closed,
    ]);
    if (text === undefined) output.write("\n"); // Ctrl-D leaves the cursor behind the question
    return text?.trim() || undefined;
  } finally {
    terminal.close();
  }
}
