import { storedDataOf } from "@plexus/mesh";
import type { Command } from "commander";
import {
  countArgument,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { ago, note, oneLine, print, printJson, toLine } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

interface StateOptions extends MeshOptions {
  readonly key?: string;
  readonly limit: number;
}

/** `plexus state` */
export function stateCommand(): Command {
  return meshCommand("state", "list the shared states, or the values of one")
    .argument("[state]", "which one", nameArgument)
    .option("--key <text>", "only keys that contain this")
    .option("-n, --limit <n>", "so many keys", countArgument, 100)
    .inspectAction(async (mesh, name: string | undefined, options: StateOptions) => {
      const stored = storedDataOf(mesh);
      if (name === undefined) {
        const states = await stored.states();
        if (options.json) return printJson(states);
        if (states.length === 0) return print(`No shared states in mesh ${mesh.mesh}.`);
        return printTable(
          ["STATE", "STORAGE", "BYTES"],
          states.map(({ state, storage, bytes }) => [state, storage, String(bytes)]),
        );
      }
      const keys = await stored.stateKeys(name, options.key);
      const entries = await stored.stateEntries(name, keys.slice(0, options.limit));
      if (keys.length > options.limit)
        note(`plexus: ${options.limit} of ${keys.length} keys; --limit shows more.`);
      if (options.json) return printJson(entries);
      const rows = entries.map(({ key, revision, at, value, absent }) => [
        oneLine(key),
        String(revision),
        ago(at),
        absent ? `(${absent})` : toLine(value),
      ]);
      return printTable(["KEY", "REVISION", "WRITTEN", "VALUE"], rows, { cut: ["VALUE"] });
    });
}
