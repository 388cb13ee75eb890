import type { ModelPlace } from "../chat/conversation.ts";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const hosts = {
  plexus: () => import("../chat/plexus.ts"),
  assistant: () => import("../chat/assistant.ts"),
};
export type HostedContender = keyof typeof hosts;

const chatHost = {
  /** Resolves with its process id. */
  async start(contender: HostedContender, place: Place & ModelPlace): Promise<number> {
    await (await hosts[contender]()).host(place);
    return process.pid;
  },
};

export type ChatHost = typeof chatHost;
serve(chatHost);
