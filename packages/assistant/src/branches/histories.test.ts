import { isMeshError } from "@plexus/core";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import {
  HistoryChat,
  Observed,
  SECRET,
  resultOf,
} from "../../../../test/support/chat-histories.ts";
import { sized } from "../../../../test/support/size.ts";
import { exported } from "../formats/export.ts";

const TEXTS = [
  "Hello",
  "call dig",
  "call blast",
  "call remind",
  "call pay",
  "call dig",
  "call blast",
  `block ${SECRET}`,
  `mask ${SECRET}`,
  `hold ${SECRET}`,
];
// oxfmt-ignore
const WEIGHTS = { send: 14, approve: 4, refuse: 1, finish: 6, edit: 6, regenerate: 1, redo: 2, fork: 3, reimport: 1, stop: 2, late: 2, delete: 1, crash: 3 };
type Action = keyof typeof WEIGHTS;

const anyStep = fc.record({
  action: fc.oneof(
    ...Object.entries(WEIGHTS).map(([action, weight]) => ({
      arbitrary: fc.constant(action as Action),
      weight,
    })),
  ),
  text: fc.constantFrom(...TEXTS),
  /** Chooses among the messages, questions, jobs or writes, counted from the newest. */
  choice: fc.nat(5),
  /** False if the next step meets the running turn. */
  waits: fc.constantFrom(true, true, false),
});
type Step = typeof anyStep extends fc.Arbitrary<infer One> ? One : never;

const chosen = <T>(all: readonly T[], { choice }: Step) => all.at(-1 - (choice % all.length));
const count = (text: string, part: string | RegExp) => text.split(part).length - 1;

/** A conversation and its copies. Each step goes to the newest of them. */
class History implements Record<Action, (step: Step) => Promise<unknown>>, AsyncDisposable {
  readonly observed = new Observed();
  readonly chats = [new HistoryChat("c0", this.observed)];
  /** The tags of the jobs that a stop has met. No other job with a receipt may be canceled while its call stays. */
  readonly stopped = new Set<string>();
  /** For each copy, the tags of the jobs that had not ended when it was made. */
  readonly leftBehind = new Map<HistoryChat, Set<string>>();
  /** For each result that came after a stop, the index of the first conversation that must have it. */
  readonly lateFrom = new Map<string, number>();
  readonly #ignoringStop: { key: string; tag: string; chat: HistoryChat }[] = [];
  readonly #finished = new Set<string>();

  get chat(): HistoryChat {
    return this.chats.at(-1)!;
  }

  send({ text, choice }: Step) {
    const whileBusy = (["wait", "steer", "replace"] as const)[choice % 3]!;
    return this.chat.turns.sendCommand("send", { text, whileBusy });
  }

  async approve(step: Step) {
    const question = chosen(
      (await this.chat.turns.state()).questions.filter(({ held }) => !held),
      step,
    );
    if (question === undefined) return;
    this.observed.approved.add((question.call.input as { tag: string }).tag);
    await this.chat.turns.sendCommand("answer", { question: question.id, approved: true });
  }

  async refuse(step: Step) {
    const question = chosen((await this.chat.turns.state()).questions, step);
    if (question === undefined) return;
    const reason = !question.held && {
      asUser: true,
      reason: `${step.choice % 2 ? "mask" : "block"} ${SECRET}`,
    };
    await this.chat.turns.sendCommand("answer", {
      question: question.id,
      approved: false,
      ...reason,
    });
  }

  async finish(step: Step) {
    const job = chosen(await this.chat.openJobs(), step);
    if (job === undefined) return;
    await this.chat.finish(job);
    // A task is delivered at least once.
    if (step.choice % 2) await this.chat.finish(job);
    this.#finished.add(job.tag);
  }

  async edit(step: Step) {
    const replaces = await this.#message(step);
    if (replaces) await this.chat.turns.sendCommand("edit", { text: step.text, replaces });
  }

  regenerate() {
    return this.chat.turns.sendCommand("regenerate", null);
  }

  async redo(step: Step) {
    const end = chosen(
      (await this.chat.branch()).filter((one) => one.type === "turn-end"),
      step,
    );
    if (end) await this.chat.turns.sendCommand("redo", { replaces: end.turn });
  }

  async fork(step: Step) {
    const before = step.choice < 3 ? await this.#message(step) : undefined;
    const source = this.chat.turns.log.thread;
    await this.#copy(step).turns.sendCommand("fork", { source, before });
  }

  async reimport(step: Step) {
    const messages = exported(await this.chat.branch(), step.choice % 2 ? "openai" : "ui");
    if (messages.length > 0)
      await this.#copy(step).turns.sendCommand("import", { messages: JSON.stringify(messages) });
  }

  async stop() {
    const open = await this.chat.openJobs();
    for (const job of open) this.#ignoringStop.push({ ...job, chat: this.chat });
    await this.chat.turns.sendCommand("stop", {});
    for (const { job } of this.chat.turns.entries("job"))
      if (job.error?.includes("stopped")) this.stopped.add((job.input as { tag: string }).tag);
  }

  /** A tool that has ignored a stop returns its result. */
  async late() {
    const job = this.#ignoringStop.pop();
    if (job?.chat !== this.chat || this.observed.jobs.get(job.tag) !== "tool") return;
    await this.chat.finish(job);
    this.lateFrom.set(job.tag, this.chats.length - 1);
  }

  async delete() {
    const { turns } = this.chat;
    const jobs = await this.chat.openJobs();
    await turns.sendCommand("delete", null);
    for (const job of jobs) await this.chat.finish(job);
    await turns.rest();
    await expectNothingLeft(this.chat);
  }

  async crash({ choice, waits }: Step) {
    const { turns } = this.chat;
    const fatal = turns.log.writes + 1 + choice;
    turns.log.onWrite = ({ write, when }) => {
      if (write === fatal && when === (waits ? "after" : "before")) turns.crash();
    };
  }

  async [Symbol.asyncDispose]() {
    for (const chat of this.chats) await chat[Symbol.asyncDispose]();
  }

  async #message(step: Step) {
    return chosen(
      (await this.chat.branch()).filter((one) => one.type === "message"),
      step,
    )?.id;
  }

  #copy(step: Step): HistoryChat {
    const copy = new HistoryChat(`c${this.chats.length}`, this.observed, this.chat);
    const tags = Array.from({ length: this.observed.calls + 1 }, (_, at) => `<${at + 1}>`);
    this.leftBehind.set(copy, new Set(tags.filter((tag) => !this.#finished.has(tag))));
    this.chats.push(copy);
    if (!step.waits) void this.crash(step);
    return copy;
  }
}

/** Ends all jobs of a conversation, and checks what its model then knows about each job of the history. */
async function expectEachJobOnce(history: History, chat: HistoryChat): Promise<void> {
  await chat.turns.rest();
  for (const job of await chat.openJobs()) await chat.finish(job);
  await chat.turns.rest();
  expect(await chat.turns.ask("And?")).toMatchObject({ status: "completed", text: "Noted." });
  // The note on the calls of abandoned turns repeats what has run. All the rest must have each job once.
  const prompt = chat.prompt
    .replaceAll(/The user has gone back to this point(?:[^"\\]|\\.)*/g, "")
    .replaceAll("\\", "");
  for (const [tag, kind] of history.observed.jobs) {
    const about = `${tag} in ${chat.turns.log.thread}: ${prompt.replaceAll(/(?:rock | ){9,}/g, "…")}`;
    const results = count(
      prompt,
      kind === "tool" ? resultOf(tag) : new RegExp(`(?:\`n|"result":")alarm of ${tag}`),
    );
    const canceled = count(
      prompt,
      new RegExp(`${tag}"}\\), was canceled|${tag}","status":"canceled`),
    );
    const elsewhere = count(
      prompt,
      new RegExp(`${tag}"}\\): This job belongs|${tag}","note":"The job had not ended`),
    );
    const isLate = history.chats.indexOf(chat) >= (history.lateFrom.get(tag) ?? Infinity);
    const reports = isLate ? results : results + canceled + elsewhere;
    if (kind === "tool") expect(count(prompt, `map of ${tag}`), `Job: ${about}`).toBe(results);
    if (!prompt.includes(`"input":{"tag":"${tag}"}`))
      expect(prompt.includes(tag), `Job: ${about}`).toBe(false);
    // A turn that was cut off has told the model that the call's outcome is unknown.
    else if (!prompt.includes(`job of ${tag}`))
      expect(reports, `Job: ${about}`).toBeLessThanOrEqual(1);
    else {
      expect(reports, `Job: ${about}`).toBe(1);
      if (canceled) expect(history.stopped, `Job: ${about}`).toContain(tag);
      if (elsewhere) expect(history.leftBehind.get(chat), `Job: ${about}`).toContain(tag);
    }
  }
}

async function expectNothingLeft({ turns }: HistoryChat): Promise<void> {
  const { deletedAt: _, receipts, ...state } = await turns.state();
  expect(state).toEqual({ messages: [], waiting: [], questions: [] });
  expect(receipts.size).toBeLessThanOrEqual(1);
  const { records, snapshot } = await turns.log.read(turns.log.thread, { whole: true });
  const stored = Buffer.concat([...records.map(({ bytes }) => bytes), ...(snapshot?.parts ?? [])]);
  expect(stored.toString()).not.toMatch(/<\d+>|Hello|call |SECRET|Noted/);
}

function unlessRefused(error: unknown): void {
  const refusals =
    /A turn is running|is being carried out|no answer to regenerate|cannot be forked/;
  if (!isMeshError(error) || !refusals.test(error.message)) throw error;
}

async function play(steps: readonly Step[]): Promise<unknown[]> {
  await using history = new History();
  for (const step of steps) {
    await history[step.action](step).catch(unlessRefused);
    if (step.waits) await history.chat.turns.rest();
  }
  for (const chat of history.chats) await expectEachJobOnce(history, chat);
  return history.observed.violations;
}

/** Reads steps such as "send call dig" or "fork 3". */
function script(steps: string): Step[] {
  return steps.split(", ").map((step) => {
    const [, action, choice = 0, text = "Hello"] = /^(\w+)(?: (\d))?(?: (.+))?$/.exec(step)!;
    return { action: action as Action, choice: Number(choice), text, waits: true };
  });
}

/** Single random steps seldom put a message between a call and its outcome, so some steps follow such a sequence. */
const anyPassage = fc
  .tuple(
    fc.option(fc.constantFrom("send call blast, send, approve", "send call dig, send, finish"), {
      freq: 2,
    }),
    anyStep,
    anyStep,
  )
  .map(([opening, ...steps]) => (opening ? script(opening).concat(steps) : steps));

it.each([
  "send call blast, send, approve, edit, finish, edit, edit",
  "send call blast, send, approve, finish, fork, send, edit, reimport",
  "send call dig, send, finish, edit, fork 3, fork 3, edit, reimport 1",
  "send call dig, send, finish, send, fork 3, edit",
  "send call dig, send, finish, edit, fork",
  "send call remind, send, edit, fork 3",
  "send call dig, stop, send, late, fork 3, send, edit, fork 3, reimport",
  "send call dig, send call remind, finish, finish, redo 2",
  "send call dig, send, fork 3, edit, fork 3, reimport",
  "send block SECRET, send mask SECRET, send hold SECRET, fork 3, reimport, reimport 1",
  "send call pay, refuse, send call pay, refuse 1, reimport, regenerate, reimport, reimport 1",
])("the model gets each result once, and no withheld text, after: %s", async (steps) => {
  expect(await play(script(steps))).toEqual([]);
});

it(
  "in any history, calls run only with their approval, each job is reported once, and a deletion leaves nothing",
  async () => {
    const histories = fc.array(anyPassage, { maxLength: 8, size: "max" }).map((all) => all.flat());
    await fc.assert(
      fc.property(histories, async (steps) => {
        expect(await play(steps)).toEqual([]);
      }),
      {
        numRuns: sized(40, 500),
        plugins: [fc.unbiased()],
      },
    );
  },
  sized(300_000, 1_200_000),
);
