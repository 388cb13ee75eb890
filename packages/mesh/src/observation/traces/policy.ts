import { MeshError, quote } from "@plexus/core";
import { isShare } from "../../runtime/canaries.ts";
import { fromEnvironment, wrongVariable } from "../../base/environment.ts";
import { hasSdk } from "./sdk.ts";

/** Which traces a process records, and where. */
export interface TraceOptions {
  /** The share of traces starting in this process that is recorded, 0 to 1. A trace that a caller sampled is always recorded. Default 1. */
  readonly sample?: number;
  /** Whether spans are stored at the broker for `plexus trace`. Default: true without an OpenTelemetry SDK, or with `content` or `logs`. */
  readonly store?: boolean;
  /**
   * Whether stored spans include inputs and outputs. They never do in a secured mesh or for forgettable contracts. Default: true if
   * PLEXUS_TRACES_CONTENT=1.
   */
  readonly content?: boolean;
  /**
   * Whether the logs of tasks and nodes are stored at the broker, even for unsampled traces. They never are for forgettable contracts.
   * Default: PLEXUS_TRACES_LOGS (1 or 0), else the value of `content`, or false in a secured mesh.
   */
  readonly logs?: boolean;
}

export type TracePolicy = Required<Omit<TraceOptions, "logs">> & {
  readonly logs: boolean | undefined;
};

/** Resolves the trace settings from the option and the environment. Undefined if tracing is off. Throws `INVALID_INPUT`. */
export function tracePolicy(given: boolean | TraceOptions | undefined): TracePolicy | undefined {
  const wanted =
    given ?? fromVariable() ?? (hasSdk() || (logsVariable() === true && { sample: 0 }));
  if (wanted === false) return undefined;
  if (wanted !== true && typeof wanted !== "object") {
    const text = `traces is true, false or options such as { sample: 0.01 }, not ${quote(wanted)}.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const {
    sample = 1,
    content = fromEnvironment("PLEXUS_TRACES_CONTENT") === "1",
    logs = logsVariable(),
    store = content || logs === true || !hasSdk(),
  } = wanted === true ? {} : wanted;
  if (isShare(sample)) return { sample, content, store, logs };
  const text = `traces.sample is a share from 0 to 1, such as 0.01, not ${quote(sample)}.`;
  throw new MeshError("INVALID_INPUT", text);
}

function fromVariable(): false | TraceOptions | undefined {
  const text = fromEnvironment("PLEXUS_TRACES");
  if (text === undefined) return undefined;
  const sample = Number(text);
  if (isShare(sample)) return (sample > 0 || logsVariable() === true) && { sample };
  throw wrongVariable("PLEXUS_TRACES", text, "a share from 0 (off) to 1 (all), such as 0.01");
}

function logsVariable(): boolean | undefined {
  const text = fromEnvironment("PLEXUS_TRACES_LOGS");
  if (text === undefined) return undefined;
  if (text === "0" || text === "1") return text === "1";
  throw wrongVariable("PLEXUS_TRACES_LOGS", text, "1 (keep log lines) or 0");
}
