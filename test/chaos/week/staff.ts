import { setTimeout as sleep } from "node:timers/promises";
import type { Mesh } from "@plexus/mesh";

/** The staff refuse every seventh refund. */
export const isApproved = (order: string): boolean => Number(order) % 7 !== 6;

/** Answers the questions of the inbox until it is disposed. */
export class Staff implements AsyncDisposable {
  /** The order of each question, by the question's id. */
  readonly asked = new Map<string, string>();
  isAway = false;
  #isOver = false;
  readonly #working: Promise<void>;

  constructor(mesh: Mesh) {
    this.#working = this.#work(mesh);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#working;
  }

  async #work(mesh: Mesh): Promise<void> {
    while (!this.#isOver) {
      await this.#answerAll(mesh).catch(() => undefined); // the broker may be restarting
      await sleep(300);
    }
  }

  async #answerAll({ questions }: Mesh): Promise<void> {
    for (const { id, value } of (await questions.list({ state: "open" })).questions) {
      const { order } = (value as { input: { order: string } }).input;
      this.asked.set(id, order);
      if (!this.isAway) await questions.answer(id, isApproved(order));
    }
  }
}
