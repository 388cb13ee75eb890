import { writeFileSync } from "node:fs";
import { MeshError, quote } from "@plexus/core";
import { replicaKey } from "@plexus/mesh";
import { Command } from "commander";
import { print, printJson } from "../terminal/output.ts";

/** `plexus auth keygen` */
export function keygenCommand(): Command {
  return new Command("keygen")
    .description("make a key for a member of replicate(), and print its public half")
    .argument("<file>", "a new file for the secret half")
    .option("--json", "print JSON")
    .action((file: string, { json }: { json?: boolean }) => {
      const { secret, publicKey } = replicaKey();
      try {
        writeFileSync(file, `${secret}\n`, { flag: "wx", mode: 0o600, flush: true });
      } catch (error) {
        const { code } = error as { code?: string };
        const why =
          code === "EEXIST" ? "exists, and may hold a key" : `cannot be written (${code})`;
        throw new MeshError("INVALID_INPUT", `${quote(file)} ${why}. Name another file.`);
      }
      if (json) printJson({ file, publicKey });
      else print(publicKey);
    });
}
