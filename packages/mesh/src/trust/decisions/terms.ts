import {
  MeshError,
  canonicalJson,
  isObject,
  quote,
  ruleOf,
  toMs,
  token,
  type DecideOptions,
  type Voter,
  assertKnownKeys,
} from "@plexus/core";
import {
  JUDGE,
  MAX_CHOICES,
  MAX_VOTERS,
  SIGNER,
  TIE_RULES,
  VOTING_RULES,
  isBareKey,
  takesLists,
  type Motion,
  type Seat,
} from "@plexus/core/decisions";
import type { Runtime } from "../../runtime/runtime.ts";
import { assertProtection } from "../../runtime/trust.ts";
import { asJson } from "./answers.ts";

/** The fields of a decision that must be the same when its id is used again. */
export type Terms = Pick<
  Motion,
  "topic" | "question" | "rule" | "choices" | "quorum" | "tie" | "seats" | "judge"
>;

export const DEFAULT_TOPIC = "general";
const OPTIONS = [
  "voters",
  "choices",
  "schema",
  "rule",
  "quorum",
  "deadline",
  "tie",
  "judge",
  "early",
  "id",
  "topic",
  "floor",
  "thread",
  "about",
  "signal",
];
const LONGEST = "21d"; // stays below the longest delay that a timer supports

/** Checks the options, before anything is stored. Throws `INVALID_CONTRACT`, `INVALID_INPUT`. */
export function termsOf(runtime: Runtime, question: unknown, options: DecideOptions): Terms {
  const voters = options?.voters;
  ensure(isObject(voters), "name the voters, as in { voters: { ada: …, bob: … } }");
  assertKnownKeys("decide()", options, OPTIONS);
  const { rule = "majority", tie = "undecided", floor = 1, schema, judge } = options;
  const topic = token("Topic", options.topic ?? DEFAULT_TOPIC);
  const seats = Object.entries(voters).map(([name, voter]) =>
    seatOf(runtime, topic, options, name, voter),
  );
  const all = seats.length;
  const { quorum = rule === "unanimity" ? all : Math.floor(all / 2) + 1 } = options;
  ensure(all >= 1 && all <= MAX_VOTERS, `it takes 1 to ${MAX_VOTERS} voters, not ${all}`);
  ensure(VOTING_RULES.includes(rule), `rule is one of ${VOTING_RULES.join(", ")}`);
  ensure(TIE_RULES.includes(tie), `tie is one of ${TIE_RULES.join(", ")}`);
  ensure(
    Number.isInteger(quorum) && quorum >= 0 && quorum <= all,
    `quorum is a whole number of voters, ${all} at most`,
  );
  ensure(typeof floor === "number" && floor >= 0.01 && floor <= 1, "floor lies between 0.01 and 1");
  ensure(
    schema === undefined || typeof schema?.safeParse === "function",
    "schema is a schema of zod",
  );
  ensure(
    !judge || !Object.hasOwn(voters, JUDGE),
    `beside a judge, no voter can be called ${JUDGE}`,
  );
  ensure(options.choices !== undefined || !takesLists(rule), `rule ${rule} needs choices`);
  ensure(options.id !== "", "an id is not empty");
  return {
    topic,
    question: asJson("A question", question),
    rule,
    quorum,
    tie,
    seats,
    ...(options.choices !== undefined && { choices: choicesOf(options.choices) }),
    ...(judge && { judge: seatOf(runtime, topic, options, JUDGE, judge) }),
  };
}

export function durationOf({ deadline, voters, judge }: DecideOptions): number {
  const people = [...Object.values(voters), judge].some((voter) => voter && "person" in voter);
  const ms = Math.ceil(toMs(deadline ?? (people ? "1d" : "5m")));
  ensure(ms > 0 && ms <= toMs(LONGEST), `deadline is a duration of up to ${LONGEST}`);
  return ms;
}

/** Throws `DUPLICATE` if the id belongs to a decision with other terms. Weights and the deadline are not compared. */
export function assertSameTerms(motion: Motion, terms: Terms): void {
  const [before, now] = [comparable(motion), comparable(terms)];
  const other = Object.keys(now).find(
    (part) => canonicalJson(before[part]) !== canonicalJson(now[part]),
  );
  if (other === undefined) return;
  throw new MeshError(
    "DUPLICATE",
    `Decision ${quote(motion.id)} exists, and differs in its ${other}. Use another id.`,
  );
}

function comparable({
  question,
  rule,
  choices,
  quorum,
  tie,
  seats,
  judge,
}: Terms): Record<string, unknown> {
  const voters = Object.fromEntries(seats.map(({ voter, signer = "" }) => [voter, signer]));
  return { question, voters, rule, choices, quorum, tie, judge };
}

function choicesOf(given: readonly unknown[]): unknown[] {
  ensure(
    Array.isArray(given) && given.length > 0 && given.length <= MAX_CHOICES,
    `choices is a list of 1 to ${MAX_CHOICES} answers`,
  );
  const choices = asJson("A choice", given) as unknown[];
  ensure(!choices.includes(null), "null abstains, so it is no choice");
  ensure(new Set(choices.map(canonicalJson)).size === choices.length, "two choices are equal");
  return choices;
}

function seatOf(
  { trust }: Runtime,
  topic: string,
  { about }: DecideOptions,
  name: string,
  voter: Voter,
): Seat {
  ensure(name.length > 0 && name.length <= 256, "a voter's name has 1 to 256 characters");
  const seat = { voter: name, weight: 1 };
  if (typeof voter === "function") return seat;
  const kinds = `voter ${name} is a function, { agent, capability }, { model: await openModels() } or { person: "name" }`;
  ensure(typeof voter === "object" && voter !== null, kinds);
  if (!("agent" in voter)) {
    ensure(
      "model" in voter
        ? typeof voter.model?.object === "function"
        : typeof voter.person === "string",
      kinds,
    );
    assertKnownKeys(`Voter ${name}`, voter, "model" in voter ? ["model", "route"] : ["person"]);
    return seat;
  }
  const { agent, capability, signer } = voter;
  assertKnownKeys(`Voter ${name}`, voter, ["agent", "capability", "signer"]);
  ensure(
    typeof capability === "string" && (typeof agent === "string" || agent?.kind === "agent"),
    kinds,
  );
  const agentName = typeof agent === "string" ? agent : agent.name;
  if (typeof agent !== "string") {
    ensure(
      Object.hasOwn(agent.capabilities, capability),
      `${agentName} has no capability ${capability}`,
    );
    ensure(
      !agent.forgettable || about !== undefined,
      `${agentName} is forgettable, and ballots are not. Say whom the decision is about, or call it from a function, and keep personal data out of the question and the answer`,
    );
    assertProtection({ trust }, agent);
  }
  const hidden = (scope: string): boolean =>
    trust !== undefined && ruleOf(trust.directory, scope).protection === "confidential";
  ensure(
    !hidden(`agent:${agentName}`) || hidden(`decision:${topic}`),
    `${agentName} is confidential, so the role needs decides: [{ topic: "${topic}", protection: "confidential" }]`,
  );
  if (signer === undefined) return seat;
  ensure(
    typeof signer === "string" && SIGNER.test(signer),
    `the signer of ${name} is what its mesh.decisions.signer says`,
  );
  ensure(
    trust !== undefined || isBareKey(signer),
    `only a process with an identity can check signer ${signer}`,
  );
  return { ...seat, signer };
}

function ensure(holds: boolean, otherwise: string): void {
  if (!holds) throw new MeshError("INVALID_CONTRACT", `decide(): ${otherwise}.`);
}
