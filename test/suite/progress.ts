import { writeFileSync, writeSync } from "node:fs";
import { cpus } from "node:os";
import { relative } from "node:path";
import type { Reporter, TestModule, TestSpecification } from "vitest/node";

/** `scripts/test.mjs` passes the terminal as this descriptor, and keeps what the tests print out of it. */
const TERMINAL = 3;
const EVERY_MS = 20_000;
const SLOWEST = 20;
const DURATIONS = ".cache/test-durations.txt";

const print = (line: string) => writeSync(TERMINAL, `${line}\n`);
const pathOf = ({ moduleId }: TestModule) => relative(".", moduleId);
const column = (seconds: number, digits = 0) => `${seconds.toFixed(digits).padStart(6)} s`;

type Moment = ReturnType<typeof moment>;
/** The age of this process, and the idle time of an average processor, in seconds. */
function moment() {
  const idle = cpus().map(({ times }) => times.idle / 1000);
  return { age: process.uptime(), idle: idle.reduce((a, b) => a + b, 0) / idle.length };
}

/** Prints how far a run has come, each failure when its file ends, and finally the phases and the slowest files. It writes the time of every file to {@link DURATIONS}. */
export default class Progress implements Reporter {
  #done = 0;
  /** When each phase has begun and ended. */
  readonly #phases = new Map<string, { from: Moment; to: Moment }>();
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
    const now = moment();
    if (!this.#phases.has(name)) this.#phases.set(name, { from: now, to: now });
  }

  onTestModuleEnd(file: TestModule): void {
    const phase = this.#phases.get(file.project.name);
    if (phase) phase.to = moment();
    this.#done++;
    if (file.ok()) return;
    print(`✗ ${pathOf(file)}`);
    for (const test of file.children.allTests("failed"))
      print(`    ${test.fullName}: ${test.result().errors?.[0]?.message.split("\n", 1)[0]}`);
  }

  onTestRunEnd(files: readonly TestModule[]): void {
    clearInterval(this.#timer);
    print("the phases, and for how long the processors were idle in them:");
    for (const [name, { from, to }] of this.#phases)
      print(`${column(to.age - from.age)}${column(to.idle - from.idle)}  ${name}`);
    const lines = files
      .map((file) => ({ file, ms: file.diagnostic().duration }))
      .toSorted((a, b) => b.ms - a.ms)
      .map(({ file, ms }) => `${column(ms / 1000, 1)}  ${pathOf(file)} (${file.project.name})`);
    writeFileSync(DURATIONS, `${lines.join("\n")}\n`);
    print(`the slowest files (${DURATIONS} has all):`);
    for (const line of lines.slice(0, SLOWEST)) print(line);
  }
}
