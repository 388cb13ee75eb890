import { createReadStream, mkdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { canonicalJson, jsonDigest } from "@plexus/core";
import { findMeshFile } from "../dev/mesh-file.ts";
import { onlyClockMoved, splitReadings, type Readings } from "./comparing/clock-readings.ts";
import { LineFile, type Place } from "./line-file.ts";
import type { ReplayOptions } from "./options.ts";

const LINE = /^\["(\w{32})",.*\]$/s;

/**
 * The answers that a replay has paid for, in a file of the project. The same command finds them again after an interruption. A finished
 * replay deletes the file, because the answers may quote customers, and because the next replay should ask the model as it is then.
 */
export class PaidAnswers {
  readonly path: string;
  /** How many model answers were reused from an earlier, interrupted replay. */
  reused = 0;
  isFinished = false;
  readonly #file: LineFile;
  /** The file is opened right after the candidate has been loaded. */
  readonly #loadedAt = Date.now();
  readonly #earlier = new Map<string, Place>();

  static async open(assistant: string, options: ReplayOptions): Promise<PaidAnswers> {
    // The options that identify this replay's cache file. They omit the cost cap, which a rerun may raise, and times like `--since 7d`.
    const { mesh, from, tenant, outcome, feedback, limit, speaker, definition, model } = options;
    const job = { mesh, from, tenant, outcome, feedback, limit, speaker, definition, model };
    const folder = join(dirname(options.meshFile ?? findMeshFile() ?? "."), ".plexus", "replay");
    const path = join(folder, `${assistant}-${jsonDigest(job).slice(0, 12)}.jsonl`);
    mkdirSync(folder, { recursive: true });
    if (options.fresh) rmSync(path, { force: true });
    const paid = new PaidAnswers(path);
    let offset = 0;
    // In latin1, a line has as many characters as bytes.
    for await (const line of createInterface(createReadStream(path, "latin1"))) {
      const key = LINE.exec(line)?.[1];
      // Copy the key, because a slice of a string would keep the whole line in memory.
      if (key) paid.#earlier.set(Buffer.from(key).toString(), [offset, line.length]);
      offset += line.length + 1;
    }
    return paid;
  }

  private constructor(path: string) {
    this.path = path;
    this.#file = new LineFile(path);
  }

  /**
   * Returns the answer that an earlier run has got for the same question, or else asks and stores the answer. Instructions may tell the
   * current time, so a question also counts as the same if only the clock has moved.
   */
  async get<T>(place: unknown, question: unknown, ask: () => Promise<T>): Promise<T> {
    const { rest, texts } = splitReadings(canonicalJson(question));
    const key = jsonDigest([place, rest]).slice(0, 32);
    const readings: Readings = { texts, loadedAt: this.#loadedAt, askedAt: Date.now() };
    const [, earlier, then] = this.#read(key) ?? [];
    if (then && onlyClockMoved(then as Readings, readings)) {
      this.reused++;
      return earlier as T;
    }
    const answer = await ask();
    this.#file.add([key, answer, readings]);
    return answer;
  }

  [Symbol.dispose](): void {
    this.#file.close(!this.isFinished);
  }

  #read(key: string): unknown[] | undefined {
    const place = this.#earlier.get(key);
    try {
      return place && (this.#file.read(place) as unknown[]);
    } catch {
      return undefined; // a crash has torn the line
    }
  }
}
