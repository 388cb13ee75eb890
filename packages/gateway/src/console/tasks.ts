import { MeshError, causeLines, ignoring, isToken } from "@plexus/core";
import { continueLoop, type FoundTask, type Mesh, type TaskFilter } from "@plexus/mesh";
import { graphContract, hostedGraphs, taskThread } from "@plexus/workflow";
import { z } from "zod";
import { Findings, field } from "../why/findings.ts";
import { ofRequest } from "../why/of-request.ts";
import { preview } from "../why/preview.ts";
import { checkedInput, learn } from "./agents/contract.ts";
import { PAGE_SIZE, pageNumber } from "./frame/paging.ts";
import { read, write, type Backend } from "./frame/route.ts";

/** A task in a list. In a search, `first` is the event that has begun its request. */
type Row = FoundTask & { readonly first?: { name: string; storedAt: number } | undefined };

/** After this long, a list returns the newest tasks found so far, and the tab asks for the rest. */
const FIRST_MS = 200;
/** Time limit for reading the previews of tasks, whose data may be large. */
const GISTS_MS = 1_000;
/** The page of a task reads this many related tasks and events. */
const RELATED = 40;
const MOST_AT_ONCE = 500;

const name = z.string().max(1_024);
const one = z.object({ id: name });
const filter = z.object({ agent: name, capability: name, state: name, q: name }).partial();
const action = z.enum(["retry", "discard", "cancel"]);
const effects = z.array(name).max(50);
const idOf = ({ id }: z.output<typeof one>) => id;

/** The routes of the Tasks page. */
export const taskRoutes = ({ mesh }: Backend) => ({
  "tasks/list": read(filter.extend({ page: pageNumber }), async (input, { signal }) => {
    let only: readonly string[] | undefined;
    const search = (page: number) =>
      mesh.tasks.search({
        ...filterOf(input),
        offset: (page - 1) * PAGE_SIZE,
        limit: PAGE_SIZE,
        within: FIRST_MS,
        keysFirst: true,
        onPartial: (agents) => (only = agents),
        signal,
      });
    const found = await search(input.page);
    const page = Math.max(1, Math.min(input.page, Math.ceil(found.total / PAGE_SIZE)));
    const { tasks, ...rest } = page === input.page ? found : await search(page);
    const rows: readonly Row[] = input.q?.trim() ? await byFirstEvent(mesh, tasks) : tasks;
    return { ...rest, rows, page, size: PAGE_SIZE, only };
  }),
  // The broker stores no task keys, so a preview of its data distinguishes a task from similar tasks.
  "tasks/gists": read(z.object({ ids: z.array(name).max(PAGE_SIZE) }), async ({ ids }) => {
    const until = performance.now() + GISTS_MS;
    const gists: string[] = [];
    for (const id of ids) {
      if (performance.now() > until) break;
      const report = await mesh.tasks.report(id).catch(() => undefined);
      gists.push(
        preview(field(report?.result, "summary") ?? report?.result ?? report?.input ?? ""),
      );
    }
    return gists;
  }),
  "tasks/show": read(one, async ({ id }) => {
    const report = await mesh.tasks.report(id);
    // Show the causes from the result if the dead letter, which has the stack, is gone.
    return { ...report, causes: report.error && !report.stack ? causeLines(report.error) : [] };
  }),
  "tasks/request": read(
    one.extend({ agent: name.refine(isToken) }),
    async ({ id, agent }, { signal }) => {
      const found = new Findings();
      const start = { task: id, agent };
      const { request } = await ofRequest(mesh, start, found, { most: RELATED, signal });
      return { request, missing: [...found.missing] };
    },
  ),
  "tasks/run": read(one, async ({ id }) => {
    const thread = taskThread(id);
    for (const graph of hostedGraphs(mesh)) {
      const store = mesh.threads(graphContract(graph));
      const found = await store.summary(thread).catch(ignoring("UNAUTHORIZED"));
      if (found) return { run: [graph, thread] };
    }
    return {};
  }),
  // Return the input in full, because the user edits it and submits it again.
  "tasks/schema": {
    ...read(one, async ({ id }) => ({
      schema: await schemaOf(mesh, id),
      input: (await mesh.tasks.report(id)).input,
    })),
    whole: true as const,
  },
  "tasks/retry": write(
    one.extend({
      input: z.unknown().optional(),
      run: effects.optional(),
      dropFailures: z.boolean().optional(),
    }),
    idOf,
    async ({ id, input, run, dropFailures }) => {
      const hasTerms = run !== undefined || dropFailures === true;
      if (hasTerms && input !== undefined)
        throw new MeshError(
          "INVALID_INPUT",
          "Another input runs all effects again: leave run and dropFailures out.",
        );
      if (hasTerms) return mesh.tasks.retry(id, { run, dropFailures }).then(() => ({ id }));
      const edit =
        input === undefined
          ? input
          : { input: checkedInput((await schemaOf(mesh, id)) ?? {}, input) };
      return { id: (await mesh.tasks.deadLetters.retry(id, edit)).id };
    },
  ),
  "tasks/rerun-plan": read(one.extend({ run: effects }), ({ id, run }) =>
    mesh.tasks.planRerun(id, run),
  ),
  "tasks/kept-failures": read(one, ({ id }) => mesh.tasks.keptFailures(id)),
  "tasks/discard": write(one, idOf, async ({ id }) => {
    await mesh.tasks.deadLetters.discard(id);
    return { id };
  }),
  "tasks/cancel": write(one, idOf, async ({ id }) => {
    if (await mesh.tasks.get(id).cancel()) return { id };
    throw new MeshError("CONFLICT", `Task ${id} has ended before.`, { retryable: false });
  }),
  "tasks/children-left": read(one, ({ id }) => mesh.tasks.childrenLeft([id])),
  "tasks/continue-loop": write(one, idOf, ({ id }) => continueLoop(mesh, id)),
  "tasks/stop-cascade": write(one, idOf, ({ id }) => mesh.tasks.stopCascade(id)),
  // The tab sends these ids back, so that any gateway changes exactly the tasks that were counted.
  "tasks/eligible": read(filter.extend({ action }), async (input, { signal }) => {
    const tasks = await mesh.tasks.eligible(input.action, { ...filterOf(input), signal });
    return tasks.map(({ id, agent, handles }) =>
      handles ? { id, agent, listens: true } : { id, agent },
    );
  }),
  "tasks/bulk": write(
    z.object({
      action,
      tasks: z.array(one.extend({ agent: name })).max(MOST_AT_ONCE),
      retry: name.optional(),
    }),
    (input) => `${input.action} ${input.tasks.length} tasks`,
    async (input, { signal }) => {
      const { done, failed } = await mesh.tasks.bulkOn(
        input.action,
        input.tasks,
        { id: input.retry },
        signal,
      );
      return { done: done.length, failed: failed.map(({ error }) => error.message) };
    },
  ),
});

/** Puts the tasks that one event has led to next to each other. A group ranks as its first task. */
async function byFirstEvent(mesh: Mesh, tasks: readonly FoundTask[]): Promise<Row[]> {
  const starts = tasks.map(({ id, agent }) => ({ task: id, agent }));
  const firsts = await mesh.tasks.requests.firstEvents(starts);
  const rows = tasks.map((task, at) => ({ ...task, first: firsts[at] }));
  return [...Map.groupBy(rows, ({ id, first }) => first?.name ?? id).values()].flat();
}

function filterOf({ agent, capability, state, q }: z.output<typeof filter>): TaskFilter {
  return { agent, capability, state: state as TaskFilter["state"], text: q?.trim() || undefined };
}

/** The input schema for a dead letter, from a live host. */
async function schemaOf(mesh: Mesh, id: string): Promise<unknown> {
  const { agent, capability } = await mesh.tasks.deadLetters.get(id);
  const learnt = await learn(mesh, agent).catch(() => undefined);
  return learnt?.contract.capabilities[capability]?.input;
}
