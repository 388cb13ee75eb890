import { setTimeout as sleep } from "node:timers/promises";
import { getHeapSpaceStatistics, writeHeapSnapshot } from "node:v8";
import { serve as serveAssistant } from "@plexus/assistant";
import { MeshError } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { z } from "zod";
import { model } from "../conversations/model.ts";
import { Customer, Desk, Replies, Sorted, report, support } from "../heap/contracts.ts";
import { serve } from "../serve.ts";

const commands = {
  async host(servers: string) {
    const mesh = await connect({ servers, http: false });
    const models = await openModels({ fleet: mesh, model, budgets: { tenant: { usd: 1_000 } } });
    await mesh.host(Desk, {
      async sort(ticket, context) {
        const { customer, kind } = ticket;
        const { text } = await context.effect(["ask"], () => models.generate("desk", ticket.text));
        if (kind === "dead") throw new MeshError("INVALID_INPUT", "The ticket is bad.");
        if (kind === "retried" && context.attempt === 1) throw new Error("Try it again.");
        if (kind === "approved")
          await mesh.questions.ask("Refund?", { schema: z.boolean(), key: context.id });
        await mesh.get(Customer, customer).file(undefined, { id: context.id });
        context.emit(Sorted, { ...ticket, text });
      },
      async reply({ text }, context) {
        const wording = await context.effect(["word"], () => mesh.get(Replies).word(text));
        await mesh.submit(Replies, "send", wording, { key: context.id });
      },
    });
    await mesh.host(Customer, { file: (_, context) => context.emit("filed", {}) });
    await mesh.host(Replies, {
      word: (text) => text.toUpperCase(),
      send: (_, context) => context.effect(["mail"], () => undefined),
    });
    await hostGraph(mesh, report);
    await serveAssistant(mesh, support, { llm: models });
  },
  /** In bytes. `code` is the part of `heap` that holds compiled machine code. */
  async heap(snapshot?: string) {
    globalThis.gc!();
    await sleep(100); // finalizers run between the two collections
    globalThis.gc!();
    const heap = process.memoryUsage().heapUsed;
    const code = getHeapSpaceStatistics()
      .filter(({ space_name }) => /code|trusted/.test(space_name))
      .reduce((sum, { space_used_size }) => sum + space_used_size, 0);
    if (snapshot) writeHeapSnapshot(snapshot);
    return { heap, code };
  },
};

export type MixedHost = typeof commands;
serve(commands);
