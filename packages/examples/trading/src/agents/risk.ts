import type { EntityContext } from "@plexus/mesh";
import { Risk } from "../contracts/contracts.ts";
import { assess, type Assessment, refuse } from "../books/risk.ts";
import type { Order } from "../strategies/decision.ts";
import type { Part } from "./part.ts";
import type { Station } from "./station.ts";
import { warmUp } from "./warm-up.ts";

/** Hosts a share of the Risk entities, which check each order once against its book's limits. */
export function openRisk(station: Station): Part {
  const { mesh } = station;
  const assessed = station.tally("assessments");

  function judge(order: Order, ctx: EntityContext<typeof Risk>): Assessment {
    assessed.value += 1;
    const answer = assess(ctx.state, order);
    ctx.emit("assessed", { order, answer });
    return answer;
  }

  return {
    host: () =>
      mesh.host(Risk, {
        assess: judge,
        assessAll: (orders, ctx) => orders.map((order) => judge(order, ctx)),
        refuse({ order, reason }, ctx) {
          assessed.value += 1;
          const answer = refuse(ctx.state, order, reason);
          ctx.emit("assessed", { order, answer });
          return answer;
        },
      }),
    prepare: () => warmUp(mesh, Risk),
  };
}
