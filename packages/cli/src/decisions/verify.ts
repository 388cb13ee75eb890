import { isDeeperJson, isMeshError, tooDeep, type DecisionCheck } from "@plexus/core";
import { verifyDecision } from "@plexus/mesh";
import type { Command } from "commander";
import {
  inspectMesh,
  meshCommand,
  repeatable,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { readTextFile } from "../arguments/read-text.ts";
import { EXIT, UsageError } from "../terminal/exit-codes.ts";
import { oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printDecision, proofOf } from "./show.ts";

interface VerifyOptions extends MeshOptions {
  readonly file?: string;
  readonly topic?: string;
  readonly trust?: string[];
}

/** Maximum nesting depth of a proof. A proof holds answers, which may be nested as deeply as any message. */
const MAX_PROOF_NESTING = 400;
const HOW = "Write one with: plexus decide show <id> --proof <file>";
const ANCHORS = {
  identity:
    "Your mesh's authority certifies the signers, and that the askers may decide in this topic.",
  keys: "The keys that you trust have signed it, or certify its signers. Roles and revocations are not checked.",
  none: "It does not prove who has made it: name the keys that you trust with --trust, --creds or --identity.",
} as const;

/** `plexus decide verify` */
export function decideVerifyCommand(): Command {
  return meshCommand("verify", "check every signature of a decision, and count again")
    .argument("[id]", "of a decision in the mesh")
    .option("-f, --file <file>", "check this proof instead; needs no broker")
    .option("--topic <topic>", "if several topics have this id")
    .option(
      "--trust <key>",
      "the public key of the authority or of an asker; repeatable",
      repeatable(String),
    )
    .addHelpText("after", "\nExit code 0: valid; 1: not valid, or still open; others: not checked.")
    .action(async (id: string | undefined, options: VerifyOptions) => {
      const { file, topic, trust } = options;
      if ((id === undefined) === (file === undefined))
        throw new UsageError("Give either the id of a decision, or --file <proof>.");
      if (file !== undefined) return show(verifyDecision(await proofIn(file), { trust }), options);
      await inspectMesh(options, async (mesh, signal) => {
        try {
          show(
            verifyDecision(proofOf(await mesh.decisions.get(id!, { topic, signal })), { trust }),
            options,
          );
        } catch (error) {
          if (!isMeshError(error, "UNTRUSTED")) throw error;
          show({ valid: false, problems: [error.message] }, options);
        }
      });
    });
}

async function proofIn(file: string): Promise<unknown> {
  const text = await readTextFile(file);
  if (isDeeperJson(text, MAX_PROOF_NESTING))
    throw new UsageError(tooDeep(file, MAX_PROOF_NESTING).message);
  let found: { proof?: unknown } | null;
  try {
    found = JSON.parse(text) as typeof found;
  } catch (cause) {
    throw new UsageError(`${file} is not JSON. ${HOW}`, { cause });
  }
  // Refuse a file that wraps the proof in other fields: calling it valid would vouch for those unsigned fields too.
  if (found?.proof) throw new UsageError(`${file} holds more than a proof. ${HOW}`);
  return found;
}

function show(check: DecisionCheck, { json }: VerifyOptions): void {
  if (!check.valid) process.exitCode = EXIT.failed;
  if (json) return printJson(check);
  if (!check.valid) {
    print(`The proof is ${paint("red", "NOT valid")}.`);
    for (const problem of check.problems) print(`  ${oneLine(problem)}`);
    return;
  }
  printDecision(check.decision);
  print(`\nThe proof is ${paint("green", "valid")}. Asked by ${oneLine(check.askers.join(", "))}.`);
  print(ANCHORS[check.anchor]);
  print(
    check.provenByVoters
      ? "Ballots that the voters have signed themselves decide it."
      : "It rests on the asker's word for what voters have answered.",
  );
}
