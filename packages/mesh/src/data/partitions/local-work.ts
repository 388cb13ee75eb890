import { ChurnMap } from "@plexus/core";

/** Identifies slow work across the mesh by its instance and a serial number. It is stored with the work's records. */
export type Executor = readonly [instance: string, serial: number];

/** A thread or command that this process executes, and that the next owner of its partition may poll. */
export interface SlowWork {
  /** A counter that increases each time the work stores something for the next owner. */
  readonly progress: number;
  /** Called when another process has stored a message that this running thread or command should read. */
  look?(): void;
}

/** The value that {@link LocalWork.report} returns for work that is no longer running. */
export const ENDED = -1;

/** The slow work of one instance, whether or not the instance still owns its partition. */
export class LocalWork {
  readonly #instance: string;
  readonly #work = new ChurnMap<number, SlowWork>();
  #serial = 0;

  constructor(instance: string) {
    this.#instance = instance;
  }

  add(work: SlowWork): Executor {
    this.#work.set(++this.#serial, work);
    return [this.#instance, this.#serial];
  }

  delete([, serial]: Executor): void {
    this.#work.delete(serial);
  }

  /** Returns the progress of the work with each serial number, or {@link ENDED}. */
  report(serials: unknown): number[] {
    if (!Array.isArray(serials)) return [];
    return serials.map((serial: number) => this.#work.get(serial)?.progress ?? ENDED);
  }

  look(serial: number): void {
    this.#work.get(serial)?.look?.();
  }
}

export function isSameExecutor(a: Executor | undefined, b: Executor): boolean {
  return a?.[0] === b[0] && a[1] === b[1];
}
