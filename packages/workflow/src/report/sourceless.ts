import type { StoredThread } from "@plexus/core";
import { z } from "zod";
import { reduced } from "../model/channel.ts";
import { barePlan } from "../model/recorded-graph.ts";
import { ThreadReader } from "../storage/thread.ts";

/** Stands for the value of a channel with a reducer of one's own. */
export const UNREDUCED = "(computed by a reducer in the graph's code)";

const STAND_IN = reduced(z.unknown(), { initial: () => UNREDUCED, reducer: () => UNREDUCED });

/** Reads any thread without its graph: where a run goes is recorded, so only values depend on reducers. */
export function sourcelessReader({ snapshot }: StoredThread): ThreadReader {
  return new ThreadReader(barePlan(""), snapshot, STAND_IN);
}
