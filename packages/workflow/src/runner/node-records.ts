import { AwaitedResults, UnsafeSends, type ResultRecords } from "@plexus/core";
import type { Task } from "../model/run.ts";

interface RecordingNode extends Omit<ResultRecords, "earlier"> {
  readonly task: Task;
  /** True if another process had started this attempt. */
  readonly isTakenOver: boolean;
  hasEnded(): boolean;
}

/** The records, other than effects, that an attempt of a node keeps for the next one. */
export class NodeRecords {
  readonly results: AwaitedResults;
  readonly #node: RecordingNode;
  readonly #records: ResultRecords;
  #sends: UnsafeSends | undefined;

  constructor(node: RecordingNode) {
    const { effects } = node.task;
    const earlier = () =>
      Object.keys(effects).map((name) => ({ name, value: () => effects[name] }));
    this.#node = node;
    this.#records = { ...node, earlier };
    this.results = new AwaitedResults(this.#records);
  }

  sends(graph: string): UnsafeSends {
    const node = this.#node;
    const handler = `Node ${node.task.node} of graph ${graph}`;
    const past = node.isTakenOver ? "lost" : "recorded";
    return (this.#sends ??= new UnsafeSends({ owner: graph, handler, past }, () => ({
      ...this.#records,
      keepFirst: async (name, value) => node.hasEnded() || node.keepFirst(name, value),
    })));
  }

  /** Records both, because the node may run again. Never rejects. */
  async interrupted(thrown?: unknown): Promise<void> {
    await Promise.all([this.results.interrupted(thrown), this.#sends?.interrupted(thrown)]);
  }
}
