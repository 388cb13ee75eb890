import { MeshError, quote, toMs, type Duration } from "@plexus/core";

/** An agent's price and performance for a capability, as measured by its instances. */
export interface Offer {
  readonly agent: string;
  /** The number of tasks that have ended. `ok` counts those that succeeded. */
  readonly ended: number;
  readonly ok: number;
  /** The mean time from a task's delivery to its recorded result. */
  readonly meanMs: number;
  /** The price per task in the contract, in US dollars, or 0 if the contract gives none. */
  readonly price: number;
  /** True if the agent's tasks are halted or paused, or if all its instances are currently failing the capability. */
  readonly away: boolean;
}

/** The requirements that an agent must meet to get a task. Until an agent has finished five tasks, only its price is checked. */
export interface Needs {
  /** The minimum share of tasks that succeed, from 0 to 1. */
  readonly success?: number;
  /** The longest that a task may take on average, once a process works on it. */
  readonly within?: Duration;
  /** The highest price of a task, in US dollars. */
  readonly price?: number;
}

const KNOWN = ["success", "within", "price"];
const TRIED = 5; // an agent's measurements count once it has finished this many tasks
const RIGOUR = 3; // exponent of the score: an agent that does half as well gets an eighth as many tasks

/** Throws `INVALID_INPUT` if `needs` has an unknown field or a value out of range. */
export function assertValidNeeds(needs: Needs): void {
  const { success = 0, within = 1, price = 0 } = needs;
  const unknown = Object.keys(needs).find((name) => !KNOWN.includes(name));
  if (unknown !== undefined) refuse(`needs are ${KNOWN.join(", ")}, not ${quote(unknown)}.`);
  toMs(within);
  if (!(success >= 0 && success <= 1)) {
    refuse(`needs.success is a share from 0 to 1, not ${quote(success)}.`);
  }
  if (!(price >= 0)) refuse(`needs.price is a number of dollars, not ${quote(price)}.`);
}

export function meets(offer: Offer, { success = 0, within, price = Infinity }: Needs): boolean {
  if (offer.price > price) return false;
  if (offer.ended < TRIED) return true;
  const withinMs = within === undefined ? Infinity : toMs(within);
  return offer.ok / offer.ended >= success && offer.meanMs <= withinMs;
}

/**
 * Picks an offer at random, weighted by score, so that the best agent is not overloaded and new agents get tried. The score is based on the
 * time and price per successful result: an agent that succeeds half of the time counts as twice as costly.
 */
export function pickOffer(offers: readonly Offer[], random: () => number): Offer | undefined {
  const known = offers.filter(({ ended }) => ended >= TRIED);
  const fastestMs = known.reduce((least, { meanMs }) => Math.min(least, meanMs), Infinity);
  const msOf = (offer: Offer): number => {
    if (known.length === 0) return 1;
    return Math.max(offer.ended < TRIED ? fastestMs : offer.meanMs, 0.1);
  };
  const sumMs = offers.reduce((sum, offer) => sum + msOf(offer), 0);
  const sumPrice = offers.reduce((sum, { price }) => sum + price, 0);
  const chances = offers.map((offer) => {
    const { ended, ok, price } = offer;
    const success = ended < TRIED ? 1 : (ok + 1) / (ended + 1);
    const effort = msOf(offer) / sumMs + (sumPrice === 0 ? 0 : price / sumPrice);
    return (success / effort) ** RIGOUR;
  });
  let left = random() * chances.reduce((sum, chance) => sum + chance, 0);
  return offers.find((_, i) => (left -= chances[i]!) < 0) ?? offers.at(-1);
}

function refuse(text: string): never {
  throw new MeshError("INVALID_INPUT", text);
}
