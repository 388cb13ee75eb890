// The tree of a conversation's background jobs and reminders. Its styles are in styles/jobs.css.
import type { ShownJob as Job } from "plexus/assistant/browser";
import { memo, useState } from "react";
import { request } from "./api.ts";
import { Icon, IconButton, Problem, type IconName } from "./controls.tsx";
import { glanceAt, wordsOf } from "./parts/value.tsx";
import { useAction } from "./use-action.ts";

const STATES: Record<Job["status"], [IconName, string]> = {
  waiting: ["alert", "Needs approval"],
  running: ["spinner", "Working"],
  queued: ["clock", "Queued"],
  scheduled: ["calendar", "Scheduled"],
  completed: ["check", "Done"],
  failed: ["alert", "Failed"],
  canceled: ["stop", "Canceled"],
};

/** In a tree with more jobs than this, the branches are closed until the user opens them. */
const SMALL_TREE = 12;

interface Props {
  /** The id of the conversation. */
  conversation: string;
  /** The value that followChat has given to `onJobs`. */
  jobs: readonly Job[];
}

const isAtWork = (job: Job) => job.endedAt === undefined && job.kind !== "reminder";

export const Jobs = memo(function Jobs(props: Props) {
  return props.jobs.length > 0 && <Panel {...props} />;
});

function Panel({ conversation, jobs }: Props) {
  // Until the user chooses, the panel closes with the last job, and leaves the room to the answer.
  const [choice, setOpen] = useState<boolean>();
  const isOpen = choice ?? jobs.some(isAtWork);
  const stopping = useAction();
  const ids = new Set<string | undefined>(jobs.map(({ id }) => id));
  // The server forgets the oldest jobs, so a job may have lost its parent.
  const below = Map.groupBy(jobs, ({ parent }) => (ids.has(parent) ? parent : undefined));
  const tree = { conversation, below, isSmall: jobs.length <= SMALL_TREE };
  // The newest come first. A row keeps its place when a job ends, so no click cancels the wrong one.
  const roots = below.get(undefined)?.toReversed() ?? [];
  return (
    <section className="jobs" aria-label="Background jobs">
      <div className="head">
        <button className="toggle" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <Icon name="chevron" />
          <b>Jobs</b>
          <small>{[countsOf(jobs), costOf(roots)].filter(Boolean).join(" · ")}</small>
        </button>
        {jobs.some(isAtWork) && (
          <button
            disabled={stopping.isPending}
            onClick={() => stopping.run(() => request("POST", `/${conversation}/stop`))}
          >
            Stop all
          </button>
        )}
      </div>
      <Problem text={stopping.problem} />
      {isOpen && (
        <div className="tree" tabIndex={0} role="group" aria-label="All jobs">
          <Branch tree={tree} jobs={roots} />
        </div>
      )}
    </section>
  );
}

interface Tree {
  conversation: string;
  /** The jobs that each job has started, by its id. */
  below: ReadonlyMap<string | undefined, readonly Job[]>;
  isSmall: boolean;
}

function Branch({ tree, jobs }: { tree: Tree; jobs: readonly Job[] }) {
  return (
    <ul>
      {jobs.map((job) => (
        <Row key={job.id} tree={tree} job={job} />
      ))}
    </ul>
  );
}

function Row({ tree, job }: { tree: Tree; job: Job }) {
  const [choice, setChoice] = useState<boolean>();
  const canceling = useAction();
  const isOpen = choice ?? tree.isSmall;
  const children = tree.below.get(job.id);
  const [icon, state] = STATES[job.status];
  const title = job.kind === "reminder" ? "Reminder" : wordsOf(job.assistant ?? job.name);
  const asked = job.kind === "reminder" ? Object(job.input).note : job.input;
  const cancel = () => request("POST", `/${tree.conversation}/jobs/${job.id}/cancel`);
  return (
    <li data-status={job.status}>
      <div className="job">
        <Icon name={icon} />
        <div>
          <p>
            <b>{title}</b> <bdi>{glanceAt(asked)}</bdi>
          </p>
          <small>
            <span className="state">{state}</span>
            {[costOf([job]), detailOf(job)].map((text) => text && ` · ${text}`)}
          </small>
        </div>
        {job.endedAt === undefined && (
          <IconButton
            icon="close"
            label={`Cancel ${title} (${job.id})`}
            disabled={canceling.isPending}
            onClick={() => canceling.run(cancel)}
          />
        )}
      </div>
      <Problem text={canceling.problem} />
      {children && (
        <div className="below">
          <button className="toggle" aria-expanded={isOpen} onClick={() => setChoice(!isOpen)}>
            <Icon name="chevron" />
            <span className="sr-only">Jobs of {job.id}:</span>
            <small>{countsOf(children)}</small>
          </button>
          {isOpen && <Branch tree={tree} jobs={children} />}
        </div>
      )}
    </li>
  );
}

/** For example "2 working, 5 done". */
function countsOf(jobs: readonly Job[]): string {
  const groups = Object.groupBy(jobs, ({ status }) => status);
  const counts = Object.entries(STATES).flatMap(([status, [, word]]) => {
    const count = groups[status as Job["status"]]?.length;
    const words = status === "waiting" ? "waiting for approval" : word.toLowerCase();
    return count ? `${count} ${words}` : [];
  });
  return counts.join(", ");
}

/** Empty unless the assistant has `show: { cost: true }`. Tokens stand in if a model has no price. */
function costOf(jobs: readonly Job[]): string {
  const costs = jobs.flatMap(({ cost }) => cost ?? []);
  const dollars = costs.reduce((sum, one) => sum + one.costUsd, 0);
  const tokens = costs.reduce((sum, one) => sum + one.inputTokens + one.outputTokens, 0);
  if (dollars > 0 && !costs.some(({ unpriced }) => unpriced))
    return `$${dollars.toFixed(dollars < 1 ? 4 : 2)}`;
  return tokens > 0 ? `${tokens.toLocaleString()} tokens` : "";
}

function detailOf({ kind, dueAt, error, progress, finishedAnyway }: Job): string {
  if (finishedAnyway) return "It has finished all the same.";
  if (dueAt !== undefined) return new Date(dueAt).toLocaleString();
  if (error !== undefined || kind !== "assistant") return error ?? glanceAt(progress);
  // An assistant reports the end of its text, the tools that it calls, or the progress of one of those.
  const { text, tools, progress: ofTool } = Object(progress);
  return (
    text?.replace(/^.+(.{80})$/s, "…$1") ??
    tools?.map(wordsOf).join(", ") ??
    glanceAt(ofTool ?? progress)
  );
}
