import type { DecisionRecord, DecisionVote } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { field, words, type Findings } from "./findings.ts";
import { messageOf } from "./of-trace.ts";
import type { WorkScope } from "./subject.ts";

const MAX_HANDLERS = 20;
const WITHOUT_ANSWER = {
  abstained: "abstained",
  absent: "did not answer",
  spoiled: "cast a ballot that does not count",
  unneeded: "was not needed, as the result was certain",
  awaited: "has not answered yet",
};

/** Adds the decisions requested by a task or run, or by the work that it has caused. */
export async function ofVotes(
  mesh: Mesh,
  { task, run, below }: WorkScope,
  found: Findings,
): Promise<void> {
  const handlers = [...new Set([task, ...below.map(messageOf)])].filter((id) => id !== undefined);
  const [ofThread, ...ofHandlers] = await Promise.all([
    run ? mesh.decisions.list({ thread: run.thread }) : [],
    ...handlers.slice(0, MAX_HANDLERS).map((handled) => mesh.decisions.list({ handled })),
  ]);
  const ofRun = ofThread.filter(({ openedAt }) => openedAt >= run!.since && openedAt <= run!.until);
  for (const decision of [...ofRun, ...ofHandlers.flat()].toSorted(
    (a, b) => a.openedAt - b.openedAt,
  )) {
    const { id, topic, question, scores, closedAt: at } = decision;
    found.add(
      "votes",
      { text: resultOf(decision), at, value: { id, topic, question, scores } },
      id,
    );
    for (const vote of decision.votes)
      found.add("votes", { text: ballotOf(vote) }, `${id} ${vote.voter}`);
  }
}

function resultOf({ question, topic, rule, status, value, reason }: DecisionRecord): string {
  const asked = field(question, "question") ?? question;
  const vote = `The vote on "${typeof asked === "string" ? words(asked) : topic}"`;
  if (status === "open") return `${vote} is still open.`;
  if (status === "undecided") return `${vote} had no result (${reason}).`;
  return `${vote} came out "${words(value)}", ${reason === "judge" ? "by its judge" : `by the rule "${words(rule)}"`}.`;
}

function ballotOf({ voter, by = voter, state, answer, why, weight }: DecisionVote): string {
  const who = by === voter ? voter : `${voter} (${by})`;
  const weighted = weight === 1 ? "" : ` with weight ${weight.toFixed(2)}`;
  const did = state === "counted" ? `voted "${words(answer)}"${weighted}` : WITHOUT_ANSWER[state];
  return `${who} ${did}${why ? `: ${words(why)}` : "."}`;
}
