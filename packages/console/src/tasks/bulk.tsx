import { useSignal, type Signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import {
  Action,
  Command,
  Loaded,
  call,
  count,
  notify,
  type Input,
  type Output,
  type Problem,
} from "../ui/index.ts";

type Query = Input<"tasks/eligible">;

interface BulkProps {
  action: Query["action"];
  filter: Omit<Query, "action">;
  /** The filter as command-line flags. */
  flags: string;
  /** Whether the list has a task that the action applies to. */
  any: boolean;
}

/** The tasks that the confirmation dialog has counted for a bulk action, and how many of them have been sent to the server. */
interface Counted {
  readonly data?: Output<"tasks/eligible">;
  readonly error?: Problem;
  readonly sent?: number;
}

const AT_A_TIME = 100;
const WORDS = {
  retry: ["Retry", "Retried", "dead letter", "executed again, from the first attempt on", "dlq"],
  discard: ["Discard", "Discarded", "dead letter", "removed for good, with the input", "dlq"],
  cancel: ["Cancel", "Canceled", "unfinished task", "ended for good", "task"],
} as const;

/** A button that applies an action to all tasks of a filter: exactly those that its dialog has counted. */
export function Bulk(props: BulkProps) {
  const { action, any } = props;
  const [verb, past] = WORDS[action];
  const counted = useSignal<Counted>({});
  const run = async () => {
    const { data, sent: before = 0 } = counted.value;
    if (!data) throw new Error("Wait until the tasks are counted.");
    const failed: string[] = [];
    const retry = `${Date.now()} ${Math.random()}`; // the parts share their fresh budgets
    let done = 0;
    for (let sent = before; sent < data.length; sent += AT_A_TIME) {
      if (counted.value.data !== data) break; // the dialog is closed
      counted.value = { data, sent };
      const some = await call("tasks/bulk", {
        action,
        retry,
        tasks: data.slice(sent, sent + AT_A_TIME),
      });
      done += some.done;
      failed.push(...some.failed);
    }
    const outcome = `${past} ${count(done)} of ${count(data.length - before)}.`;
    if (failed.length > 0)
      throw new Error(`${outcome} ${count(failed.length)} failed: ${failed[0]}`);
    notify(outcome);
  };
  return (
    <Action
      run={run}
      disabled={!any}
      look={action === "retry" ? undefined : "danger"}
      confirm={<Count {...props} counted={counted} />}
    >
      {verb} all
    </Action>
  );
}

function Count({ action, filter, flags, counted }: BulkProps & { counted: Signal<Counted> }) {
  const [, , thing, fate, family] = WORDS[action];
  useEffect(() => {
    const closed = new AbortController();
    call("tasks/eligible", { ...filter, action }, closed.signal).then(
      (data) => (counted.value = { data }),
      (error: Problem) => closed.signal.aborted || (counted.value = { error }),
    );
    return () => {
      closed.abort();
      counted.value = {};
    };
  }, [flags]);
  const { sent } = counted.value;
  return (
    <Loaded of={counted.value}>
      {({ length }) => (
        <>
          <p role="status">
            <strong>
              {count(length)} {thing}
              {length !== 1 && "s"}
            </strong>{" "}
            {flags ? "of this filter" : "of the whole mesh"} will be {fate}.
          </p>
          {action === "cancel" && counted.value.data?.some(({ listens }) => listens) && (
            <p>
              Only the oldest event of each key of a listener is a task. Skip the others with{" "}
              <code>plexus topic skip</code>.
            </p>
          )}
          {action === "retry" && (
            <p>The events that this retry causes in a cascade share one fresh budget of calls.</p>
          )}
          {sent !== undefined && (
            <label class="field">
              Back stops it.
              <progress value={sent} max={length} />
            </label>
          )}
          <Command text={`plexus ${family} ${action} --all${flags}`} />
        </>
      )}
    </Loaded>
  );
}
