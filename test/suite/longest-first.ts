import { BaseSequencer, type TestSpecification } from "vitest/node";
import { WAITING } from "./waiting.ts";

/** Files that take far longer than their size suggests, which is all that vitest knows of them in a new clone. */
const LONG = [
  /test\/(?:distribution\/install|upgrade|chaos|conformance|interop\/(?:llama|python))\//,
  /test\/e2e\/(?:trading|crew|cli-dev|cli-input)/,
  /\/(?:task-cluster|resume|cluster|rotation|matrix|conformance|demo)\.test/,
  /test\/(?:features\/console\/pages|e2e\/guides)/,
  /\/(?:assistant\/browser|langgraph\/validation)\.test/,
  /test\/distribution\/containers\/(?:brokers|monitoring|project)/,
];

const isLong = ({ moduleId }: TestSpecification) => LONG.some((name) => name.test(moduleId));
const rank = ({ moduleId }: TestSpecification) =>
  WAITING.findIndex((name) => moduleId.endsWith(`/${name}.test.ts`));

/**
 * Spreads the long files evenly over the first half of the others. Most long files keep a processor
 * busy, so side by side they would starve each other, and leave the processors idle afterwards.
 */
function interleave(files: readonly TestSpecification[]): TestSpecification[] {
  const [long, others] = [files.filter(isLong), files.filter((file) => !isLong(file))];
  return [
    ...long.map((file, index) => ({ file, place: index / long.length / 2 })),
    ...others.map((file, index) => ({ file, place: index / others.length })),
  ]
    .toSorted((a, b) => a.place - b.place)
    .map(({ file }) => file);
}

/** Starts long files early, so that no worker is left alone with one at the end. */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    // oxlint-disable-next-line unicorn/no-array-sort -- the sequencer's method, not an array's
    const sorted = await super.sort(files);
    return [...Map.groupBy(sorted, ({ project }) => project).values()].flatMap((group) => {
      if (group[0]!.project.name === "waiting") return group.toSorted((a, b) => rank(a) - rank(b));
      if (group[0]!.project.name === "containers")
        return group.toSorted((a, b) => Number(isLong(b)) - Number(isLong(a)));
      return interleave(group);
    });
  }
}
