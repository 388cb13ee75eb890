import type { Message } from "@plexus/core/pbft";
import { Violation } from "../violation.ts";

/** Sees what correct replicas and clients do, and throws when a promise is broken. */
export class Referee {
  readonly #digests = new Map<number, string>();
  readonly #votes = new Map<string, string>();
  /** The longest history so far. All others must be beginnings of it. */
  history = "";

  executed(name: string, seq: number, digest: string): void {
    const first = this.#digests.get(seq) ?? digest;
    if (first !== digest)
      throw new Violation(
        `divergence: ${name} executes ${digest} as number ${seq}, another ${first}`,
      );
    this.#digests.set(seq, digest);
  }

  reached(name: string, history: string): void {
    if (this.history.startsWith(history)) return;
    if (!history.startsWith(this.history))
      throw new Violation(`divergence: ${name} has ${history}, another ${this.history}`);
    if (/[^A-Z]|(.).*\1/.test(history))
      throw new Violation(`${name} has executed a forged request, or one twice: ${history}`);
    this.history = history;
  }

  believed(operation: string, result: string): void {
    if (!result.endsWith(operation) || !this.history.startsWith(result))
      throw new Violation(`a client believes ${result} of ${operation}`);
  }

  sent(message: Message): void {
    const vote = message.type === "proposal" ? message.prePrepare : message;
    if (!("view" in vote && "digest" in vote)) return;
    const key = `${vote.from} in view ${vote.view} for number ${vote.seq}`;
    if ((this.#votes.get(key) ?? vote.digest) !== vote.digest)
      throw new Violation(`two votes of ${key}`);
    this.#votes.set(key, vote.digest);
  }
}
