// The checks of work that asks a person.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Question } from "@plexus/mesh";
import type { NodeProcess } from "@plexus/testing";
import type { Cell } from "./cell.ts";

const TIMEOUT_MS = 10_000; // a busy machine needs seconds for the steps around the question

export async function outlastsPerson(cell: Cell): Promise<void> {
  await outlastsTimeout(cell);
  await outlastsDeaths(cell);
}

async function outlastsTimeout(cell: Cell): Promise<void> {
  const host = await cell.host("timed", { timeout: TIMEOUT_MS, toolTimeout: TIMEOUT_MS });
  // Create the inbox and await the other hosts first, so that neither uses up the timeout.
  await cell.row.together(cell, () => host.mesh.questions.post("Ready?"));
  const question = await startAsking(cell, "slow", "ask");
  await sleep(TIMEOUT_MS + 500);
  await approve(cell, question);
  await cell.allDone();
  assertPaid(cell, question);
  assert.equal(cell.provider.of(question.text, "tool").length, 1, "it has timed out");
  await host.drain();
}

/** Two deaths that counted would make the work a suspect on the third host. */
async function outlastsDeaths(cell: Cell): Promise<void> {
  const { row, key, provider } = cell;
  let host = await row.process("a", key, provider.url);
  const question = await startAsking(cell, "orphan", "ask");
  for (const name of ["b", "c"]) {
    await sleep(2_000); // the host stores that the work waits
    host = await row.process(name, key, provider.url, host);
    const hasAsked = () => provider.of(question.text, "tool").some((one) => one.host === name);
    await cell.until(`ask again on host ${name}`, hasAsked);
  }
  await approve(cell, question);
  await cell.allDone();
  const suspected = new RegExp(`${cell.kind.name}.* is suspected`);
  assert(!suspected.test(host.stderr()), "the deaths of its hosts have counted");
}

export async function keepsApproval(cell: Cell): Promise<void> {
  const { row, key, provider } = cell;
  const host = await row.process("a", key, provider.url);
  const question = await startAsking(cell, "1", "ask");
  await row.together(cell, () => host.kill());
  await approve(cell, question);
  const next = await row.process("b", key, provider.url);
  await cell.allDone();
  assertPaid(cell, question);
  const isTurn = cell.kind.agent.startsWith("assistant-") && key !== "job";
  if (isTurn) await outlastsStop(cell, next);
}

/** An approved call is stopped, and then loses its host. */
async function outlastsStop(cell: Cell, host: NodeProcess): Promise<void> {
  const { row, kind, provider } = cell;
  const { mesh } = row.site;
  provider.tool = "pay";
  provider.treat = ({ step }) => (step === "tool" ? "hold" : undefined);
  const piece = await cell.start("stopped");
  const read = async () => (await mesh.questions.list({ from: kind.name })).questions[0];
  await approve(cell, await cell.until("ask for an approval", read));
  await cell.until("begin the approved call", () => provider.of(piece, "tool")[0]);
  await kind.cancel!(mesh, piece, undefined);
  await row.together(cell, () => host.kill());
  cell.release();
  await cell.host("c");
  const hasRun = () => provider.of(piece, "tool").some((one) => one.host === "c");
  await cell.until("run the approved call after a stop", hasRun);
}

export async function closesQuestions(cell: Cell): Promise<void> {
  const host = await cell.host("a");
  const ignored = await startAsking(cell, "ended", "ask-and-go");
  cell.release();
  await cell.allDone();
  await approve(cell, ignored);
  await cell.until("act on a late answer", () => cell.provider.of(`${ignored.text}-approved`)[0]);
  if (cell.kind.cancel === undefined) return;
  await closesOnCancel(cell, await startAsking(cell, "canceled", "ask"));
  await host.drain();
  await closesOnCancel(cell, await askAndCrash(cell));
}

async function closesOnCancel(cell: Cell, question: Question): Promise<void> {
  await cell.kind.cancel!(cell.row.site.mesh, question.text, question.task);
  await assertWithdrawn(cell, question, /was canceled/);
}

/** Resolves with the question of a dead host, which the next host has not asked again. */
async function askAndCrash(cell: Cell): Promise<Question> {
  const { row, key, provider } = cell;
  const host = await row.process("b", key, provider.url);
  const question = await startAsking(cell, "orphan", "ask");
  await row.together(cell, () => host.kill());
  provider.treat = ({ step }) => (step === "tool" ? "hold" : undefined);
  await cell.host("c");
  await cell.until("go on", () => provider.of(question.text, "tool").length > 1);
  return question;
}

/** Resolves with the open question, whose text is the piece. */
async function startAsking(cell: Cell, label: string, order: "ask" | "ask-and-go") {
  cell.provider.treat = ({ step }) => {
    if (step === "tool") return order;
    return step === "second" && order === "ask-and-go" ? "hold" : undefined;
  };
  const from = await cell.start(label);
  const { questions } = cell.row.site.mesh;
  return cell.until("ask", async () => (await questions.list({ from })).questions[0]);
}

function approve(cell: Cell, { id }: Question): Promise<Question> {
  return cell.row.site.mesh.questions.answer(id, true);
}

function assertPaid({ provider }: Cell, { text }: Question): void {
  const payments = provider.of(`${text}-approved`).length;
  assert.equal(payments, 1, `it acted ${payments} times on the approval`);
}

async function assertWithdrawn(cell: Cell, question: Question, reason: RegExp): Promise<void> {
  const read = () => cell.row.site.mesh.questions.get(question.id);
  await cell.until(`withdraw ${question.text}`, async () => (await read()).state === "withdrawn");
  await assert.rejects(approve(cell, question), { code: "CONFLICT", message: reason });
}
