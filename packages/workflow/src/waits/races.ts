// A wait throws, so it cannot take part in a race: the node would wait for every wait in turn. Races are only observable at `Promise.race`
// and `Promise.any`, so this module replaces both with accessors. Outside a node, they return the original functions.
// That changes a global object, so it happens only in development and in tests. Elsewhere, a sleep beside a wait gives a warning.
import { MeshError, currentWork, quote } from "@plexus/core";
import type { NodeContext } from "../model/context.ts";
import type { Waiting } from "./answers.ts";
import { Suspension } from "./suspension.ts";

type Combine = (this: unknown, branches: Iterable<unknown>) => Promise<unknown>;

/** How a branch of a race ended, and the effect whose result had woken the node at that time. */
interface End {
  readonly is: "fulfilled" | "waits" | "postponed";
  readonly waker: string | undefined;
}

interface Race {
  readonly name: "race" | "any";
  /** True if a wait suspended the node while the array for `Promise.race` or `Promise.any` was being built, so the call never happened. */
  cut: boolean;
  readonly ends: End[];
  /** Whether the race only waits for a free slot in a pool of branches, all of which the node awaits later. */
  isPool: () => boolean;
}

const accessors: Partial<Record<Race["name"], PropertyDescriptor>> = {};

/** Whether to check for waits in races. `plexus dev` sets `PLEXUS_CHECK_RACES`, and test runners are recognized by their variables. */
function isEnabled(): boolean {
  const { env } = process;
  const setting = env["PLEXUS_CHECK_RACES"];
  if (setting === "0" || setting === "1") return setting === "1";
  if (!setting) return env["NODE_ENV"] === "test" || env["NODE_TEST_CONTEXT"] !== undefined;
  throw new MeshError("INVALID_CONTRACT", `PLEXUS_CHECK_RACES is 0 or 1, not ${quote(setting)}.`);
}

/** Each node installs the accessor, because another copy of Plexus or a polyfill may have replaced it. */
function install(name: Race["name"]): void {
  const current = Reflect.getOwnPropertyDescriptor(Promise, name);
  // Another copy's getter may return the wrapper of one node, so only a plain function replaces the original.
  if (!accessors[name] || current?.value) accessors[name] = accessorOf(name);
  Reflect.defineProperty(Promise, name, accessors[name]); // has no effect if the built-in objects are frozen
}

function accessorOf(name: Race["name"]): PropertyDescriptor {
  // oxlint-disable-next-line typescript/unbound-method -- it is called with the caller's `this`
  let own: unknown = Promise[name];
  return {
    configurable: true,
    get: () => currentWork().races?.watched(name, own) ?? own,
    set(value: unknown) {
      if (this === Promise) own = value;
      else Object.defineProperty(this, name, { value, configurable: true, writable: true });
    },
  };
}

const warned = new WeakSet<object>();

/**
 * Where races are not checked, warns once of a node that sleeps beside another wait, which is how a
 * timeout is usually raced.
 */
export function warnOfRace(
  node: ((...given: never[]) => unknown) | undefined,
  context: Pick<NodeContext, "node" | "log"> & { readonly races: Races },
): void {
  if (node === undefined || warned.has(node) || isEnabled()) return;
  if (!context.races.sleepsBesideWait) return;
  warned.add(node);
  const text = `Node ${context.node} waits, and sleeps in another branch. If the wait is in Promise.race() or Promise.any(), no other branch can end it. To limit a wait, use its timeout: ctx.interrupt(question, schema, { timeout: "1h" }). PLEXUS_CHECK_RACES=1 detects such a race exactly, and fails the node.`;
  context.log.warn({}, text);
}

/** Detects waits inside `Promise.race` and `Promise.any` during one attempt. */
export class Races {
  readonly #waker: () => string | undefined;
  /** The `Promise.race` and `Promise.any` calls whose argument is still being evaluated. */
  #opening: Race[] = [];
  #kinds: Set<"sleep" | "other"> | undefined;
  #withWaits: Set<Race> | undefined;

  /** @param waker returns the id of the effect whose result woke the running code, if any */
  constructor(waker: () => string | undefined) {
    this.#waker = waker;
  }

  /** Calls a node's function, and tracks the races that it starts. */
  watch<T>(node: () => T): T {
    if (!isEnabled()) return node();
    for (const name of ["race", "any"] as const) install(name);
    return currentWork().with({ races: this }).run(node);
  }

  /** Returns the wrapper that a node gets for `Promise[name]`. JavaScript reads that property before it evaluates the argument. */
  watched(name: Race["name"], combine: Combine): Combine {
    const race: Race = { name, cut: false, ends: [], isPool: () => false };
    if (this.#opening.push(race) === 1) queueMicrotask(() => (this.#opening = []));
    const follow = (branches: Iterable<unknown>) => this.#follow(race, branches);
    const called = (): void => {
      race.cut = false;
      this.#opening = this.#opening.filter((one) => one !== race);
    };
    return function (branches) {
      called();
      return combine.call(this, follow(branches));
    };
  }

  /** Notes how each branch ends. */
  *#follow(race: Race, branches: Iterable<unknown>): Iterable<Promise<unknown>> {
    const ended = (is: End["is"]): void => void race.ends.push({ is, waker: this.#waker() });
    let count = 0;
    race.isPool = () => !Array.isArray(branches) || branches.length !== count;
    for (const branch of branches) {
      count++;
      yield Promise.resolve(branch).then(
        (value) => (ended("fulfilled"), value),
        (error: unknown) => {
          if (!(error instanceof Suspension)) throw error;
          ended(error.ofWait ? "waits" : "postponed");
          (this.#withWaits ??= new Set()).add(race);
          throw error;
        },
      );
    }
  }

  /** Called just before a wait throws. Marks the races whose argument is being evaluated. */
  waits({ what }: Waiting): void {
    (this.#kinds ??= new Set()).add(what === "sleep" ? "sleep" : "other");
    for (const race of this.#opening) {
      race.cut = true;
      (this.#withWaits ??= new Set()).add(race);
    }
  }

  get sleepsBesideWait(): boolean {
    return this.#kinds?.size === 2;
  }

  /** Throws `INVALID_CONTRACT` if the node would wait although another branch of a race could win. */
  assertNone(node: string): void {
    const race = [...(this.#withWaits ?? [])].find(isOverWait);
    if (race === undefined) return;
    const text = `Node ${node} has a wait in Promise.${race.name}(), which cannot be replayed: a node waits for one thing at a time, and a wait cannot lose. To limit a wait, use its timeout: ctx.interrupt(question, schema, { timeout: "1h" }) and ctx.waitFor(event, { timeout: "1h" }) return undefined when the time is over. For the first of several events, send them under one name, and tell them apart by their value. To limit concurrency, race a Set of the running branches.`;
    throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
  }
}

/** Whether another branch of a race could beat a wait. A timeout guard cannot: it stays pending, or is cleared in the wait's turn. */
function isOverWait({ name, cut, ends, isPool }: Race): boolean {
  if (cut) return true;
  const at = ends.findIndex(({ is }) => is === "waits");
  if (at < 0 || isPool()) return false;
  if (name === "any" && ends.length > 1) return true;
  const isRival = ({ is, waker }: End, index: number): boolean =>
    is !== "fulfilled" || index < at || (waker !== undefined && waker !== ends[at]!.waker);
  return ends.some((end, index) => index !== at && isRival(end, index));
}
