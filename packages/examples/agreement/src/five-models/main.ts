import { writeFile } from "node:fs/promises";
import { parseArgs } from "node:util";
import type { ClosedDecision } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { connect, verifyDecision } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { realPanel, standInPanel } from "./panel.ts";

const EXAMPLE = ["Which number is larger, 9.9 or 9.11?", "9.9", "9.11"];

async function vote(
  question: string,
  choices: string[],
  real: boolean,
): Promise<ClosedDecision<string>> {
  await using standIn = real ? undefined : await startModelServer();
  const panel = Object.entries(standIn ? standInPanel(standIn, choices) : realPanel(process.env));
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, name: "asker", http: false });
  await using model = await openModels({
    groups: Object.fromEntries(panel.map(([name, one]) => [name, { deployments: [one] }])),
  });
  const voters = Object.fromEntries(panel.map(([name]) => [name, { model }]));
  return await mesh.decide(question, { voters, choices, early: false, deadline: "1m" });
}

function check({ proof }: ClosedDecision): void {
  const [first, ...others] = proof.ballots;
  const versions = {
    "The proof": proof,
    "With a changed ballot": { ...proof, ballots: [{ ...first, answer: null }, ...others] },
    "Without a ballot": { ...proof, ballots: others },
  };
  for (const [name, version] of Object.entries(versions)) {
    const { valid, problems } = verifyDecision(version, { trust: [proof.motion.signer] });
    console.log(`${name}: ${valid ? "valid" : `NOT valid. ${problems[0]}`}`);
  }
}

try {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      real: { type: "boolean", default: false },
      out: { type: "string", default: "proof.json" },
    },
  });
  const [question = "", ...choices] = positionals.length > 0 ? positionals : EXAMPLE;
  if (choices.length < 2)
    throw new Error('Usage: [--real] [--out <file>] ["question" choice choice …]');
  if (!values.real)
    console.log("These voters are scripted STAND-INS, not models. With keys, add --real.\n");
  const decision = await vote(question, choices, values.real);
  console.log(question);
  for (const { voter, state, answer = state, why = "" } of decision.votes) {
    console.log(`  ${voter.padEnd(20)}${String(answer).padEnd(8)} ${JSON.stringify(why)}`);
  }
  console.log(`Result: ${decision.value ?? `undecided (${decision.reason})`}\n`);
  check(decision);
  await writeFile(values.out, JSON.stringify(decision.proof, undefined, 2));
  console.log(
    `\nplexus decide verify --file ${values.out} --trust ${decision.proof.motion.signer}`,
  );
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 1;
}
