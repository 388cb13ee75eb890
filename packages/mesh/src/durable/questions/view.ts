import { conversationAt, namedTenant, toJson, toMs } from "@plexus/core";
import { taskOf } from "@plexus/workflow/questions";
import { problemOf } from "../../base/json-schema-problem.ts";
import type { Note } from "./notes.ts";
import type { Question, QuestionRule } from "./question.ts";
import { expiryByRule, ruleFor } from "./rules.ts";
import type { Located } from "./runs.ts";
import { textOf, toolOf } from "./wording.ts";

/** The stored data of a question. A workflow's or conversation's question has `run`, and a program's has `note.asked`. */
export interface Sources {
  readonly run?: Located | undefined;
  readonly note: Note | undefined;
  readonly rules: readonly QuestionRule[];
  /** The tenant of the task whose handler asked the question. Used if the question's own record names no tenant. */
  readonly tenant?: string | undefined;
}

/** Returns a question's tenant, or undefined if it has none. */
export function tenantOf({ run, note, tenant }: Sources): string | undefined {
  return namedTenant(run?.tenant ?? note?.tenant ?? tenant);
}

function askedOf({ run, note }: Sources) {
  if (run === undefined) return note!.asked!;
  const { asker, thread, node, interrupt, value, schema, askedAt } = run;
  if (asker.kind === "assistant") {
    const { id: conversation, user } = conversationAt(thread);
    return { from: asker.name, value, schema, askedAt, assistant: asker.name, conversation, user };
  }
  return {
    from: asker.name,
    value,
    schema,
    askedAt,
    graph: asker.name,
    thread,
    run: run.run,
    node,
    interrupt,
    task: taskOf(thread),
  };
}

/** Returns when and how the inbox expires a question. */
export function expiryOf(sources: Sources): Note["expiry"] {
  return sources.note?.expiry ?? expiryByRule(sources.rules, askedOf(sources));
}

function ruleProblemOf(sources: Sources): string | undefined {
  const { from, schema } = askedOf(sources);
  const rule = ruleFor(sources.rules, from);
  if (sources.note?.expiry || rule?.otherwise === undefined) return undefined;
  const problem = problemOf(schema, rule.otherwise);
  return problem && `The answer of the rule for ${rule.from} does not fit: ${problem}`;
}

/** Returns how a question ended, if it has. A program's question ends at its expiry time, even if the program has died. */
export function closedOf({ run, note }: Sources): Note["closed"] {
  const { closed, expiry } = note ?? {};
  if (run) {
    // The inbox's own record adds what the thread lacks: why the run was canceled, or who answered on a host of the first release.
    if (!run.closed || !closed || run.closed.ticket) return run.closed;
    return { ...run.closed, ...closed, at: run.closed.at };
  }
  if (closed || !expiry || expiry.at > Date.now()) return closed;
  return { state: "expired", at: expiry.at, answer: expiry.otherwise };
}

export function viewOf(sources: Sources): Question {
  const { run, note, rules } = sources;
  const asked = askedOf(sources);
  const closed = closedOf(sources);
  const value = toJson(asked.value) ?? null;
  const now = closed?.at ?? Date.now();
  const remind = note?.remindMs ?? ruleFor(rules, asked.from)?.remind;
  const due =
    remind === undefined ? 0 : Math.floor(Math.max(0, now - asked.askedAt) / toMs(remind));
  const fields = {
    id: (run ?? note!).id,
    kind: toolOf(value) ? "tool" : run ? "workflow" : "program",
    state: closed?.state ?? "open",
    text: textOf(value),
    ...asked,
    schema: structuredClone(asked.schema), // the caller may change what it gets, and the sources are cached
    tenant: tenantOf(sources),
    value,
    to: [...(note?.to ?? [])],
    delegatedBy: note?.delegatedBy,
    reminders: (note?.reminders ?? 0) + due,
    ...(closed
      ? {
          answer: toJson(closed.answer),
          by: closed.by,
          via: closed.via,
          closedAt: closed.at,
          problem: note?.abandoned,
        }
      : {
          claim: note?.claim && note.claim.until > now ? { ...note.claim } : undefined,
          expiresAt: earlier(run?.until, expiryOf(sources)?.at),
          problem: (run ?? note!).problem,
          ruleProblem: ruleProblemOf(sources),
        }),
  };
  return Object.fromEntries(
    Object.entries(fields).filter(([, one]) => one !== undefined),
  ) as unknown as Question;
}

function earlier(a: number | undefined, b: number | undefined): number | undefined {
  return a === undefined || b === undefined ? (a ?? b) : Math.min(a, b);
}
