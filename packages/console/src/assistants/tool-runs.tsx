import { inBrief } from "../inbox/readable.tsx";
import { Time, type Output } from "../ui/index.ts";

type Run = Output<"assistants/activity">["runs"][number];

/** Lists calls that have or may have run, so that nobody has the same thing done twice. Shows nothing if there are none. */
export function ToolRuns({ title, runs }: { title: string; runs: readonly Run[] }) {
  if (runs.length === 0) return null;
  return (
    <div class="notice warn assistants-runs" role="group" aria-label={title} tabIndex={0}>
      <strong>{title}</strong>
      {runs.toReversed().map(({ at, name, input, output, failed, approval }, index) => (
        <p key={index}>
          {name} ({inBrief(input)}) {failed ? "may have taken effect" : "ran"} <Time at={at} />
          {approval?.by && `, approved by ${approval.by}`}. Result: {inBrief(output)}
        </p>
      ))}
    </div>
  );
}
