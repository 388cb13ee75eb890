import { type Logger } from "../../base/log.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { Quorum } from "../../transport/jetstream/quorum.ts";
import { StateStore } from "../../transport/stores/state-store.ts";
import { StateBarrier } from "./barrier.ts";
import { StateReplica } from "./replica.ts";
import { StateWriter } from "./writer.ts";

/** The objects that implement one shared state in this process, such as its stream client, local copy and writer. */
export interface StateParts {
  readonly store: StateStore;
  readonly replica: StateReplica;
  readonly barrier: StateBarrier;
  readonly writer: StateWriter;
  readonly quorum: Quorum;
  readonly log: Logger;
  readonly runtime: Pick<Runtime, "trust" | "subjects">;
}
