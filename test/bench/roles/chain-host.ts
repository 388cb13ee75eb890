import { MeshError } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { BAD, chain } from "../long-run/chain.ts";
import { serve } from "../serve.ts";

/** About the size of a model's short answer with its usage. */
const ANSWER = "a".repeat(170);

const commands = {
  async host(servers: string, keepMs: number) {
    const mesh = await connect({ servers, http: false, tasks: { results: keepMs } });
    for (const { contract, next } of chain(keepMs).steps) {
      await mesh.host(contract, {
        async handle(ticket, context) {
          await context.effect(["ask"], () => ANSWER);
          if (ticket.text === BAD) throw new MeshError("INVALID_INPUT", "The ticket is bad.");
          if (next) context.emit(next, { ...ticket, label: contract.name });
        },
      });
    }
  },
  async memory() {
    globalThis.gc!();
    return process.memoryUsage();
  },
};

export type ChainHost = typeof commands;
serve(commands);
