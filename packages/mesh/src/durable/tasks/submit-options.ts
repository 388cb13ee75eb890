import {
  MeshError,
  didYouMean,
  escapeKey,
  toMs,
  type Agent,
  type Capability,
  type Duration,
  type PlacementSpec,
  type Priority,
  type RetryPolicy,
} from "@plexus/core";
import { aboutWhom } from "../../base/key.ts";
import type { Budget } from "../../runtime/message-chains.ts";

/** Options of `mesh.submit`. */
export interface SubmitOptions {
  /** Default `normal`. */
  readonly priority?: Priority;
  /** An idempotency key. Submissions to a capability with the same key and tenant, from any process, are one task while its result is kept. */
  readonly key?: string;
  /**
   * Accepts the key's existing task even if its input differs, for inputs that are regenerated on each submission. By default, a different
   * input is refused with `CONFLICT`.
   */
  readonly anyInput?: boolean;
  /** @internal For a sender by name that has the contract: the result of `typeWithUnknownFields`. */
  readonly contentType?: string | undefined;
  /**
   * The behaviour if the task of this `key` was canceled: `keep` returns the canceled task, and `anew` creates a new task under the key.
   * Default: `anew` if both submissions have a `delay` or `at` and these differ, as when a reminder is moved; otherwise `keep`.
   */
  readonly ifCanceled?: "keep" | "anew";
  /** A person's id, for a `forgettable` agent. `plexus forget` then covers the task's input, result, effects and dead letter. */
  readonly about?: string;
  /** Starts the task no earlier than this long from now. The task waits in the broker, and holds no slot. */
  readonly delay?: Duration;
  /** Starts the task no earlier than this time: a Date, or milliseconds since the epoch. */
  readonly at?: Date | number;
  /** The time from now within which the task must end, including queueing and all attempts. */
  readonly deadline?: Duration;
  /** Replaces the contract's retry policy for this task. */
  readonly retry?: RetryPolicy;
  /** The tenant for which the task is submitted. Default: the running work's. `default` means none. */
  readonly tenant?: string;
  /**
   * Selects the instance that executes the task. The default, `pull`, lets the first instance with a free slot take it. Other strategies
   * choose an instance now, by its known load (`consistentHash`: by `key`). If that instance is lost, the others take over its tasks.
   */
  readonly placement?: "pull" | PlacementSpec;
  /** How long to try to reach the broker. Default 30 s. */
  readonly timeout?: Duration;
  /**
   * Inside a task's handler or a workflow node: whether this task is canceled with the parent task or run. Default: only if the parent has
   * waited for this task. A task that another submitter shares through its `key` is never canceled with a parent.
   */
  readonly cancelWithParent?: boolean;
  /** Starts a new chain of messages, which inherits nothing from the running handler's chain. Default false. */
  readonly detached?: boolean;
  /** A budget that the task shares with all the work that it causes. */
  readonly budget?: Budget;
  /** @internal Without `key`: the id of the task, and whether an earlier execution may have stored it. */
  readonly ownId?: { readonly id: string; readonly isResent: boolean };
  /** @internal No caller waits for the result, so the task waits for a provider or for a budget that renews. */
  readonly unattended?: boolean;
  /** @internal With `key`: the agents that the submitter works for, and the labels by which their hosts may have the task canceled. */
  readonly onBehalfOf?: readonly string[];
}

/** Returns the `about` option as a subject token. Throws `INVALID_CONTRACT` unless the agent is `forgettable`. */
export function aboutToken({ name, forgettable }: Agent, about: string): string {
  const token = escapeKey(aboutWhom(about));
  if (forgettable) return token;
  const text = `A task of ${name} cannot be about a person: declare the agent \`forgettable: true\`.`;
  throw new MeshError("INVALID_CONTRACT", text);
}

/** Formats `delay` or `at` as it was given, so that a repeated submission produces the same text. */
export function startOf({ delay, at }: SubmitOptions): string | undefined {
  if (delay !== undefined) return `delay ${toMs(delay)}`;
  return at === undefined ? undefined : `at ${Number(at)}`;
}

/** Returns when a task is due, in milliseconds since the epoch, or undefined if it is due now. */
export function dueAt({ delay, at }: SubmitOptions): number | undefined {
  if (delay !== undefined && at !== undefined) {
    throw new MeshError("INVALID_INPUT", "Give delay or at, not both.");
  }
  const due =
    delay === undefined ? (at === undefined ? undefined : Number(at)) : Date.now() + toMs(delay);
  if (due === undefined) return undefined;
  if (!Number.isFinite(due)) throw new MeshError("INVALID_INPUT", "at is not a time.");
  return due <= Date.now() ? undefined : due;
}

type Submittable = Capability & Required<Pick<Capability, "durable">>;

/** Returns a contract's durable capability. Throws `INVALID_CONTRACT` if the capability does not exist or is not durable. */
export function durableCapability(contract: Agent, name: string): Submittable {
  const { name: agent, capabilities } = contract;
  const capability = Object.hasOwn(capabilities, name) ? capabilities[name] : undefined;
  if (isSubmittable(capability)) return capability;
  const text = capability
    ? `${agent}.${name} cannot be submitted: declare it \`durable: true\` in the contract.`
    : `The contract of ${agent} has no capability ${name}.${didYouMean(name, Object.keys(capabilities))}`;
  throw new MeshError("INVALID_CONTRACT", text);
}

function isSubmittable(capability: Capability | undefined): capability is Submittable {
  return capability?.durable !== undefined;
}

/** The capability and input of a submission that lets Plexus choose the agent. */
export interface Asked {
  readonly capability: string;
  readonly input: unknown;
}
