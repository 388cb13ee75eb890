import { defined } from "@plexus/core";
import type { CallOptions, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { prepareCall } from "../arguments/contract-input.ts";
import {
  meshCommand,
  nameArgument,
  withMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { print, printJson, toText, write } from "../terminal/output.ts";
import { readInput } from "../arguments/read-input.ts";
import { UsageError } from "../terminal/exit-codes.ts";

interface CallCommandOptions extends MeshOptions {
  readonly key?: string;
  readonly stream?: true;
}

/** `plexus call` */
export function callCommand(): Command {
  return meshCommand("call", "call a capability of an agent, or a command of an entity")
    .argument("<agent>", "name of the agent or entity", nameArgument)
    .argument("<capability>", "name of the capability or command", nameArgument)
    .argument("[input]", "JSON, @file with JSON, or - for JSON on standard input")
    .option("--key <key>", "the key of an entity; for an agent, equal keys may go to one instance")
    .option("--stream", "show the chunks of a streaming capability as they come")
    .addHelpText(
      "after",
      '\nExample: plexus call analyst score \'{"symbol":"SPX","closes":[100,104]}\' --timeout 500ms\n         plexus call account deposit 500 --key ada\n\nWith --json: the result; with --stream too: a line {"chunk": …} for each chunk, then {"result": …}.\nA bigint is a decimal text, binary is base64, a Date ISO 8601: so they are printed, and so the input may have them.',
    )
    .action(
      async (
        agent: string,
        capability: string,
        argument: string | undefined,
        options: CallCommandOptions,
      ) => {
        const typed = await readInput(argument);
        await withMesh(options, async (mesh, signal) => {
          const { input, isEntity } = await prepareCall(mesh, agent, capability, typed, options);
          const { key, timeout } = options;
          if (isEntity && key === undefined) {
            throw new UsageError(`${agent} is an entity: say which one with --key <key>.`);
          }
          if (isEntity && options.stream)
            throw new UsageError("Commands of entities do not stream: leave out --stream.");
          const call: CallOptions = { signal, ...defined({ key, timeout }) };
          if (options.stream) await stream(mesh, agent, capability, input, call, options);
          else {
            const result = isEntity
              ? await mesh.entities.invoke(agent, key!, capability, input, call)
              : await mesh.agents.invoke(agent, capability, input, call);
            if (options.json) printJson(result);
            else print(toText(result));
          }
        });
      },
    );
}

async function stream(
  mesh: Mesh,
  agent: string,
  capability: string,
  input: unknown,
  call: CallOptions,
  { json }: CallCommandOptions,
): Promise<void> {
  const chunks = mesh.agents.invokeStream(agent, capability, input, call);
  let written = "";
  for await (const chunk of chunks) {
    if (json) printJson({ chunk });
    else if (typeof chunk === "string") {
      write(process.stdout, chunk);
      written += chunk;
    } else print(toText(chunk));
  }
  const result = await chunks.result;
  if (json) {
    printJson({ result });
    return;
  }
  if (written !== "" && !written.endsWith("\n")) print("");
  // If a handler returns nothing, the result is the joined chunks, which have been printed already.
  if (result !== undefined && result !== null && result !== written)
    print(`result: ${toText(result)}`);
}
