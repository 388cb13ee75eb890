import { writeSync } from "node:fs";
import { relative } from "node:path";
import type { Reporter, TestModule, TestSpecification } from "vitest/node";

/** `scripts/test.mjs` passes the terminal as this descriptor, and keeps what the tests print out of it. */
const TERMINAL = 3;
const EVERY_MS = 20_000;
const SLOWEST = 5;

const print = (line: string) => writeSync(TERMINAL, `${line}\n`);
const pathOf = ({ moduleId }: TestModule) => relative(".", moduleId);

/** Prints how far a run has come, each failure when its file ends, and finally the phases and the slowest files. */
export default class Progress implements Reporter {
  #done = 0;
  /** When each phase has begun and ended, in seconds of this process. */
  readonly #phases = new Map<string, { from: number; to: number }>();
  #timer: NodeJS.Timeout | undefined;

  onTestRunStart(files: readonly TestSpecification[]): void {
    print(`running ${files.length} test files`);
    this.#timer = setInterval(
      () =>
        print(`  ${this.#done} of ${files.length} files after ${process.uptime().toFixed(0)} s`),
      EVERY_MS,
    ).unref();
  }

  onTestModuleQueued({ project: { name } }: TestModule): void {
    const now = process.uptime();
    if (!this.#phases.has(name)) this.#phases.set(name, { from: now, to: now });
  }

  onTestModuleEnd(file: TestModule): void {
    const phase = this.#phases.get(file.project.name);
    if (phase) phase.to = process.uptime();
    this.#done++;
    if (file.ok()) return;
    print(`✗ ${pathOf(file)}`);
    for (const test of file.children.allTests("failed"))
      print(`    ${test.fullName}: ${test.result().errors?.[0]?.message.split("\n", 1)[0]}`);
  }

  onTestRunEnd(files: readonly TestModule[]): void {
    clearInterval(this.#timer);
    print("the phases:");
    for (const [name, { from, to }] of this.#phases)
      print(`  ${(to - from).toFixed(0).padStart(4)} s  ${name}`);
    const timed = files.map((file) => ({ file, ms: file.diagnostic().duration }));
    print("the slowest files:");
    for (const { file, ms } of timed.toSorted((a, b) => b.ms - a.ms).slice(0, SLOWEST))
      print(`  ${(ms / 1000).toFixed(0).padStart(4)} s  ${pathOf(file)}`);
  }
}
