import type { RecordingFilter } from "@plexus/assistant";
import type { MeshOptions } from "../arguments/mesh-options.ts";
import type { CapOptions } from "../llm/compare/cap.ts";

/** The options of `plexus replay`. */
export interface ReplayOptions extends MeshOptions, RecordingFilter, CapOptions {
  readonly from?: readonly string[];
  readonly skipInvalid?: boolean;
  readonly limit?: number;
  readonly open?: true;
  readonly key?: string;
  readonly sample?: number;
  readonly run?: readonly string[];
  readonly speaker?: string;
  readonly definition?: string;
  readonly recorded?: true;
  readonly model?: string;
  readonly context?: unknown;
  readonly judge?: string;
  readonly criterion?: string;
  readonly noise?: true;
  readonly oldModel?: string;
  readonly concurrency: number;
  readonly meshFile?: string;
  readonly dryRun?: true;
  readonly fresh?: true;
  readonly html?: string;
  readonly save?: string;
  readonly braintrust?: string;
}
