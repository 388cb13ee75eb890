import type { ServerResponse } from "node:http";

/** The share of an outage's answers that are a 500, a 504 or a reset instead of a 503. */
const STRAY_SHARE = 0.35;

/** Draws what a service in trouble does with a request. */
export function drawAnswer(random: () => number): number | "reset" {
  if (random() >= STRAY_SHARE) return 503;
  return ([500, 504, "reset"] as const)[Math.floor(random() * 3)]!;
}

/** Answers a request as a service in trouble does. */
export function refuse(response: ServerResponse, answer: number | "reset"): void {
  if (answer === "reset") response.socket?.resetAndDestroy();
  else response.writeHead(answer, { connection: "close" }).end();
}
