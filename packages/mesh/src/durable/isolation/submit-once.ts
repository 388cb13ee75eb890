import { currentScope } from "../../runtime/handler-context.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import type { SubmitOptions } from "../tasks/submit-options.ts";

interface Route<H> {
  submit(input: unknown, options: SubmitOptions): Promise<H>;
  open(id: string): H;
}

/** Submits a task. In a listener's handler, returns the handle of the task that an earlier execution has submitted, if there is one. */
export async function submitOnce<H extends TaskHandle>(
  name: string,
  input: unknown,
  options: SubmitOptions,
  route: Route<H>,
): Promise<H> {
  const once = currentScope()?.once;
  if (once === undefined) return route.submit(input, options);
  const { id, found } = await once({
    name: `submit ${name}`,
    value: input,
    id: options.key,
    async send(key, value, changed) {
      const isOwnKey = options.key === undefined;
      const lenient = (isOwnKey || changed) && { anyInput: true };
      const task = await route.submit(value, { ...options, key, ...lenient });
      return { id: task.id, found: isOwnKey ? undefined : task.found };
    },
  });
  return Object.assign(route.open(id), found && { found });
}
