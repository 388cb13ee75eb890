import { tryParseJson } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { ago, oneLine, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { formatValue } from "./format.ts";

interface WeightOptions extends MeshOptions {
  readonly topic?: string;
  readonly allWrong?: boolean;
  readonly history?: boolean;
}

const NONE =
  "No outcome is reported in this topic, so all weigh 1. Report one: plexus decide report <id> <answer>";

/** `plexus decide report` */
export function decideReportCommand(): Command {
  return meshCommand("report", "tell which answer was right; that changes the voters' weights")
    .argument("<id>", "of the decision")
    .argument("<answer>", "a text, or JSON")
    .option("--topic <topic>", "if several topics have this id")
    .option("--all-wrong", "confirm an answer that matches no choice or ballot")
    .inspectAction(
      async (mesh, id: string, text: string, options: WeightOptions, signal: AbortSignal) => {
        const { topic, scores } = await mesh.decisions.get(id, { topic: options.topic, signal });
        const known = scores.some(({ answer }) => answer === text);
        await mesh.decisions.report(id, known ? text : tryParseJson(text, text), {
          topic,
          allWrong: options.allWrong,
          signal,
        });
        await showWeights(mesh, topic, options);
      },
    );
}

/** `plexus decide weights` */
export function decideWeightsCommand(): Command {
  return meshCommand("weights", "show how much each voter counts in a topic")
    .argument("[topic]", "of decisions", "general")
    .option("--history", "show the last 100 outcomes instead")
    .inspectAction(async (mesh, topic: string, options: WeightOptions, signal: AbortSignal) => {
      await (options.history ? showHistory : showWeights)(mesh, topic, options);
      if (options.json) return;
      const others = (await mesh.decisions.topics({ signal })).filter((one) => one !== topic);
      if (others.length > 0)
        print(
          `\nOther topics: ${oneLine(others.join(", "))}. See one: plexus decide weights <topic>`,
        );
    });
}

async function showWeights(mesh: Mesh, topic: string, { json }: WeightOptions): Promise<void> {
  const weights = await mesh.decisions.weights(topic);
  if (json) return printJson(weights);
  print(`Topic ${topic}`);
  if (weights.length === 0) return print(NONE);
  printTable(
    ["VOTER", "WEIGHT", "RIGHT", "WRONG"],
    weights.map(({ voter, weight, right, wrong }) => [
      oneLine(voter),
      weight.toFixed(2),
      right.toFixed(0),
      wrong.toFixed(0),
    ]),
  );
}

async function showHistory(mesh: Mesh, topic: string, { json }: WeightOptions): Promise<void> {
  const changes = await mesh.decisions.history(topic, { limit: 100 });
  if (json) return printJson(changes);
  print(`Topic ${topic}`);
  if (changes.length === 0) return print(NONE);
  printTable(
    ["DECISION", "REPORTED", "ANSWER", "WEIGHTS"],
    changes.map(({ decision, at, answer, voters }) => [
      oneLine(decision),
      ago(at),
      formatValue(answer),
      oneLine(voters.map(({ voter, weight }) => `${voter} ${weight}`).join(", ")),
    ]),
    { cut: ["ANSWER"], wrap: ["WEIGHTS"] },
  );
}
