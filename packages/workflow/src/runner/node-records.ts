import {
  AwaitedResults,
  type EnclosingEffect,
  type MeshError,
  type ResultRecords,
  type SendingNode,
} from "@plexus/core";
import type { Task } from "../model/run.ts";

interface RecordingNode
  extends Omit<ResultRecords, "earlier">, Pick<SendingNode, "around" | "stop"> {
  readonly task: Task;
  hasLeft(): boolean;
}

/** The records, other than effects, that an attempt of a node keeps for the next one. */
export class NodeRecords implements SendingNode {
  readonly results: AwaitedResults;
  readonly records: ResultRecords;
  readonly around: EnclosingEffect | undefined;
  readonly isAutomatic: boolean;
  readonly stop: (error: MeshError) => MeshError;
  sends: SendingNode["sends"];

  constructor(node: RecordingNode) {
    const { effects, attempt, before = 0 } = node.task;
    const earlier = () =>
      Object.keys(effects).map((name) => ({ name, value: () => effects[name] }));
    this.results = new AwaitedResults({ ...node, earlier });
    const keepFirst = async (name: string, value: unknown) =>
      node.hasLeft() || node.keepFirst(name, value);
    this.records = { ...node, earlier, keepFirst };
    this.around = node.around;
    this.isAutomatic = attempt - before > 1;
    this.stop = node.stop;
  }

  /** Records both, because the node may run again. Never rejects. */
  async interrupted(thrown?: unknown): Promise<void> {
    await Promise.all([this.results.interrupted(thrown), this.sends?.interrupted(thrown)]);
  }
}
