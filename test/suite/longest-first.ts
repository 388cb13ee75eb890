import { BaseSequencer, type TestSpecification } from "vitest/node";
import { WAITING } from "./waiting.ts";

/** Files that take far longer than their size suggests, which is all that vitest knows of them in a new clone. */
const LONG = [
  /test\/(?:distribution\/install|upgrade|chaos)\//,
  /test\/e2e\/(?:trading|crew|cli-dev|cli-input)/,
  /\/(?:task-cluster|resume|cluster|rotation|matrix|conformance|demo)\.test/,
  /test\/(?:features\/console\/pages|e2e\/guides)/,
  /test\/distribution\/containers\/(?:brokers|monitoring|project)/,
];

const isLong = ({ moduleId }: TestSpecification) => LONG.some((name) => name.test(moduleId));
const rank = ({ moduleId }: TestSpecification) =>
  WAITING.findIndex((name) => moduleId.endsWith(`/${name}.test.ts`));

/** Starts long files early, so that no worker is left alone with one at the end. */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    // oxlint-disable-next-line unicorn/no-array-sort -- the sequencer's method, not an array's
    const sorted = await super.sort(files);
    // The largest third, which is long too, keeps its place.
    return [...Map.groupBy(sorted, ({ project }) => project).values()].flatMap((group) => {
      if (group[0]!.project.name === "waiting") return group.toSorted((a, b) => rank(a) - rank(b));
      if (group[0]!.project.name === "containers")
        return group.toSorted((a, b) => Number(isLong(b)) - Number(isLong(a)));
      const rest = group.splice(group.length / 3);
      return group.concat(
        rest.filter(isLong),
        rest.filter((file) => !isLong(file)),
      );
    });
  }
}
