// The figures of "Disk and memory for listeners" in docs/operating/capacity.md. Change both together.
const BYTES = { event: 400, result: 450, effect: 150, outbox: 450, subject: 300 };
const BROKER_MB = 150;
const HOST_MB = 200;

/** What the page predicts for the chain, whose topics and results have the same short retention. */
export function predicted(rate: number, keepMs: number) {
  const tickets = (rate * keepMs) / 1_000;
  const untilSwept = 1.3; // the mean with two hosts, each of which sweeps once or twice in that time
  const effects = 4 * (BYTES.effect + 170) + 2 * BYTES.outbox;
  const bytes = 3 * (BYTES.event + 2_000) + 4 * BYTES.result + effects * untilSwept;
  const subjects = tickets * (3 + 4 + 6 * untilSwept);
  return {
    stored: (tickets * bytes) / 1e6,
    subjects,
    "broker's memory": BROKER_MB + (subjects * BYTES.subject) / 1e6,
    "host's memory": HOST_MB,
  };
}
