import { MeshError, type DecisionRecord } from "@plexus/core";
import type { Command } from "commander";
import { wholeAmountArgument } from "../arguments/amount-argument.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { saveLines } from "../terminal/lines.ts";
import { ago, note, oneLine, paint, print, printJson, shellWord } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { resultOf, formatValue } from "./format.ts";

interface ShowOptions extends MeshOptions {
  readonly topic?: string;
  readonly thread?: string;
  readonly limit?: number;
  readonly proof?: string;
}

const MAX_LISTED = 1_000;

/** `plexus decide list` */
export function decideListCommand(): Command {
  return meshCommand("list", "list decisions, the newest first")
    .option("--topic <topic>", "only of this topic")
    .option("--thread <id>", "only the closed ones of this thread")
    .option("--limit <n>", "how many", wholeAmountArgument, 20)
    .inspectAction(async (mesh, options: ShowOptions, signal: AbortSignal) => {
      const { limit = 20 } = options;
      const beyond = Number.isInteger(limit) && limit >= 1 && limit < MAX_LISTED ? 1 : 0;
      const read = await mesh.decisions.list({ ...options, limit: limit + beyond, signal });
      const found = read.slice(0, limit);
      if (read.length > limit)
        note(`These are the newest ${limit}; there are more. Raise --limit, or name a --topic.`);
      else if (found.length === MAX_LISTED)
        note(`These are the newest ${limit}; there may be more. Name a --topic or a --thread.`);
      if (options.json) return printJson(found);
      if (found.length === 0)
        return print(
          `No such decisions in mesh ${mesh.mesh}. A program makes one with mesh.decide().`,
        );
      printTable(
        ["ID", "TOPIC", "ASKED", "RESULT", "QUESTION"],
        found.map((one) => [
          oneLine(one.id),
          one.topic,
          ago(one.openedAt),
          resultOf(one),
          formatValue(one.question),
        ]),
        { cut: ["QUESTION", "RESULT"], spare: ["ASKED"] },
      );
    });
}

/** `plexus decide show` */
export function decideShowCommand(): Command {
  return meshCommand("show", "show a decision and each voter's ballot")
    .argument("<id>", "of the decision")
    .option("--topic <topic>", "if several topics have this id")
    .option("--proof <file>", "write its proof there")
    .inspectAction(async (mesh, id: string, options: ShowOptions, signal: AbortSignal) => {
      const decision = await mesh.decisions.get(id, { topic: options.topic, signal });
      if (options.proof !== undefined) {
        await saveLines(
          [JSON.stringify(proofOf(decision), undefined, 2)],
          options.proof,
          "--proof",
        );
      }
      if (options.json) return printJson(decision);
      printDecision(decision);
      if (options.proof !== undefined)
        note(`Check it anywhere: plexus decide verify --file ${shellWord(options.proof)}`);
    });
}

export function proofOf({ id, proof }: DecisionRecord): unknown {
  if (proof) return proof;
  throw new MeshError(
    "CONFLICT",
    `Decision ${id} is open, so it has no proof yet. If its asker has died, ask again with this id.`,
  );
}

export function printDecision(decision: DecisionRecord): void {
  const { id, topic, question, scores, votes, openedAt, deadline, status } = decision;
  print(`Decision  ${oneLine(id)} in topic ${topic}, asked ${ago(openedAt)}`);
  print(`Question  ${formatValue(question)}`);
  print(`Result    ${paint("bold", resultOf(decision))}`);
  if (status === "open") print(`Deadline  ${new Date(deadline).toISOString()}`);
  print(
    `Scores    ${scores.map(({ answer, score }) => `${formatValue(answer)}: ${score}`).join(", ") || "-"}\n`,
  );
  printTable(
    ["VOTER", "BALLOT", "ANSWER", "WEIGHT", "SIGNED BY", "WHY"],
    votes.map(({ voter, by = voter, state, answer, weight, signer = "-", why = "" }) => [
      oneLine(by === voter ? voter : `${voter} (${by})`),
      state,
      formatValue(answer ?? "-"),
      String(weight),
      signer.replace(/^(key=.{8}).+/, "$1…"),
      oneLine(why),
    ]),
    { cut: ["WHY", "ANSWER"], spare: ["WEIGHT", "SIGNED BY"] },
  );
}
