import { z } from "zod";
import { KINDS, encodePayload, isCascadeId, isRequestLoop, type Envelope } from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import { controlFields } from "./control-message.ts";
import type { Pending } from "../inbox.ts";
import { newId, type HeldWait, type HeldWaits, type HeldWork, type Runtime } from "../runtime.ts";
import { visitFrame } from "../visit-frame.ts";

const ANSWERS_MS = 500; // processes answer at once, and no list says how many there are

const ANSWER = z.object({
  waits: z.array(
    z.object({
      kind: z.string(),
      name: z.string(),
      count: z.int().nonnegative(),
      reason: z.string(),
      code: z.string().nullish(),
      since: z.number().nullish(),
      command: z.string().nullish(),
    }),
  ),
  loops: z.array(z.object({ id: z.string().refine(isLoopId), way: z.string(), returns: z.int() })),
});

function isLoopId(id: string): boolean {
  return isCascadeId(id) || isRequestLoop(id);
}

/**
 * Tells other processes of the work that waits in this one's memory. The registry lists only the
 * hosts of agents, so the question goes to all processes. One listens from its first `add` on.
 */
export class WaitReporter implements HeldWaits {
  readonly #runtime: Runtime;
  readonly #sources = new Set<() => Iterable<HeldWait>>();
  #isListening = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(source: () => Iterable<HeldWait>): () => void {
    this.listen();
    this.#sources.add(source);
    return () => void this.#sources.delete(source);
  }

  listen(): void {
    if (this.#isListening) return;
    this.#isListening = true;
    const runtime = this.#runtime;
    runtime.link.subscribe(runtime.subjects.waits, (data, subject, reply) => {
      if (reply) visitFrame(runtime, data, (question) => this.#answer(question, reply), subject);
    });
  }

  ask(withinMs = ANSWERS_MS, suffices?: (answer: HeldWork) => boolean): Promise<HeldWork> {
    const { inbox, outbox, subjects } = this.#runtime;
    const all: HeldWork = { waits: [], loops: [] };
    const { promise, resolve, reject } = Promise.withResolvers<HeldWork>();
    const end = (): void => {
      inbox.delete(pending.id);
      resolve(all);
    };
    const pending: Pending = {
      id: newId(),
      frame: undefined,
      target: undefined,
      subject: subjects.waits,
      deadlineMs: nowMs() + withinMs,
      answer({ value }) {
        if (!ANSWER.safeParse(value).success) return; // any member may have sent it
        const answer = value as HeldWork;
        all.waits.push(...answer.waits);
        all.loops.push(...answer.loops);
        if (suffices?.(answer)) end();
      },
      refused(error) {
        reject(error);
        end();
      },
      notDelivered: end,
      lost: end,
      timeout: end,
    };
    inbox.add(pending);
    const question = controlFields(this.#runtime, "waits", pending.id);
    // Every role may publish on this one subject of another's inbox.
    pending.frame = outbox.add(subjects.waits, question, () => `${inbox.prefix}.waits`);
    return promise;
  }

  #answer({ id, name }: Envelope, reply: string): void {
    const { outbox, chains, client: sender } = this.#runtime;
    const all = [...this.#sources].flatMap((source) => Array.from(source()));
    const alike = Map.groupBy(all, (one) => [one.kind, one.name, one.reason, one.command].join());
    const waits = Array.from(alike.values(), (some) => ({
      ...some[0]!,
      count: some.reduce((sum, { count }) => sum + count, 0),
    }));
    const loops = chains.loops.paused;
    if (waits.length + loops.length === 0) return;
    const payload = encodePayload({ waits, loops } satisfies HeldWork);
    outbox.add(reply, { kind: KINDS.response, id, sender, name, sentAt: nowUs(), payload });
  }
}
