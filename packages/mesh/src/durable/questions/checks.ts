import { MeshError, encodePayload, quote } from "@plexus/core";
import type { Question } from "./question.ts";

export const MAX_BYTES = 32_768;
const MAX_PEOPLE = 32;

export const invalid = (text: string): MeshError => new MeshError("INVALID_INPUT", text);

export function notTaken(problem: string): MeshError {
  return invalid(`The answer is not taken, and the question stays open. ${problem}`);
}

/** Validates and trims the name of a person or program. */
export function checkName(what: string, name: unknown): string {
  if (typeof name === "string" && /^[^\p{Cc}]{1,200}$/u.test(name) && name.trim())
    return name.trim();
  throw invalid(`${what} is a name of 1 to 200 characters on one line, not ${quote(name)}.`);
}

export function checkPeople(to: string | readonly string[]): string[] {
  const people = [...new Set([to].flat().map((name) => checkName("to", name)))];
  if (people.length <= MAX_PEOPLE) return people;
  throw invalid(`A question is meant for at most ${MAX_PEOPLE} people, or for all.`);
}

/** Throws `MESSAGE_TOO_LARGE` if a value is too large for the inbox's own store. */
export function checkSize(what: string, value: unknown): void {
  if (encodePayload(value).length <= MAX_BYTES) return;
  throw new MeshError(
    "MESSAGE_TOO_LARGE",
    `${what} may have ${MAX_BYTES} bytes. Link to what is larger.`,
  );
}

/** Returns the reason why a person may not answer an open question, or undefined if the person may. */
export function obstacle({ claim, to }: Question, person: string): string | undefined {
  if (claim) return claim.by === person ? undefined : `is claimed by ${claim.by}`;
  if (to.length === 0 || to.includes(person)) return undefined;
  return `is meant for ${to.join(" or ")}, not for ${person}`;
}

/** Throws `CONFLICT` unless the question is open and, if `person` is given, that person may answer it. */
export function assertOpen(question: Question, person?: string): void {
  const { id, state, by, problem } = question;
  const hindrance = person && obstacle(question, person);
  const why = {
    open: hindrance && `${hindrance}. To take it over, claim it with force`,
    answered: `was answered already${by ? ` by ${by}` : ""}, and that answer counts`,
    expired: "has expired",
    withdrawn: "was withdrawn",
  }[state];
  if (!why) return;
  const details = { id, state, by };
  const reason = state === "withdrawn" && problem ? ` ${problem}` : "";
  throw new MeshError("CONFLICT", `Question ${id} ${why}.${reason}`, { retryable: false, details });
}
