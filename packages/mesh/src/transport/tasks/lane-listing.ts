import { DEFAULT_TENANT } from "@plexus/core";
import { coalesced } from "../../base/single-flight.ts";
import { listAll } from "../jetstream/broker-api.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { sharedInfo } from "../jetstream/shared-info.ts";
import { laneOf, type TaskLane } from "./task-lane.ts";

type LanesByAgent = ReadonlyMap<string, readonly TaskLane[]>;

/** Lists task queues. The broker lists only all consumers of a stream, so callers share a list. */
export class LaneListing {
  readonly #js: JetStream;
  readonly #stream: string;
  /** The last list of {@link poll}, and the state that the stream had before it. */
  #polled: { readonly state: string; readonly lanes: LanesByAgent } | undefined;

  constructor(js: JetStream, stream: string) {
    this.#js = js;
    this.#stream = stream;
  }

  readonly read = coalesced(async (): Promise<LanesByAgent> => {
    this.#polled = undefined;
    const names = await listAll(this.#js, `CONSUMER.NAMES.${this.#stream}`);
    const lanes = names.flatMap((name) => laneOf(name) ?? []);
    return Map.groupBy(lanes, ({ agent }) => agent);
  });

  /** Like {@link read}, but reuses its last list while the stream is unchanged. */
  readonly poll = coalesced(async (): Promise<LanesByAgent> => {
    const info = await sharedInfo(this.#js, this.#stream);
    const state = [info.created, info.state.last_seq, info.state.consumer_count].join();
    if (this.#polled?.state === state) return this.#polled.lanes;
    const lanes = await this.read();
    // Hosts delete the other lanes, and a deletion would hide a new lane in the count.
    const areLasting = [...lanes.values()].flat().every(({ tenant }) => tenant === DEFAULT_TENANT);
    if (areLasting) this.#polled = { state, lanes };
    return lanes;
  });
}
