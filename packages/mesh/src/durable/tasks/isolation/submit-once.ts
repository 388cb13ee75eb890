import { DEFAULT_TENANT, isMeshError, currentWork, type Work } from "@plexus/core";
import { afterStallCheck, senderOf } from "../../../runtime/send-once.ts";
import { Handle, type TaskHandle } from "../handle.ts";
import { startOf, type SubmitOptions } from "../submit-options.ts";

interface Route<H> {
  /** Undefined if the agent's contract is unknown. */
  readonly secret?: boolean;
  submit(work: Work, input: unknown, options: SubmitOptions): Promise<H>;
  open(id: string): H;
  /** How long results are kept, or 0 for ever. */
  resultsMs(): number;
}

/** Submits a task. In work that runs again, returns the handle of the task that an earlier execution has submitted, if there is one. */
export async function submitOnce<H extends TaskHandle>(
  name: string,
  input: unknown,
  options: SubmitOptions,
  route: Route<H>,
): Promise<H> {
  const work = currentWork();
  const isListener = work.task?.once !== undefined;
  const once = senderOf(work, options.key);
  if (once === undefined) return afterStallCheck(work, () => route.submit(work, input, options));
  let submitAgain: (() => Promise<H>) | undefined;
  let own: H | undefined;
  const { id, found } = await once(work, {
    name: `submit ${name}`,
    value: input,
    id: options.key,
    ...(options.key !== undefined && options.tenant && { target: options.tenant }),
    cure: "Give the submission a key: { key: `${context.id}:name:${item.id}` }.",
    secret: route.secret ?? true,
    terms: {
      tenant: options.tenant ?? work.tenant ?? DEFAULT_TENANT,
      start: startOf(options) ?? "",
    },
    mayHaveForgotten: (since) => Date.now() - since > (route.resultsMs() || Infinity),
    async send(key, value, changed, isResent = false) {
      if (!isListener) {
        own = await route.submit(work, value, { ...options, ownId: { id: key, isResent } });
        return { id: own.id, found: undefined };
      }
      const isOwnKey = options.key === undefined;
      const lenient = (isOwnKey || changed) && { anyInput: true };
      const task = await route.submit(work, value, { ...options, key, ...lenient });
      return { id: task.id, found: isOwnKey ? undefined : task.found };
    },
    replayed(key, value) {
      submitAgain = () => {
        const text = `The result of an earlier execution's task ${id} of ${name} has expired, and the handler asks for it. The task is submitted again.`;
        work.execution?.records.warn(text);
        return route.submit(work, value, { ...options, key, anyInput: true });
      };
    },
  });
  if (own) return own;
  const handle = Object.assign(route.open(id), found && { found });
  if (handle instanceof Handle) handle.asChild(work, false);
  return submitAgain ? outlivingResult(handle, () => route.open(id), submitAgain) : handle;
}

/** Makes a handle submit its task again when it is asked after the result has expired. A task that nobody asks about stays done. */
function outlivingResult<H extends TaskHandle>(
  handle: H,
  open: () => H,
  submitAgain: () => Promise<H>,
): H {
  let successor: Promise<H> | undefined;
  const current = async (): Promise<H> => successor ?? open();
  const replace = async (error: unknown): Promise<H> => {
    if (!isMeshError(error, "NO_TASK")) throw error;
    return (successor ??= submitAgain());
  };
  const ask = <T>(question: (task: H) => Promise<T>): Promise<T> =>
    current()
      .then(question)
      .catch((error: unknown) => replace(error).then(question));
  const asking: Pick<TaskHandle, "result" | "status" | "events"> = {
    result: (waiting) => ask((task) => task.result(waiting)),
    status: () => ask((task) => task.status()),
    async *events(waiting) {
      try {
        yield* (await current()).events(waiting);
      } catch (error) {
        yield* (await replace(error)).events(waiting);
      }
    },
  };
  return Object.assign(handle, asking);
}
