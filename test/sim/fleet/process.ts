import type { Logger } from "../../../packages/mesh/src/base/log.ts";
import { NeighbourWatch } from "../../../packages/mesh/src/runtime/membership/neighbour-watch.ts";
import { encodeInfo } from "../../../packages/mesh/src/runtime/membership/record.ts";
import { Registry } from "../../../packages/mesh/src/runtime/membership/registry.ts";
import type {
  RegistryChange,
  RegistryStore,
} from "../../../packages/mesh/src/transport/stores/registry-store.ts";
import { Directory } from "../../../packages/mesh/src/runtime/directory.ts";
import { Violation } from "../violation.ts";
import { LATENCY_MS, type Broker } from "./broker.ts";

const OTHERS_MS = 5_000;
const nothing = (): void => {};
const complain = (_: unknown, text: string): never => {
  throw new Violation(`a process logs: ${text}`);
};

export const LOG = {
  debug: nothing,
  info: nothing,
  warn: complain,
  error: complain,
} as unknown as Logger;
const NO_HALTS = {
  handleChange: () => false,
  reading: nothing,
  olderStopsKnown: nothing,
  read: nothing,
  close: nothing,
};

/** A process of the fleet: the real registry and directory, on the model of a broker and of the failure detector. */
export class FleetProcess {
  readonly directory = new Directory(() => performance.now());
  readonly registry: Registry;
  readonly #broker: Broker;
  readonly #checkedAt = new Map<string, number>();
  #ended = false;

  /** @param shown what it gets of the registry: a key, an agent, or "" for everything */
  constructor(broker: Broker, shown: string) {
    this.#broker = broker;
    const bucket = broker.registry;
    const store: Pick<RegistryStore, "limited" | "open" | "put" | "remove" | "watch"> = {
      limited: false,
      open: async () => "found",
      put: (key, value, ttlS, revision) => bucket.write(key, value, revision, ttlS! * 1_000),
      remove: async (key, revision) => void (await bucket.write(key, undefined, revision)),
      async watch(on) {
        let last: RegistryChange | undefined;
        const stop = bucket.watch(shown, (change) => on.change((last = change)), true);
        // Stands for the renewals that it is not shown: a watch that is silent for 10 s is made anew.
        const repeat = (): void => void (last?.type === "put" && on.change(last));
        const others = shown.includes(".") ? setInterval(repeat, OTHERS_MS) : undefined;
        on.synced();
        return () => {
          clearInterval(others);
          stop();
        };
      },
    };
    const detector = {
      clearSuspicion: nothing,
      suspect: (id: string) => this.directory.remove(id),
    };
    this.registry = new Registry(
      store as RegistryStore,
      this.directory,
      detector as never,
      this.#neighbourWatch(),
      { found: nothing, recordOf: encodeInfo } as never,
      NO_HALTS as never,
      LOG,
    );
  }

  /** Goes by the one whole registry that stands for that of each process, and expels through it. */
  #neighbourWatch(): NeighbourWatch {
    const broker = this.#broker;
    const whole = broker.observer ?? this;
    return new NeighbourWatch({
      directory: whole.directory,
      mayPing: async () => true,
      async ping(instance) {
        broker.pings++;
        return broker.connected.has(instance);
      },
      expel: (instance) => whole.registry.expel(instance),
    });
  }

  /** Asks the broker about an instance, at most once a second, and expels one that is not connected. */
  check(instance: string): void {
    const now = performance.now();
    if (now - (this.#checkedAt.get(instance) ?? -Infinity) < 1_000) return;
    this.#checkedAt.set(instance, now);
    this.#broker.probes++;
    if (this.#broker.connected.has(instance)) return;
    setTimeout(() => this.#ended || this.registry.expel(instance), 2 * LATENCY_MS);
  }

  end(): void {
    this.#ended = true;
    this.registry.close();
  }
}
