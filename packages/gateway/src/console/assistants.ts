import {
  CONVERSATION_OUTCOMES,
  compareVersions,
  conversation,
  listAllConversations,
  readActivity,
  testFileOf,
  type Conversation,
  type ConversationEvent,
} from "@plexus/assistant";
import { ASSISTANT_PREFIX, conversationThread, isMeshError, isToken, truncate } from "@plexus/core";
import { readModelCalls } from "@plexus/llm";
import { z } from "zod";
import { agentRows } from "./agents/rows.ts";
import { pageNumber, paged } from "./frame/paging.ts";
import { read, watch, write, type Backend } from "./frame/route.ts";

const text = z.string().optional();
const Named = z.object({ name: z.string().refine(isToken, "this is no assistant's name") });
const Chat = Named.extend({ id: z.string(), user: text, tenant: text });
/** A conversation's name in the audit trail. It omits the user's id, because the trail is kept for ever. */
const targetOf = ({ name, id }: z.output<typeof Chat>) => `${name}/${id}`;

const Listing = Named.extend({
  since: z.number().optional(),
  until: z.number().optional(),
  search: text,
  tenant: text,
  outcome: z.enum(CONVERSATION_OUTCOMES).optional(),
  feedback: z.enum(["up", "down", "any", "none"]).optional(),
  cursor: text,
});
const PAGE_SIZE = 50;
const Comparison = Named.extend({ days: z.number().positive(), tenant: text });
const DAY_MS = 86_400_000;

/** The console shows only the beginning of an earlier call's result. */
const MAX_OUTPUT = 1_000;

function shortened(output: unknown): unknown {
  const whole = typeof output === "string" ? output : JSON.stringify(output ?? null);
  return whole.length > MAX_OUTPUT ? truncate(whole, MAX_OUTPUT) : output;
}

/** Yields the events after a position. A read-only role may not subscribe, so it gets the stored events and the tab polls. */
async function* eventsBehind(
  chat: Conversation,
  after: string,
  signal: AbortSignal,
): AsyncGenerator<ConversationEvent> {
  try {
    yield* chat.follow({ after, signal });
  } catch (error) {
    if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    const { events } = await chat.history();
    yield* events.filter(({ position }) => Number(position) > Number.parseInt(after));
  }
}

export function assistantRoutes({ mesh }: Backend) {
  const open = ({ name, id, user, tenant }: z.output<typeof Chat>) =>
    conversation(mesh, name, id, { user, tenant });
  return {
    "assistants/list": read(z.object({ page: pageNumber }), ({ page }) =>
      paged(
        agentRows(mesh, undefined).flatMap(({ name: agent, assistant: name, state, instances }) =>
          name ? [{ name, agent, state, instances }] : [],
        ),
        page,
      ),
    ),
    "assistants/conversations": read(Listing, async ({ name, ...filters }, { signal }) => {
      const options = { ...filters, limit: PAGE_SIZE, signal };
      const { conversations, next } = await listAllConversations(mesh, name, options);
      const rows = conversations.map((one) => ({
        address: { id: one.id, user: one.user, tenant: one.tenant },
        title: one.title,
        state: one.busy ? "running" : one.questions > 0 ? "waiting" : "idle",
        outcomes: one.outcomes,
        feedback: one.feedback,
        at: one.updatedAt,
      }));
      return { rows, next };
    }),
    "assistants/versions": read(Comparison, ({ name, days, tenant }, { signal }) =>
      compareVersions(mesh, name, { since: Date.now() - days * DAY_MS, tenant, signal }),
    ),
    "assistants/test": read(Chat, ({ name, ...address }) => testFileOf(mesh, name, address)),
    "assistants/details": read(Chat, async (chat) => {
      const { title, metadata } = await open(chat).details();
      return { title, metadata };
    }),
    "assistants/history": read(Chat.extend({ before: text }), async ({ before, ...chat }) => {
      const page = await open(chat).history({ before });
      // Omit job events from the history: a large job tree has thousands, and the route `assistants/jobs` returns the jobs' state.
      return { ...page, events: page.events.filter(({ type }) => type !== "job") };
    }),
    // `ended` is the position of the last turn's end. It keeps a shared response from outliving that turn.
    "assistants/activity": read(
      Chat.extend({ ended: text, tool: text }),
      async ({ tool, ...chat }) => {
        const activity = await readActivity(open(chat).source);
        const runs = activity.runs
          .filter(({ name, approval }) => tool === undefined || name === tool || approval)
          .map((run) => Object.assign(run, { output: shortened(run.output) }));
        return { ...activity, runs };
      },
    ),
    "assistants/jobs": read(Chat, (chat) => open(chat).jobs()),
    "assistants/follow": watch(Chat.extend({ after: z.string() }), ({ after, ...chat }, request) =>
      eventsBehind(open(chat), after, request.signal),
    ),
    "assistants/calls": read(Chat.extend({ turn: z.string() }), async ({ name, turn, ...chat }) => {
      const where = { graph: ASSISTANT_PREFIX + name, thread: conversationThread(chat), run: turn };
      return (await readModelCalls(mesh, { ...where, content: false })).toReversed();
    }),
    "assistants/send": write(
      Chat.extend({ text: z.string(), message: z.string().min(1).max(100) }),
      targetOf,
      (input, { signal }) => open(input).send(input.text, { id: input.message, signal }).accepted,
    ),
    "assistants/regenerate": write(
      Chat,
      targetOf,
      (chat, { signal }) => open(chat).regenerate({ signal }).accepted,
    ),
    "assistants/stop": write(Chat.extend({ turn: text }), targetOf, (input) =>
      open(input).stop(input.turn),
    ),
    "assistants/cancel-job": write(
      Chat.extend({ job: z.string().regex(/^job-[\d.]{1,100}$/, "this is no job's id") }),
      (input) => `${targetOf(input)}/${input.job}`,
      (input, { signal }) => open(input).cancelJob(input.job, { signal }),
    ),
  };
}
