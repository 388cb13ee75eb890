import type { EntityContext } from "@plexus/mesh";
import type { Fill } from "../books/fill.ts";
import { Portfolio } from "../contracts/contracts.ts";
import { TradingError } from "../base/errors.ts";
import type { Part } from "./part.ts";
import type { Station } from "./station.ts";
import { warmUp } from "./warm-up.ts";

/** Fills per reply, which keeps a reply far below the broker's message size limit. */
const PAGE = 1_000;

/** Hosts a share of the Portfolio entities (one account per strategy and symbol), which record each fill once and in order. */
export function openPortfolio(station: Station): Part {
  const { mesh } = station;
  const recorded = station.tally("fills");

  function record(fill: Fill, ctx: EntityContext<typeof Portfolio>): "booked" | "duplicate" {
    const expected = ctx.state.fills.length;
    if (fill.number < expected) return "duplicate";
    if (fill.number > expected) {
      throw new TradingError(
        "OUT_OF_ORDER",
        `fill ${fill.number} of ${ctx.key} came before fill ${expected}`,
      );
    }
    recorded.value += 1;
    ctx.emit("booked", fill);
    return "booked";
  }

  return {
    host: () =>
      mesh.host(Portfolio, {
        record,
        recordAll(fills, ctx) {
          for (const fill of fills) record(fill, ctx);
        },
        fills: ({ from }, { state: { fills } }) => ({
          fills: fills.slice(from, from + PAGE),
          total: fills.length,
        }),
      }),
    prepare: () => warmUp(mesh, Portfolio),
  };
}
