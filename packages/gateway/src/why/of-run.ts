import { isListed } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import {
  graphContract,
  readCourse,
  readRun,
  type CourseEvent,
  type RunReport,
} from "@plexus/workflow";
import type { Fact } from "./explanation.ts";
import { field, verdict, words, type Findings } from "./findings.ts";
import { describeOutcome, ofUnanswered } from "./of-questions.ts";
import { preview } from "./preview.ts";
import type { RunPlace } from "./subject.ts";

/** Adds the events that a thread has recorded for one run. */
export async function ofRun(mesh: Mesh, { graph, thread, run }: RunPlace, found: Findings) {
  const store = mesh.threads(graphContract(graph));
  const { events, ...range } = await readCourse(store, thread, run);
  const report = await readRun(store, thread, range);
  const asked = new Map<string, unknown>();
  for (const event of events) note(event, asked, found);
  const { state } = report;
  if (asked.size > 0 && events.some(({ type }) => type === "cancel" || type === "due"))
    await found.read("Questions to people", () =>
      ofUnanswered(mesh, { graph, thread, run: state.run }, found),
    );
  for (const { value } of state.interrupts) {
    const text = `It waits for a person's answer.${questionIn(value)}`;
    found.add("approvals", { text, tone: "warn", value });
  }
  found.add("outcome", outcome(report), "end");
  const start = events.find((event) => event.type === "start");
  if (!start) found.missing.add("It is a fork: its input is on the thread that it came from.");
  return {
    run: state.run,
    state: state.status,
    trace: start?.trace,
    since: start?.at ?? 0,
    until: range.checkpoint ? state.at : Infinity,
  };
}

function note(event: CourseEvent, asked: Map<string, unknown>, found: Findings): void {
  const { at } = event;
  const step = (text: string, value?: unknown, tone?: Fact["tone"]): void =>
    found.add("steps", { text, at, value, tone });
  switch (event.type) {
    case "start":
      found.reasons(event.writes["why"]);
      return found.add("inputs", { text: "The run's input", at, value: event.writes });
    case "done": {
      const { writes, goto } = event.result;
      found.reasons(writes["why"]);
      const next = [...new Set(goto.map((to) => (typeof to === "string" ? to : to.node)))];
      const wrote = Object.keys(writes).length > 0;
      const did = wrote ? `wrote ${preview(writes)}` : "ended";
      const then = next.length > 0 ? ` Next step: "${next.join('", "')}".` : "";
      return step(
        `Step "${event.node}" ${did}${did.endsWith("…") ? "" : "."}${then}`,
        wrote ? writes : undefined,
      );
    }
    case "failed":
      return step(
        `Step "${event.node}" failed, ${event.error.code}: ${words(event.error.message)}`,
        undefined,
        "bad",
      );
    case "effect":
      return isListed(event.name) ? found.effect(event.name, event.value, at) : undefined;
    case "waits": {
      const { wait, task } = event;
      if (wait.kind !== "interrupt") return;
      asked.set(task, wait.value);
      if (wait.problem === undefined) return;
      return found.add("approvals", {
        text: `That answer was not taken: ${wait.problem}`,
        at,
        tone: "warn",
      });
    }
    case "answer": {
      const [question, answer] = [asked.get(event.task), event.value];
      const { by, expired } = event;
      const claimed = field(answer, "by");
      if (!by && !expired)
        found.missing.add(
          claimed
            ? "The name of the person is from the answer itself: it did not come through the inbox."
            : "Who answered was not recorded: the answer did not come through the inbox.",
        );
      const { text, tone } = expired
        ? describeOutcome({ state: "expired", by, answer })
        : verdict(words(by ?? claimed ?? "A person"), answer);
      return found.add("approvals", {
        text: text + questionIn(question),
        tone,
        at,
        value: { question, answer },
      });
    }
    case "signal":
      return found.add("inputs", { text: `The event "${event.name}"`, at, value: event.value });
    case "update":
      return found.add("inputs", {
        text: "A change of its state from outside",
        at,
        value: event.writes,
      });
    case "cancel":
      return step(`It was canceled: ${event.reason}`, undefined, "bad");
    case "retry":
      return step("It was continued after its failure.");
    case "takeover":
      return step("Another process took it over.");
    default:
  }
}

function questionIn(value: unknown): string {
  const text = field(value, "question") ?? value;
  return typeof text === "string" ? ` The question: ${words(text)}` : "";
}

function outcome({ state: { status, error, next, values, at }, unreduced }: RunReport): Fact {
  if (error) {
    const how = status === "canceled" ? "was canceled" : "failed";
    return { text: `The run ${how}, ${error.code}: ${words(error.message)}`, tone: "bad", at };
  }
  if (status !== "completed") {
    return {
      text: `Nothing yet: the run is ${status} at "${[...new Set(next)].join('", "')}".`,
      tone: "warn",
    };
  }
  const value = Object.fromEntries(
    Object.entries(values).filter(([key]) => !unreduced.includes(key)),
  );
  const { summary } = value;
  return { text: typeof summary === "string" ? words(summary) : "The run completed.", at, value };
}
