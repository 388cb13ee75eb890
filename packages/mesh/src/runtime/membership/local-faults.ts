import {
  MeshError,
  asArriving,
  conductOf,
  hostFaultMs,
  type Capability,
  type Circuit,
  type CommandPlace,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Failing, InstanceInfo } from "../directory.ts";
import { recordFits } from "./record.ts";
import { explain } from "../../base/schema-issues.ts";
import type { Runtime } from "../runtime.ts";

/** Decides from the outcomes of one capability's calls whether the instance is failing that capability. */
interface Judge {
  /** True if the instance is failing the capability. */
  readonly open: boolean;
  /** True if the capability has no recent failure, so that this failure tracker can be discarded. */
  readonly sound: boolean;
  /** Records an outcome. Returns true if that changed `open`. */
  note(failed: boolean, startedMs: number, nowMs: number, place: CommandPlace): boolean;
}

interface Own<J extends Judge> {
  readonly judge: J;
  /** The error of the last failure. */
  error: MeshError;
  since: number;
}

const NOWHERE: CommandPlace = { key: "", partition: 0, suspect: false };
const JAMMED = new MeshError(
  "TIMEOUT",
  "Every slot is held by a handler that was canceled and is still running. Make your handlers stop when `signal` fires.",
);
const CHECK_EVERY_MS = 100; // interval between checks of the output: callers validate every answer, but do not report back

/**
 * Tracks which capabilities an instance is failing, by its own count. The instance lists them in its registry record, so that all callers
 * avoid it at once and operators can see why.
 */
export class LocalFaults<J extends Judge = Circuit> {
  readonly #runtime: Runtime;
  #info: InstanceInfo;
  readonly #judge: () => J;
  readonly #own = new Map<string, Own<J>>();
  /** Since when all slots have been blocked by canceled handlers. */
  #jammedSince: number | undefined;
  /** When each capability's output is next checked against the contract. */
  readonly #checks = new Map<string, number>();

  constructor(runtime: Runtime, info: InstanceInfo, judge: () => J) {
    this.#runtime = runtime;
    this.#info = info;
    this.#judge = judge;
  }

  /** Returns the capability's failure tracker if this instance currently counts as failing the capability, and otherwise undefined. */
  against(capability: string): J | undefined {
    const judge = this.#own.get(capability)?.judge;
    return judge?.open === true ? judge : undefined;
  }

  /** The capabilities that the instance is failing. */
  get capabilities(): string[] {
    return [...this.#own].filter(([, { judge }]) => judge.open).map(([capability]) => capability);
  }

  /** True if another instance offers the capability and does not report it as failing. */
  othersWork(capability: string): boolean {
    return this.healthyPeers(capability).length > 0;
  }

  /** The ids of the other instances that offer the capability and do not report it as failing. */
  healthyPeers(capability: string): string[] {
    const { agent, instance } = this.#info;
    return this.#runtime.directory
      .candidates(agent, capability)
      .filter(({ id, info }) => id !== instance && info.failing?.[capability] === undefined)
      .map(({ id }) => id);
  }

  /** Sets the weight in the instance's registry record. */
  weigh(weight: number): void {
    this.#info = { ...this.#info, weight };
    this.#publish();
  }

  /** The fields for a `describe` answer. Unlike the registry record, they include the last error's message. */
  get report(): Pick<InstanceInfo, "failing" | "obstacles"> {
    const failing = this.#failing((error) => ({ message: error.toJSON().message }));
    const obstacles = this.#runtime.link.refusals.obstacles.of(this.#info.agent);
    return { ...(failing && { failing }), ...(obstacles.length > 0 && { obstacles }) };
  }

  /** Sets whether every slot is held by a handler that was canceled but does not end. */
  jammed(jammed: boolean): void {
    if (jammed === (this.#jammedSince !== undefined)) return;
    this.#jammedSince = jammed ? Date.now() : undefined;
    this.#publish();
  }

  /** Records a handler's answer. The answer is checked against the contract periodically, and always after a failure. */
  answered(
    capability: string,
    spec: Pick<Capability, "output" | "stream">,
    value: unknown,
    startedMs: number,
    place = NOWHERE,
  ): void {
    const suspect = this.#own.has(capability);
    if (!suspect && startedMs < (this.#checks.get(capability) ?? 0)) return;
    this.#checks.set(capability, startedMs + CHECK_EVERY_MS);
    const error = spec.stream ? undefined : outsideContract(spec, value);
    if (suspect || error) this.note(capability, error, startedMs, place);
  }

  /**
   * Records the outcome of a call, task or command. `error` is undefined for a success.
   * @param place the key and partition of an entity's command
   */
  note(capability: string, error: MeshError | undefined, startedMs: number, place = NOWHERE): void {
    const conduct = error === undefined ? "sound" : ownConduct(error);
    let own = this.#own.get(capability);
    if (conduct === "neutral" || (own === undefined && conduct === "sound")) return;
    if (own === undefined) {
      own = { judge: this.#judge(), error: error!, since: 0 };
      this.#own.set(capability, own);
    }
    if (conduct === "fault") own.error = error!;
    if (own.judge.note(conduct === "fault", startedMs, nowMs(), place)) {
      own.since = Date.now();
      this.#publish();
    } else if (own.judge.sound) this.#own.delete(capability);
  }

  #failing(
    more: (error: MeshError) => Partial<Failing>,
  ): Readonly<Record<string, Failing>> | undefined {
    const since = this.#jammedSince;
    const open: [string, Pick<Own<J>, "error" | "since">][] =
      since === undefined
        ? [...this.#own].filter(([, { judge }]) => judge.open)
        : this.#info.capabilities.map((name) => [name, { error: JAMMED, since }]);
    if (open.length === 0) return undefined;
    return Object.fromEntries(
      open.map(([name, own]) => {
        const { error } = own;
        return [name, { code: error.code, since: own.since, ...more(error) }];
      }),
    );
  }

  /** Updates this instance in the directory, from where the registry writes its record. */
  #publish(): void {
    const { directory, link } = this.#runtime;
    if (directory.get(this.#info.instance) === undefined) return;
    const failing = this.#failing(() => ({}));
    const info = failing === undefined ? this.#info : { ...this.#info, failing };
    if (recordFits(info, link.maxPayload)) directory.put(info); // otherwise callers must detect the failures themselves
  }
}

/** Callers see only the code, by which a refused API key looks like the refusal of a caller. */
function ownConduct(error: MeshError): ReturnType<typeof conductOf> {
  return hostFaultMs(error) === undefined ? conductOf(error.code) : "fault";
}

/** The error with which callers will reject an answer, or undefined if it matches the contract. */
function outsideContract(
  { output }: Pick<Capability, "output">,
  value: unknown,
): MeshError | undefined {
  try {
    if (output.safeParse(value).success) return undefined;
    const arriving = output.safeParse(asArriving(value));
    if (arriving.success) return undefined;
    const text = `The answer is outside the contract: ${explain(arriving.error)}`;
    return new MeshError("INVALID_OUTPUT", text);
  } catch {
    return undefined; // the value cannot be encoded or the schema threw, which is reported elsewhere
  }
}
