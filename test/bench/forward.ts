import { join } from "node:path";
import { freePort } from "../support/free-port.ts";
import { startPython } from "../support/python.ts";
import { Remote } from "./remote.ts";
import type { Forwarder } from "./roles/forwarder.ts";
import type { Bench } from "./rounds.ts";

const LATENCY = "from a ticket to its reply, one at a time, median";
const RATE = "tickets of 100 customers";
const SECRET = "bench";

/** A listener that emits one event, with its handler in TypeScript or in Python. */
export const forwarded: Bench<"typescript" | "python"> = {
  contenders: ["typescript", "python"],
  legend: {
    typescript: "the handler runs in its host",
    python: "the host forwards to an agent of the Python package, in one process",
  },
  rounds: { full: 3, quick: 1 },
  bars: [
    {
      name: "ms that forwarding adds",
      of: (value) => value("python", LATENCY) - value("typescript", LATENCY),
      is: "at most",
      target: 3,
    },
    {
      name: "rate in Python / in TypeScript",
      of: (value) => value("python", RATE) / value("typescript", RATE),
      is: "at least",
      target: 0.5,
    },
  ],
  async sample(language, site) {
    await using stack = new AsyncDisposableStack();
    const port = await freePort();
    const file = join(import.meta.dirname, "forward.py");
    if (language === "python") stack.use(await startPython(file, port, { SERVICE_SECRET: SECRET }));
    const start = () => stack.use(Remote.start<Forwarder>("forwarder"));
    const [host, customers] = [start(), start()];
    await Promise.all([host, customers].map((one) => one.ask("connect", site)));
    await host.ask("host", language === "python" ? `http://127.0.0.1:${port}/answer` : "", SECRET);
    await customers.ask("listen");
    const forMs = site.quick ? 1_000 : 4_000;
    await customers.ask("load", 100, forMs); // warms up
    const { perSecond } = await customers.ask("load", 100, forMs);
    const { medianMs } = await customers.ask("load", 1, forMs / 2);
    return [
      { name: LATENCY, unit: "ms", value: medianMs },
      { name: RATE, unit: "1/s", value: perSecond },
    ];
  },
};
